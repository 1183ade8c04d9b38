//! The events of a watcher's runs, up to a limit.

use std::collections::BTreeMap;

use quorate::{Bytes, Metered, StateRef, Work};
use quorate_kv::api::Event;
use quorate_kv::{Place, Refusal, Reserve};

use super::mailbox::Run;
use super::subscription::Watcher;

/// What an event takes in memory beside its keys and values.
const EVENT_BYTES: usize = 320;

/// See the module.
pub(super) struct Batch {
    pub(super) events: Vec<Event>,
    /// It has all events before this place.
    pub(super) next: Place,
    /// Whether the runs go on there.
    pub(super) is_cut: bool,
}

impl Batch {
    /// Without events, as if all of `runs` were read.
    pub(super) fn after(runs: &[Run]) -> Self {
        Self { events: Vec::new(), next: runs.last().map_or(Place::default(), |run| run.last.next()), is_cut: false }
    }

    pub(super) fn cut(&mut self, at: Place) {
        (self.next, self.is_cut) = (at, true);
    }

    /// Reads the history.
    pub(super) fn read(
        state: &dyn StateRef,
        watcher: &Watcher,
        runs: &[Run],
        limit: Work,
        reserve: Reserve<'_>,
    ) -> Result<Self, Refusal> {
        let (mut batch, mut changes, mut held) = (Self::after(runs), Vec::new(), 0);
        let metered = Metered::new(state, Work::UNLIMITED);
        for run in runs {
            quorate_kv::each_change(&metered, run.first, &mut |at, key, kind| {
                if at > run.last {
                    return false;
                }
                if at > runs[0].first && (metered.used().exceeds(limit) || !reserve(held)) {
                    batch.cut(at);
                    return false;
                }
                if watcher.filter.wants(kind) && watcher.span.contains(key) {
                    changes.push((at, Bytes::copy_from_slice(key), None));
                    held += key.len() + EVENT_BYTES / 4;
                }
                at < run.last
            })?;
            if batch.is_cut {
                break;
            }
        }
        // What a change wrote is what the next change of its key replaced.
        let mut latest = BTreeMap::new();
        changes.iter_mut().rev().for_each(|(at, key, later)| *later = latest.insert(std::mem::take(key), *at));
        drop(latest);
        let mut bytes = 0;
        for (at, _, later) in changes {
            if bytes as u64 > limit.bytes || !reserve(held.max(bytes)) {
                batch.cut(at);
                break;
            }
            batch.events.extend(
                quorate_kv::event_at(state, at, later, watcher.filter.prev_kv).inspect(|event| bytes += size(event)),
            );
        }
        reserve(bytes);
        Ok(batch)
    }

    /// Drops the events of a revision that is not complete, unless it has no others. Returns whether it has only a part of one revision.
    pub(super) fn end_with_revision(&mut self) -> bool {
        let whole = self.events.partition_point(|event| revision_of(event) < self.next.revision);
        if !self.is_cut || whole == self.events.len() {
            return false;
        }
        if whole > 0 {
            self.events.truncate(whole);
            self.next.sub = 0;
        }
        whole == 0
    }
}

/// About the memory of an event.
pub(super) fn size(event: &Event) -> usize {
    EVENT_BYTES + event.kv.iter().chain(&event.prev_kv).map(|kv| kv.key.len() + kv.value.len()).sum::<usize>()
}

/// The revision that made an event.
pub(super) fn revision_of(event: &Event) -> u64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision.unsigned_abs())
}
