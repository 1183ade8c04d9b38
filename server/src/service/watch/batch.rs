//! The events of a watcher's runs, up to a limit.

use std::collections::BTreeMap;

use quorate::{Bytes, Metered, StateRef, Work};
use quorate_kv::api::Event;
use quorate_kv::{Place, Refusal, Reserve, UnreadEvent};

use super::mailbox::{Run, until};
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
    /// The revision of a pending delete with which the runs begin. Then it has no events.
    pub(super) waits_for: Option<u64>,
}

impl Batch {
    /// Without events, as if all of `runs` were read.
    pub(super) fn after(runs: &[Run]) -> Self {
        let next = runs.last().map_or(Place::default(), |run| run.last.next());
        Self { events: Vec::new(), next, is_cut: false, waits_for: None }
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
        let pending = runs.first().and_then(|run| watcher.first_pending_delete(state, run.first.revision));
        let complete = pending.map(|pending| until(runs.to_vec(), pending - 1));
        let runs = complete.as_deref().unwrap_or(runs);
        if runs.is_empty() {
            return Ok(Self { waits_for: pending, ..Self::after(runs) });
        }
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
        let (mut events, mut bytes) = (Vec::new(), 0);
        for (at, _, later) in changes {
            if bytes as u64 > limit.bytes || !reserve(held.max(bytes)) {
                batch.cut(at);
                break;
            }
            let event = UnreadEvent::at(state, at, later, watcher.filter.prev_kv);
            events.extend(event.inspect(|event| bytes += EVENT_BYTES + event.bytes()));
        }
        // Otherwise the result is of no use.
        if reserve(bytes) {
            batch.events.extend(UnreadEvent::read_all(events));
        }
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
