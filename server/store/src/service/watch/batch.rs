//! Reads the events of a watcher's runs of changes (`ChangeRun` in `mailbox.rs`), up to a limit.

use std::collections::BTreeMap;

use quorate::{Bytes, MeteredState, StateRef, Work};
use quorate_core::probe;
use quorate_kv::api::Event;
use quorate_kv::{KvError, Reserve, Revision, UnreadEvent};

use super::mailbox::{ChangeRun, until};
use super::subscription::Subscription;

/// The memory of an event, excluding its keys and values.
const EVENT_BYTES: usize = 320;

/// The events for one watch response.
pub(super) struct EventBatch {
    pub(super) events: Vec<Event>,
    /// The batch has all events before this position.
    pub(super) next: Revision,
    /// Whether the runs continue at `next`.
    pub(super) is_truncated: bool,
    /// The revision of a pending delete at the start of the runs. If set, the batch is empty.
    pub(super) waits_for: Option<u64>,
}

impl EventBatch {
    /// An empty batch, as if all of `runs` were read. That completes their last revision, because runs are delivered
    /// in whole revisions. A run that was extended meanwhile must continue after that revision, which may be compacted.
    pub(super) fn after(runs: &[ChangeRun]) -> Self {
        let next = runs.last().map_or(Revision::default(), |run| Revision { main: run.last.main + 1, sub: 0 });
        Self { events: Vec::new(), next, is_truncated: false, waits_for: None }
    }

    pub(super) fn truncate_at(&mut self, at: Revision) {
        self.next = at;
        self.is_truncated = true;
    }

    /// Reads the events from the history.
    pub(super) fn read(
        state: &dyn StateRef,
        subscription: &Subscription,
        runs: &[ChangeRun],
        limit: Work,
        reserve: Reserve<'_>,
    ) -> Result<Self, KvError> {
        let watcher = &subscription.watcher;
        let pending = runs.first().and_then(|run| watcher.first_pending_delete(state, run.first.main));
        let complete = pending.map(|pending| until(runs.to_vec(), pending - 1));
        let runs = complete.as_deref().unwrap_or(runs);
        if runs.is_empty() {
            return Ok(Self { waits_for: pending, ..Self::after(runs) });
        }
        let mut batch = Self::after(runs);
        let mut changes = Vec::new();
        let mut held = 0;
        let metered = MeteredState::new(state, Work::UNLIMITED);
        // A limited batch holds little until its values are read. It is measured to its end even without memory.
        let mut may_continue = |bytes| reserve(bytes) || limit != Work::UNLIMITED;
        for run in runs {
            quorate_kv::each_stored_change(&metered, run.first, &mut |at, key, kind| {
                if at > run.last {
                    return false;
                }
                if at > runs[0].first && (metered.used().exceeds(limit) || !may_continue(held)) {
                    batch.truncate_at(at);
                    return false;
                }
                if watcher.filter.wants(kind) && watcher.range.contains(key) {
                    changes.push((at, Bytes::copy_from_slice(key), None));
                    held += key.len() + EVENT_BYTES / 4;
                }
                at < run.last
            })?;
            if batch.is_truncated {
                break;
            }
        }
        // The value that a change wrote is stored as the previous value of the key's next change.
        let mut latest = BTreeMap::new();
        for (at, key, later) in changes.iter_mut().rev() {
            *later = latest.insert(std::mem::take(key), *at);
        }
        drop(latest);
        let mut events = Vec::new();
        let mut bytes = 0;
        let compacted = quorate_kv::compacted(state);
        for (at, _, later) in changes {
            if bytes as u64 > limit.bytes || !may_continue(held.max(bytes)) {
                batch.truncate_at(at);
                break;
            }
            if at.main <= compacted
                && subscription.needs_previous(at.main)
                && quorate_kv::is_previous_dropped(state, at)
            {
                probe!("watch: a watcher needs a previous value that compaction has dropped");
                return Err(KvError::Compacted);
            }
            let event = UnreadEvent::at(state, at, later, watcher.filter.prev_kv);
            events.extend(event.inspect(|event| bytes += EVENT_BYTES + event.bytes()));
        }
        // Without the reservation, the result is discarded.
        if reserve(bytes) {
            batch.events.extend(UnreadEvent::read_all(events));
        }
        Ok(batch)
    }

    /// Drops the events of an incomplete revision, unless there are no others. Returns whether the batch is a fragment.
    pub(super) fn trim_to_revision(&mut self) -> bool {
        let whole = self.events.partition_point(|event| revision_of(event) < self.next.main);
        if !self.is_truncated || whole == self.events.len() {
            return false;
        }
        if whole > 0 {
            probe!("watch: a response drops the events of an incomplete revision");
            self.events.truncate(whole);
            self.next.sub = 0;
        }
        whole == 0
    }
}

/// Estimates the memory of an event.
pub(super) fn size(event: &Event) -> usize {
    EVENT_BYTES + event.kv.iter().chain(&event.prev_kv).map(|kv| kv.key.len() + kv.value.len()).sum::<usize>()
}

pub(super) fn revision_of(event: &Event) -> u64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision.unsigned_abs())
}
