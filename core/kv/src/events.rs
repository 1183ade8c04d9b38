//! The changes of the store as events, for watches.

use std::ops::Bound;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{Metered, StateRef, Work};

use crate::api::{Event, EventType, KeyValue};
use crate::history::{self, Before, Change, TOMBSTONE, change_row, place_of};
use crate::record::{Place, Record, Tombstone};
use crate::rows::{RECORD, revision};
use crate::{Refusal, Span, beginning};

/// The events of some revisions, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Events {
    /// Every one has its revision in `kv.mod_revision`.
    pub events: Vec<Event>,
    /// The last revision whose events are all here: go on after it.
    pub upto: u64,
}

/// The events from a revision on. They end with a whole revision, soon after they have more than `bytes_max` bytes. Every event has what the
/// key was before, unless its history is gone.
///
/// # Errors
/// [`Refusal::Compacted`]: the history does not go back to that revision.
pub fn events(state: &(impl StateRef + ?Sized), from: u64, bytes_max: usize) -> Result<Events, Refusal> {
    let (mut found, mut bytes) = (Events { events: Vec::new(), upto: revision(state) }, 0);
    each_change(state, Place { revision: from, sub: 0 }, &mut |at, _, _| {
        if bytes > bytes_max && at.sub == 0 {
            found.upto = at.revision - 1;
            return false;
        }
        found.events.extend(event_at(state, at, None, true).inspect(|event| bytes += event.encoded_len()));
        true
    })?;
    Ok(found)
}

/// As [`events`], for somebody who looks at these keys only: if all their events fit into `bytes_max`, those of other keys are not read.
/// Otherwise there are also events of other keys.
///
/// # Errors
/// As [`events`].
pub fn events_in(
    state: &(impl StateRef + ?Sized),
    span: &Span,
    from: u64,
    bytes_max: usize,
) -> Result<Events, Refusal> {
    let metered = Metered::new(state, Work { bytes: bytes_max as u64, ..Work::UNLIMITED });
    let changes = changes_of(&metered, span, from);
    if from < compacted(state) || metered.is_exhausted() {
        return events(state, from, bytes_max);
    }
    let events = changes.into_iter().filter_map(|at| event_at(state, at, None, true)).collect();
    Ok(Events { events, upto: revision(state).max(from.saturating_sub(1)) })
}

/// The oldest revision at which the store can be read.
pub fn compacted(state: &(impl StateRef + ?Sized)) -> u64 {
    beginning::compacted(state, revision(state))
}

/// The first revision from which no event is missing. A compaction keeps the events of its revision, but the revision at which a store began to
/// keep its history has none. Only a store that was empty then has lost nothing: to find that out may take a pass over all keys.
pub fn first_event_revision(state: &(impl StateRef + ?Sized)) -> u64 {
    let begins = compacted(state);
    if state.get_value(&change_row(Place { revision: begins, sub: 0 })).is_some() {
        return begins;
    }
    let mut was_empty = begins <= 1;
    each_key(state, &Span::From(Bytes::new()), &mut |now| {
        was_empty = was_empty && history::back_to(state, 1, now).is_none();
        was_empty
    });
    if was_empty { begins } else { begins + 1 }
}

/// Calls `each` for the changes from a place on, with the key and the kind of each, until it returns `false`.
///
/// # Errors
/// [`Refusal::Compacted`]: the history does not go back to that place.
pub fn each_change(
    state: &(impl StateRef + ?Sized),
    from: Place,
    each: &mut dyn FnMut(Place, &Bytes, EventType) -> bool,
) -> Result<(), Refusal> {
    if from.revision < compacted(state) {
        return Err(Refusal::Compacted);
    }
    state.range_values(Bound::Included(&change_row(from)), Bound::Unbounded, &mut |row, value| {
        let Some((at, change)) = place_of(row).zip(Change::decode(value)) else { return true };
        each(at, &change.key, if change.deletes { EventType::Delete } else { EventType::Put })
    });
    Ok(())
}

/// The changes of some keys from a revision on, in their order. It goes back from what each key is now, so the changes of other keys cost
/// nothing. The store must be readable at that revision.
pub fn changes_of(state: &(impl StateRef + ?Sized), span: &Span, from: u64) -> Vec<Place> {
    let mut changes = Vec::new();
    each_key(state, span, &mut |mut known| {
        loop {
            let at = match known {
                Before::Record(Record { at, .. }) | Before::Deleted(Tombstone { at, .. }) if at.revision >= from => at,
                _ => return true,
            };
            // The revision at which a store began to keep a history has no rows.
            let Some(change) = state.get_value(&change_row(at)).and_then(Change::decode) else { return true };
            changes.push(at);
            known = change.before;
        }
    });
    changes.sort_unstable();
    changes
}

/// The event of a change; `None` if the history does not have it. `later` may name the next change of the same key, which makes it cheaper.
pub fn event_at(state: &(impl StateRef + ?Sized), at: Place, later: Option<Place>, prev_kv: bool) -> Option<Event> {
    let Change { key, deletes, before } = Change::decode(state.get_value(&change_row(at))?)?;
    // A copy, so that the previous value is kept only for those who want it.
    let key = Bytes::copy_from_slice(&key);
    let prev_kv = match before {
        Before::Record(record) if prev_kv => Some(record.shown(key.clone())),
        _ => None,
    };
    if deletes {
        let kv = KeyValue { key, mod_revision: at.revision.cast_signed(), ..KeyValue::default() };
        return Some(Event { r#type: EventType::Delete.into(), kv: Some(kv), prev_kv });
    }
    let known = later.map_or_else(|| history::latest(state, &key), |later| history::replaced_at(state, later));
    let kv = history::back_to(state, at.revision, known)?.shown(key);
    Some(Event { r#type: EventType::Put.into(), kv: Some(kv), prev_kv })
}

/// Calls `each` with what the last change has left of every key that has a record or a tombstone, until it returns `false`.
pub(crate) fn each_key(state: &(impl StateRef + ?Sized), span: &Span, each: &mut dyn FnMut(Before) -> bool) {
    let mut goes_on = true;
    span.scan(state, RECORD, &mut |_, now| {
        goes_on = each(Record::decode(now).map_or(Before::Nothing, Before::Record));
        goes_on
    });
    if goes_on {
        span.scan(state, TOMBSTONE, &mut |_, now| {
            each(Tombstone::decode(now).map_or(Before::Nothing, Before::Deleted))
        });
    }
}
