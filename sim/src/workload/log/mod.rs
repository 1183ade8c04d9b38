//! Translates the log of a run into the model's entries.
//!
//! The production types are destructured without `..`, so a field that is added to a request does not compile until
//! the model has it.

mod auth;
mod cluster;
mod commands;
mod describe;
mod kv;
mod observe;
mod wrappers;

use std::collections::BTreeMap;

use bytes::Bytes;
use model::log::{Entry, ModelCommand};
use quorate_check::history::Violation;
use quorate_check::log_order::{FOLLOWS, NO_PHANTOM};
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::{Cutover, Kv};
use quorate_sim::subject::RunLog;

pub(super) use self::cluster::{nodes, raft};
pub(super) use self::describe::{describe_command, describe_response};
use crate::applications::library::journal;

/// The commands that made the data with which a cluster starts.
#[derive(Debug, Default)]
pub(super) struct InitialLog {
    pub(super) commands: Vec<Bytes>,
    /// Whether that data is a backup.
    pub(super) is_restored: bool,
    /// The rows of that data, if a conversion has made them. They differ from those that the commands leave, for
    /// example in the marks of the automatic compaction.
    pub(super) converted: Option<BTreeMap<Bytes, Bytes>>,
}

/// The state machine under test runs once more, on a plain map, to report what no response shows. It must respond as
/// it did on the nodes' stores. The entries after the index `restored` are those of a cluster that was restored from a
/// backup of the earlier ones.
pub(super) fn decode(log: &RunLog, restored: Option<u64>) -> Result<Vec<Entry>, Violation> {
    decode_after(&InitialLog::default(), log, restored)
}

/// Like [`decode`], for a cluster that starts with data. The entries of that data have the index 0.
pub(super) fn decode_after(initial: &InitialLog, log: &RunLog, restored: Option<u64>) -> Result<Vec<Entry>, Violation> {
    let restored = restored.or(initial.is_restored.then_some(0));
    // The journal of the preset `library` is not a part of the store.
    let commands = log.applied.commands.iter().filter(|command| journal::number_of(&command.command).is_none());
    let commands = commands.map(|command| (command.at.index, (command.at, command.time, Some(command))));
    let ticks = log.applied.ticks.iter().map(|(at, time)| (at.index, (*at, *time, None)));
    let mut state = BTreeMap::new();
    let mut entries = apply_initial(initial, &mut state);
    for (index, (at, time, committed)) in commands.chain(ticks).collect::<BTreeMap<_, _>>() {
        let version = log.versions[&index].min(Kv.version());
        let applied_ns = log.applied_ns[&index];
        let context = Context::new(at)
            .at(time)
            .as_version(version)
            .after_restores(restored.is_some_and(|last| index > last).into());
        let commands = match committed {
            Some(committed) if Kv.apply(&context, &committed.command, &mut state) != committed.response => {
                let what =
                    format!("{} at {at} has another response on a plain map", describe_command(&committed.command));
                return Err(Violation::new(FOLLOWS, what, []));
            }
            Some(committed) => wrappers::decode(&committed.command, &committed.response).ok_or_else(|| {
                let command = describe_command(&committed.command);
                let response = describe_response(&committed.response);
                Violation::new(NO_PHANTOM, format!("no client sends the command at {at}: {command} → {response}"), [])
            })?,
            None => vec![apply_tick(&context, &mut state)],
        };
        let observed = observe::observe(&state, committed.is_none());
        let entry =
            |command| Entry { index, term: at.term, time, version, applied_ns, command, observed: observed.clone() };
        entries.extend(commands.into_iter().map(entry));
    }
    if let Some(index) = restored {
        let count = entries.partition_point(|entry| entry.index <= index);
        let last = entries[..count].last().cloned().unwrap_or_default();
        entries.insert(count, Entry { index, command: ModelCommand::Restore, ..last });
    }
    Ok(entries)
}

/// Before the cutover of a migration, a tick must leave even the leases that are due.
fn apply_tick(context: &Context, state: &mut BTreeMap<Bytes, Bytes>) -> ModelCommand {
    let suspended = Cutover::read(state).map(|_| quorate_kv::leases(state));
    Kv.on_deadline(context, state);
    if suspended.is_some_and(|leases| leases == quorate_kv::leases(state)) {
        ModelCommand::Nothing
    } else {
        ModelCommand::Tick
    }
}

fn apply_initial(initial: &InitialLog, state: &mut BTreeMap<Bytes, Bytes>) -> Vec<Entry> {
    let version = Kv.version();
    let context = Context::new(LogId::default()).as_version(version);
    let mut entries = Vec::new();
    for command in &initial.commands {
        let response = Kv.apply(&context, command, state);
        let observed = observe::observe(state, false);
        for command in wrappers::decode(command, &response).expect("the model knows the commands of initial data") {
            entries.push(Entry { version, command, observed: observed.clone(), ..Entry::default() });
        }
    }
    if let Some(converted) = &initial.converted {
        state.clone_from(converted);
    }
    entries
}
