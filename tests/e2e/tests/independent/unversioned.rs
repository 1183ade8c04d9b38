//! Checks reads whose responses have no revision: those of the dialect APIs.
//!
//! These reads are linearizable too, so the key had the value at some instant during the read. There is no such instant
//! if the value was written after the read, or replaced before it.

use super::check::WritesByRevision;
use super::history::{KeyLabel, Operation, Write, WriteOutcome};

pub fn check_unversioned(history: &[Operation], writers: &WritesByRevision<'_>) -> Result<(), String> {
    let lacks_revision = |write: &Write| matches!(write.outcome, WriteOutcome::Unknown | WriteOutcome::Acknowledged);
    let is_placed = |one: &Operation| writers.values().any(|writer| std::ptr::eq(*writer, one));
    let open = history.iter().filter(|one| one.write.as_ref().is_some_and(lacks_revision) && !is_placed(one));
    let open: Vec<_> = open.map(|one| (None, one)).collect();
    for operation in history {
        let Some(read) = &operation.unversioned else { continue };
        let same_key = |one: &&Operation| one.write.as_ref().is_some_and(|write| write.key == read.key);
        let is_source = |write: &Write| write.value == read.value;
        // Every write that may have produced the value, with its revision if known.
        let placed = writers.iter().map(|(revision, writer)| (Some(*revision), *writer));
        let sources = placed
            .chain(open.iter().copied())
            .filter(|(_, one)| same_key(one) && one.write.as_ref().is_some_and(is_source));
        let is_possible = |revision: Option<u64>| {
            let replaced =
                revision.and_then(|revision| writers.range(revision + 1..).map(|(_, one)| *one).find(same_key));
            let certain =
                |one: &&Operation| one.write.as_ref().is_some_and(|write| write.outcome != WriteOutcome::Unknown);
            replaced.filter(certain).is_none_or(|replaced| replaced.ended >= operation.started)
        };
        let started_empty = read.value.is_none() && is_possible(Some(0));
        let mut sources = sources.filter(|(_, source)| source.started <= operation.ended);
        if !started_empty && !sources.any(|(revision, _)| is_possible(revision)) {
            let (key, value) = (KeyLabel(&read.key), read.value.as_deref().unwrap_or("nothing"));
            return Err(format!("{} saw {key} = {value}, which was not its value during the read", operation.name));
        }
    }
    Ok(())
}
