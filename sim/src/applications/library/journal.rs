//! The program's state machine: a list of unique numbers, so that every read shows which writes it has seen.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate::typed::{self, Cell, State, Table, Typed};
use quorate::{Context, Layout, StateMachine, StateMut, StateRef};
use quorate_kv::Kv;

/// Begins every command. No command of the store decodes as one of the journal.
const TAG: &str = "journal";

// No row of the store begins with a capital letter.
const LENGTH: Cell<u64> = Cell::new("Journal length");
const NUMBERS: Table<u64, u64> = Table::new("Journal");
/// Every command overwrites it, which leaves garbage for a defragmentation.
const NOTE: Cell<String> = Cell::new("Journal note");

/// [`TAG`], the number to append, and the new note.
pub(super) type Command = (String, u64, String);

/// Appends a number, and responds with the new length.
pub(super) struct Journal;

impl typed::StateMachine for Journal {
    type Command = Command;
    type Response = u64;

    fn apply(&self, _: &Context, (_, number, note): Command, state: &mut State<'_>) -> u64 {
        let length = LENGTH.update(state, |length| length.unwrap_or(0) + 1);
        NUMBERS.insert(state, &length, &number);
        NOTE.set(state, &note);
        length
    }
}

pub(super) fn append(number: u64, note: String) -> Command {
    (TAG.to_owned(), number, note)
}

/// The number that a command appends; `None` for a command of the store.
pub(crate) fn number_of(command: &Bytes) -> Option<u64> {
    let (tag, number, _) = typed::decode::<Command>(command).ok()?;
    (tag == TAG).then_some(number)
}

pub(super) fn numbers(state: &State<'_>) -> Vec<u64> {
    NUMBERS.iter(state).map(|(_, number)| number).collect()
}

/// [`numbers`], from the bytes of a state.
pub(super) fn decode_numbers(state: &dyn StateRef) -> Result<Vec<u64>, String> {
    quorate_core::typed::query(state, numbers)
}

/// The state machine of a run. The simulator probes the cluster through the server, so the store is a part of it.
pub(crate) fn beside_store() -> Arc<dyn StateMachine> {
    Arc::new(JournalBesideStore)
}

struct JournalBesideStore;

#[deny(clippy::missing_trait_methods)]
impl StateMachine for JournalBesideStore {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        if number_of(command).is_some() {
            Typed(Journal).apply(context, command, state)
        } else {
            Kv.apply(context, command, state)
        }
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        Kv.next_deadline(context, state)
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        Kv.on_deadline(context, state);
    }

    fn version(&self) -> u32 {
        Kv.version()
    }

    fn layout(&self) -> Layout {
        Kv.layout()
    }

    fn archive_revisions(&self) -> Option<&'static dyn quorate_core::Revisions> {
        Kv.archive_revisions()
    }

    fn authentication(&self) -> Option<&'static dyn quorate_core::Authentication> {
        Kv.authentication()
    }
}

/// The journal as the state machine of a node.
pub(super) fn machine() -> Arc<dyn StateMachine> {
    Arc::new(Typed(Journal))
}
