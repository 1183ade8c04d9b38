//! The newest events that somebody watches, read once for all. Nothing waits here: who is slower than the cache reads the history.

use std::collections::VecDeque;
use std::sync::{PoisonError, RwLock};

use quorate::Work;
use quorate_kv::Place;
use quorate_kv::api::Event;

use super::batch::{Batch, size};
use super::mailbox::Run;
use super::subscription::Watcher;

/// See the module.
pub(super) struct Cache {
    bytes_max: usize,
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    events: VecDeque<(Place, Event)>,
    bytes: usize,
    /// Earlier events are forgotten.
    begins: Place,
}

impl Cache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, state: RwLock::default() }
    }

    pub(super) fn begins(&self) -> Place {
        self.state.read().unwrap_or_else(PoisonError::into_inner).begins
    }

    pub(super) fn add(&self, events: Vec<(Place, Event)>) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        state.bytes += events.iter().map(|(_, event)| size(event)).sum::<usize>();
        state.events.extend(events);
        while state.bytes > self.bytes_max
            && let Some((at, oldest)) = state.events.pop_front()
        {
            (state.bytes, state.begins) = (state.bytes - size(&oldest), at.next());
        }
    }

    pub(super) fn clear(&self) {
        *self.state.write().unwrap_or_else(PoisonError::into_inner) = State::default();
    }

    /// `None` unless it has all of the runs.
    pub(super) fn read(&self, watcher: &Watcher, runs: &[Run], limit: Work) -> Option<Batch> {
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        if runs.iter().any(|run| !run.is_cached || run.first < state.begins) {
            return None;
        }
        let (mut batch, mut used) = (Batch::after(runs), Work::default());
        let events = runs.iter().flat_map(|run| {
            let first = state.events.partition_point(|(at, _)| *at < run.first);
            state.events.range(first..).take_while(|(at, _)| *at <= run.last)
        });
        for (at, event) in events {
            if used.exceeds(limit) {
                batch.cut(*at);
                break;
            }
            used += Work::rows(1);
            if watcher.filter.wants(event.r#type())
                && event.kv.as_ref().is_some_and(|kv| watcher.span.contains(&kv.key))
            {
                let prev_kv = event.prev_kv.as_ref().filter(|_| watcher.filter.prev_kv).cloned();
                let event = Event { r#type: event.r#type, kv: event.kv.clone(), prev_kv };
                used.bytes += size(&event) as u64;
                batch.events.push(event);
            }
        }
        Some(batch)
    }
}
