//! The log of a run, for rules that replay it.

use quorate_core::{Context, StateMachine};
use quorate_kv::Kv;
use quorate_sim::subject::{Applied, Committed, VersionsByIndex};

/// The commands and ticks in log order, each with its apply context. The machine version defaults to the newest.
pub(crate) fn entries<'a>(log: &'a Applied, versions: &VersionsByIndex) -> Vec<(Context, Option<&'a Committed>)> {
    let commands = log.commands.iter().map(|command| (command.at, command.time, Some(command)));
    let ticks = log.ticks.iter().map(|(at, time)| (*at, *time, None));
    let version = |index| versions.get(&index).map_or(Kv.version(), |version| Kv.version().min(*version));
    let contexts = commands
        .chain(ticks)
        .map(|(at, time, command)| (Context::new(at).at(time).as_version(version(at.index)), command));
    let mut entries: Vec<_> = contexts.collect();
    entries.sort_by_key(|(context, _)| context.log_id.index);
    entries
}
