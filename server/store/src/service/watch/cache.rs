//! A cache of recent watched events, read once for all watchers. It never waits: slower watchers read the history.

use std::collections::VecDeque;
use std::sync::PoisonError;

use quorate::Work;
use quorate_core::probe;
use quorate_kv::Revision;
use quorate_kv::api::Event;

use super::batch::{EventBatch, size};
use super::mailbox::ChangeRun;
use super::subscription::WatchSpec;
use crate::sync::RwLock;
use crate::tuning::WATCH;

pub(super) type CachedEvent = (Revision, Event);

pub(super) struct EventCache {
    bytes_max: usize,
    state: RwLock<EventCacheState>,
}

/// `events` is in the order of the history, and `bytes` is the sum of their sizes.
#[derive(Default)]
struct EventCacheState {
    events: VecDeque<CachedEvent>,
    bytes: usize,
    /// Earlier events have been evicted.
    start: Revision,
}

impl EventCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, state: RwLock::default() }
    }

    pub(super) fn start(&self) -> Revision {
        self.state.read().unwrap_or_else(PoisonError::into_inner).start
    }

    pub(super) fn add(&self, events: Vec<CachedEvent>) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        state.bytes += events.iter().map(|(_, event)| size(event)).sum::<usize>();
        state.events.extend(events);
        WATCH.cache_bytes_max.record(state.bytes > self.bytes_max);
        while state.bytes > self.bytes_max
            && let Some((at, oldest)) = state.events.pop_front()
        {
            state.bytes -= size(&oldest);
            state.start = at.next();
        }
    }

    pub(super) fn clear(&self) {
        *self.state.write().unwrap_or_else(PoisonError::into_inner) = EventCacheState::default();
    }

    /// `None` unless all of the runs are cached.
    pub(super) fn read(&self, watcher: &WatchSpec, runs: &[ChangeRun], limit: Work) -> Option<EventBatch> {
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(run) = runs.first().filter(|run| run.is_cached) {
            state.probe_eviction(run.first);
        }
        if runs.iter().any(|run| !run.is_cached || run.first < state.start) {
            return None;
        }
        let mut batch = EventBatch::after(runs);
        let mut used = Work::default();
        let events = runs.iter().flat_map(|run| {
            let first = state.events.partition_point(|(at, _)| *at < run.first);
            state.events.range(first..).take_while(|(at, _)| *at <= run.last)
        });
        for (at, event) in events {
            if used.exceeds(limit) {
                probe!("watch: a read of the cache reaches its limit");
                batch.truncate_at(*at);
                break;
            }
            used += Work::rows(1);
            if watcher.filter.wants(event.r#type())
                && event.kv.as_ref().is_some_and(|kv| watcher.range.contains(&kv.key))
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

impl EventCacheState {
    /// Records how a watcher's next event lies to the boundary of the cache.
    fn probe_eviction(&self, next: Revision) {
        probe!("watch: a watcher needs exactly the event that was evicted last", next.next() == self.start);
        let Some((oldest, _)) = self.events.front().filter(|_| self.start != Revision::default()) else { return };
        probe!("watch: a watcher needs exactly the oldest event that eviction has left", next == *oldest);
        probe!("watch: a watcher needs a revision that is partly evicted", next < *oldest && next.main == oldest.main);
    }
}
