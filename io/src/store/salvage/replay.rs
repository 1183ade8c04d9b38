//! Applies the WAL's entries after the store's last commit, and lists those that cannot be applied.
//!
//! The replay ends at the first entry that is unreadable, or whose effect depends on lost data. The effect of any later
//! entry may depend on that one, if only through a revision. So the result is a state that the cluster once had.
//!
//! As with `--force-new-cluster`, entries that are not known to be committed are applied: they may have been
//! acknowledged.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::state_keys::machine_key;
use quorate_core::{Command, Context, Entry, FEATURE_LEVEL, LogId, Payload, StateMachine, StoredMembership};

use super::rows::Missed;
use super::state::SalvagedState;
use super::wal::{SalvagedWal, index_after};
use crate::disk::panic::message_of;
use crate::store::{Result, StoreError};

/// What a replay must know about the commands of a state machine.
#[derive(Clone, Copy)]
pub struct ReplayRules<'a> {
    /// The state machine.
    pub machine: &'a dyn StateMachine,
    /// Whether the changes of a command may depend on the value of a row that it has read, and not just its response.
    pub depends_on: fn(command: &Bytes, row: &[u8]) -> bool,
    /// Names a command for an operator.
    pub describe: fn(command: &Bytes) -> String,
}

/// A part of the WAL that the salvaged state lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LostEntry {
    /// Consecutive entries that are corrupt or missing.
    Unreadable {
        /// The index of the first.
        first: u64,
        /// The index of the last; `None` if the end of the WAL is lost, so that there may be any number of them.
        last: Option<u64>,
    },
    /// An intact command that was not applied.
    NotApplied {
        /// The index of its entry.
        index: u64,
        /// See [`ReplayRules::describe`].
        command: String,
    },
}

/// The outcome of a [`replay`].
#[derive(Debug, Default)]
pub struct Replayed {
    /// The number of entries that were applied.
    pub applied: u64,
    /// Why the replay has ended early, if it has.
    pub obstacle: Option<String>,
    /// In the order of the log.
    pub lost: Vec<LostEntry>,
}

/// Applies as many entries as possible.
///
/// # Errors
/// A file cannot be read for a reason other than corruption, or this binary is too old for the data.
pub fn replay(state: &mut SalvagedState, wal: &SalvagedWal, rules: ReplayRules<'_>) -> Result<Replayed> {
    let mut replayed = Replayed::default();
    check_versions(state, rules.machine)?;
    // The store may be a snapshot that has replaced the WAL's entries: recovery case J.
    let is_superseded = state.applied().is_some_and(|applied| wal.contradicts(applied));
    // If the store's last entry is unknown, it is at least the purged one.
    let mut next = index_after(state.applied().or(wal.purged.filter(|_| state.is_position_lost)));
    while !is_superseded && let Some((_, location)) = wal.entries.get(&next) {
        replayed.obstacle = apply(state, wal.read(*location)?, rules)?.map(|why| format!("entry {next} {why}"));
        if replayed.obstacle.is_some() {
            break;
        }
        replayed.applied += 1;
        next += 1;
    }
    replayed.lost = lost_from(wal, next, state.applied(), rules)?;
    if matches!(replayed.lost.first(), Some(LostEntry::Unreadable { .. })) {
        replayed.obstacle.get_or_insert_with(|| format!("the WAL is corrupt or missing at entry {next}"));
    }
    Ok(replayed)
}

fn check_versions(state: &SalvagedState, machine: &dyn StateMachine) -> Result<()> {
    let membership = &state.position.membership.membership;
    let versions = [
        ("feature level", membership.feature_level(), FEATURE_LEVEL),
        ("state machine version", membership.machine_version(), machine.version()),
    ];
    let newer = versions.into_iter().find(|(_, needed, has)| needed > has);
    newer.map_or(Ok(()), |(what, needed, has)| Err(StoreError::OldProgram { what, needed, has }))
}

/// Applies an entry completely, or else changes nothing and returns why.
fn apply(state: &mut SalvagedState, entry: Entry, rules: ReplayRules<'_>) -> Result<Option<String>> {
    if state.is_position_lost {
        return Ok(Some("may or may not be in the store, whose record of the applied entries is lost".to_owned()));
    }
    let at = entry.log_id;
    match entry.payload {
        Payload::Blank => {}
        Payload::Membership(membership) => {
            let membership = StoredMembership { log_id: Some(at), membership };
            state.system.change_membership(&state.position.membership, &membership);
            state.position.membership = Arc::new(membership);
            check_versions(state, rules.machine)?;
        }
        Payload::Command(command) => {
            let system_before = state.system.clone();
            state.begin();
            let obstacle = apply_command(state, at, &command, rules);
            state.check()?;
            if obstacle.is_some() {
                state.roll_back();
                state.system = system_before;
                return Ok(obstacle);
            }
        }
    }
    state.position.applied = Some(at);
    Ok(None)
}

/// Does what `apply_command` of `crate::raft::state_machine` does. Returns why the changes are invalid, if they are.
fn apply_command(state: &mut SalvagedState, at: LogId, command: &Command, rules: ReplayRules<'_>) -> Option<String> {
    if let Some(led_ns) = command.led_ns {
        state.system.time = state.system.time.after(at.term, led_ns);
    }
    let stamp = command.stamp.as_ref().filter(|_| !command.is_tick);
    if stamp.is_some_and(|stamp| !state.system.is_first(stamp, &state.position.membership)) {
        return None;
    }
    let context = state.system.context(at, &state.position.membership);
    let failures = state.failures.clone();
    let (called, missed) =
        failures.during(|| catch_unwind(AssertUnwindSafe(|| call_machine(state, &context, command, rules.machine))));
    let is_needed = |missed: &Missed| match missed {
        Missed::Value(row) => machine_key(row).is_none_or(|row| (rules.depends_on)(&command.bytes, &row)),
        Missed::Rows => true,
    };
    match missed.into_iter().find(is_needed) {
        Some(Missed::Value(_)) => Some("depends on a lost value".to_owned()),
        Some(Missed::Rows) => Some("depends on a lost part of the index".to_owned()),
        None => {
            let failure = state.failure.take().or(called.err().map(|panic| message_of(&*panic)));
            failure.map(|why| format!("fails in the state machine: {why}"))
        }
    }
}

fn call_machine(state: &mut SalvagedState, context: &Context, command: &Command, machine: &dyn StateMachine) {
    if command.is_tick {
        machine.on_deadline(context, state);
    } else {
        machine.apply(context, &command.bytes, state);
    }
}

/// Lists the entries from an index on, except for the readable ones that are no writes. Those of an earlier term than
/// `applied` were never committed, so they are no loss.
fn lost_from(wal: &SalvagedWal, first: u64, applied: Option<LogId>, rules: ReplayRules<'_>) -> Result<Vec<LostEntry>> {
    let mut lost = Vec::new();
    let mut next = first;
    for (&index, (_, location)) in wal.entries.range(first..).filter(|(_, (id, _))| Some(*id) > applied) {
        if index > next {
            lost.push(LostEntry::Unreadable { first: next, last: Some(index - 1) });
        }
        if let Payload::Command(Command { is_tick: false, bytes, .. }) = wal.read(*location)?.payload {
            lost.push(LostEntry::NotApplied { index, command: (rules.describe)(&bytes) });
        }
        next = index.saturating_add(1);
    }
    if wal.is_end_lost {
        lost.push(LostEntry::Unreadable { first: next, last: None });
    } else if let Some(last) = wal.last().filter(|last| last.index >= next && Some(*last) > applied) {
        lost.push(LostEntry::Unreadable { first: next, last: Some(last.index) });
    }
    Ok(lost)
}
