//! Watch events, read from the MVCC history.

use std::ops::Bound;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{MeteredState, StateRef, Value, Work, probe};

use super::history::{self, HistoryEntry, Previous, TOMBSTONE, change_row, revision_of};
use super::range_tombstone::pending_deletes;
use super::record::{Record, Revision, Tombstone};
use super::state;
use crate::api::{Event, EventType, KeyValue};
use crate::rows::{RECORD, revision};
use crate::{KeyRange, KvError, KvResult};

/// The events of consecutive revisions, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Events {
    /// Each event has its revision in `kv.mod_revision`.
    pub events: Vec<Event>,
    /// The last revision whose events are complete. Continue after it.
    pub upto: u64,
}

/// The events from a revision on, each with its `prev_kv` unless that was compacted. They end at a revision boundary
/// after exceeding `bytes_max`, or before a [pending delete](crate::PendingDelete): retry when the state changes.
///
/// # Errors
/// [`KvError::Compacted`] if `from` was compacted.
pub fn events(state: &(impl StateRef + ?Sized), from: u64, bytes_max: usize) -> KvResult<Events> {
    let complete = pending_deletes(state, from).first().map_or(revision(state), |pending| pending.revision - 1);
    let mut found = Events { events: Vec::new(), upto: complete };
    let mut bytes = 0;
    let mut last = 0;
    each_change(state, Revision { main: from, sub: 0 }, &mut |at, _, _| {
        let begins_revision = std::mem::replace(&mut last, at.main) < at.main;
        if at.main > complete || (bytes > bytes_max && begins_revision) {
            found.upto = complete.min(at.main - 1);
            return false;
        }
        found.events.extend(event_at(state, at).inspect(|event| bytes += event.encoded_len()));
        true
    })?;
    Ok(found)
}

/// As [`events`], for a watcher of one range. If the range's events fit into `bytes_max`, no others are read; otherwise
/// the result also has events of other keys.
///
/// # Errors
/// As [`events`].
pub fn events_in(state: &(impl StateRef + ?Sized), range: &KeyRange, from: u64, bytes_max: usize) -> KvResult<Events> {
    let metered = MeteredState::new(state, Work { bytes: bytes_max as u64, ..Work::UNLIMITED });
    let changes = changes_of(&metered, range, from);
    if from < compacted(state) || metered.is_exhausted() || !pending_deletes(state, from).is_empty() {
        return events(state, from, bytes_max);
    }
    let events = changes.into_iter().filter_map(|at| event_at(state, at)).collect();
    Ok(Events { events, upto: revision(state).max(from.saturating_sub(1)) })
}

/// The oldest revision at which the store can be read.
pub fn compacted(state: &(impl StateRef + ?Sized)) -> u64 {
    state::compacted(state, revision(state))
}

/// The first revision from which no event is missing. A compaction keeps the events of its revision, but the history's
/// first revision has none. Nothing is lost if the revision has jumped there, or if the store was empty then; checking
/// the latter may scan all keys.
pub fn first_event_revision(state: &(impl StateRef + ?Sized)) -> u64 {
    let compacted_at = compacted(state);
    let is_pending =
        || pending_deletes(state, compacted_at).first().is_some_and(|pending| pending.revision == compacted_at);
    let has_rows = HistoryEntry::first_of(state, compacted_at).is_some();
    if has_rows || state::is_complete(state, compacted_at) || is_pending() {
        return compacted_at;
    }
    let mut was_empty = compacted_at <= 1;
    each_key(state, &KeyRange::From(Bytes::new()), &mut |now| {
        was_empty = was_empty && history::record_as_of(state, 1, now).is_none();
        was_empty
    });
    if was_empty { compacted_at } else { compacted_at + 1 }
}

/// Calls `each` with the key and kind of every change from `from` on, until it returns `false`. Changes of a [pending
/// delete](crate::PendingDelete) may be missing.
///
/// # Errors
/// [`KvError::Compacted`] if `from` was compacted.
pub fn each_change(
    state: &(impl StateRef + ?Sized),
    from: Revision,
    each: &mut dyn FnMut(Revision, &Bytes, EventType) -> bool,
) -> KvResult<()> {
    if from.main < compacted(state) {
        return Err(KvError::Compacted);
    }
    scan_changes(state, from, each);
    Ok(())
}

/// As [`each_change`], but also from a compacted change that is not removed yet. It serves watchers that predate the
/// compaction.
///
/// # Errors
/// [`KvError::Compacted`] if `from` was removed.
pub fn each_stored_change(
    state: &(impl StateRef + ?Sized),
    from: Revision,
    each: &mut dyn FnMut(Revision, &Bytes, EventType) -> bool,
) -> KvResult<()> {
    if from.main < compacted(state) {
        // Compaction removes the oldest row first, so all later ones exist if this one does.
        state.get_value(&change_row(from)).ok_or(KvError::Compacted)?;
        probe!("watch: compacted changes are read before they are removed");
    }
    scan_changes(state, from, each);
    Ok(())
}

fn scan_changes(
    state: &(impl StateRef + ?Sized),
    from: Revision,
    each: &mut dyn FnMut(Revision, &Bytes, EventType) -> bool,
) {
    state.range_values(Bound::Included(&change_row(from)), Bound::Unbounded, &mut |row, value| {
        let Some((at, change)) = revision_of(row).zip(HistoryEntry::decode(value)) else { return true };
        each(at, &change.key, if change.deletes { EventType::Delete } else { EventType::Put })
    });
}

/// The changes of a range from a readable revision on, in order. It walks back from each key's current record, so other
/// keys cost nothing. Changes of a [pending delete](crate::PendingDelete) may be missing.
pub fn changes_of(state: &(impl StateRef + ?Sized), range: &KeyRange, from: u64) -> Vec<Revision> {
    let mut changes = Vec::new();
    each_key(state, range, &mut |mut known| {
        loop {
            let at = match known {
                Previous::Record(Record { at, .. }) | Previous::Deleted(Tombstone { at, .. }) if at.main >= from => at,
                _ => return true,
            };
            // The revision at which the history started has no rows.
            let Some(change) = state.get_value(&change_row(at)).and_then(HistoryEntry::decode) else { return true };
            changes.push(at);
            known = change.before;
        }
    });
    changes.sort_unstable();
    changes
}

/// Whether a compaction has dropped the value that a change replaced, so that its event lacks `prev_kv`. That happens
/// only up to the [compacted] revision.
pub fn is_previous_dropped(state: &(impl StateRef + ?Sized), at: Revision) -> bool {
    history::replaced_at(state, at) == Previous::Dropped
}

/// An event whose values are not read yet.
#[derive(Debug)]
pub struct UnreadEvent {
    key: Bytes,
    revision: u64,
    /// `None` for a delete.
    record: Option<Record>,
    previous: Option<Record>,
}

impl UnreadEvent {
    /// The event of a change, if the history has it. The key's next change as `later` makes the lookup cheaper.
    pub fn at(state: &(impl StateRef + ?Sized), at: Revision, later: Option<Revision>, prev_kv: bool) -> Option<Self> {
        let HistoryEntry { key, deletes, before } = HistoryEntry::decode(state.get_value(&change_row(at))?)?;
        // Copy the key, so that the previous value is retained only if it was requested.
        let key = Bytes::copy_from_slice(&key);
        let previous = match before {
            // As in etcd, this is the value before the revision, which may have changed the key already.
            Previous::Record(_) if prev_kv => history::record_as_of(state, at.main.saturating_sub(1), before),
            _ => None,
        };
        let known = || later.map_or_else(|| history::latest(state, &key), |later| history::replaced_at(state, later));
        let record = if deletes { None } else { Some(history::written_at(state, at, known())?) };
        Some(Self { key, revision: at.main, record, previous })
    }

    /// The length of the keys and values of the event.
    pub fn bytes(&self) -> usize {
        let previous = self.previous.as_ref().map_or(0, |record| self.key.len() + record.value.len());
        previous + self.key.len() + self.record.as_ref().map_or(0, |record| record.value.len())
    }

    /// Reads the values of several events in a batch, which is faster than one by one.
    pub fn read_all(events: Vec<Self>) -> impl Iterator<Item = Event> {
        // Prefetch separately: new values are mostly in memory, and would hide that the old ones are not.
        Value::prefetch(events.iter().filter_map(|event| event.previous.as_ref()).map(|record| &record.value));
        Value::prefetch(events.iter().filter_map(|event| event.record.as_ref()).map(|record| &record.value));
        events.into_iter().map(Self::read)
    }

    fn read(self) -> Event {
        let Self { key, revision, record, previous } = self;
        let prev_kv = previous.map(|record| record.into_kv(key.clone()));
        let (kind, kv) = match record {
            Some(record) => (EventType::Put, record.into_kv(key)),
            None => (EventType::Delete, KeyValue { key, mod_revision: revision.cast_signed(), ..KeyValue::default() }),
        };
        Event { r#type: kind.into(), kv: Some(kv), prev_kv }
    }
}

fn event_at(state: &(impl StateRef + ?Sized), at: Revision) -> Option<Event> {
    UnreadEvent::at(state, at, None, true).map(UnreadEvent::read)
}

/// Calls `each` with every record and tombstone in a range, until it returns `false`.
pub(crate) fn each_key(state: &(impl StateRef + ?Sized), range: &KeyRange, each: &mut dyn FnMut(Previous) -> bool) {
    let mut is_wanted = true;
    range.scan(state, RECORD, &mut |_, now| {
        is_wanted = each(Record::decode(now).map_or(Previous::Nothing, Previous::Record));
        is_wanted
    });
    if is_wanted {
        range.scan(state, TOMBSTONE, &mut |_, now| {
            each(Tombstone::decode(now).map_or(Previous::Nothing, Previous::Deleted))
        });
    }
}
