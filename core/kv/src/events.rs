//! The changes of the store as events, for watches.

use quorate_core::StateRef;

use crate::api::{Event, EventType, KeyValue};
use crate::history::{self, Before, Changes};
use crate::rows::revision;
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
    history::changes(state, revision(state), from, bytes_max).map(events_of)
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
    let current = revision(state);
    if from >= beginning::compacted(state, current)
        && let Some(changes) = history::changes_in(state, current, span, from, bytes_max)
    {
        return Ok(events_of(changes));
    }
    events(state, from, bytes_max)
}

/// The oldest revision at which the store can be read.
pub fn compacted(state: &(impl StateRef + ?Sized)) -> u64 {
    beginning::compacted(state, revision(state))
}

fn events_of(Changes { changes, upto }: Changes) -> Events {
    let events = changes.into_iter().map(|(at, change, after)| {
        let key = change.key;
        let prev_kv = match change.before {
            Before::Record(record) => Some(record.shown(key.clone())),
            Before::Nothing | Before::Deleted(_) => None,
        };
        let (r#type, kv) = match after {
            Some(record) => (EventType::Put, record.shown(key)),
            None => {
                (EventType::Delete, KeyValue { key, mod_revision: at.revision.cast_signed(), ..KeyValue::default() })
            }
        };
        Event { r#type: r#type.into(), kv: Some(kv), prev_kv }
    });
    Events { events: events.collect(), upto }
}
