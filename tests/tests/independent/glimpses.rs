//! Checks reads whose answers have no revision: those of other systems' interfaces.
//!
//! They are linearizable, too. So there is a moment between the beginning and the end of the read at which the key had this
//! value. There is none if the value was written only later, or was replaced before.

use super::check::Writers;
use super::history::{Name, Operation, Outcome, Write};

pub fn glimpses(history: &[Operation], writers: &Writers<'_>) -> Result<(), String> {
    let is_open = |write: &Write| matches!(write.outcome, Outcome::Unknown | Outcome::Acknowledged);
    let is_placed = |one: &Operation| writers.values().any(|writer| std::ptr::eq(*writer, one));
    let open = history.iter().filter(|one| one.write.as_ref().is_some_and(is_open) && !is_placed(one));
    let open: Vec<_> = open.map(|one| (None, one)).collect();
    for operation in history {
        let Some(glimpse) = &operation.glimpse else { continue };
        let same_key = |one: &&Operation| one.write.as_ref().is_some_and(|write| write.key == glimpse.key);
        let is_source = |write: &Write| write.value == glimpse.value;
        // Every write that may have made what was read, with its revision if that is known.
        let placed = writers.iter().map(|(revision, writer)| (Some(*revision), *writer));
        let sources = placed
            .chain(open.iter().copied())
            .filter(|(_, one)| same_key(one) && one.write.as_ref().is_some_and(is_source));
        let is_possible = |revision: Option<u64>| {
            let replaced =
                revision.and_then(|revision| writers.range(revision + 1..).map(|(_, one)| *one).find(same_key));
            let certain = |one: &&Operation| one.write.as_ref().is_some_and(|write| write.outcome != Outcome::Unknown);
            replaced.filter(certain).is_none_or(|replaced| replaced.ended >= operation.begun)
        };
        let began_empty = glimpse.value.is_none() && is_possible(Some(0));
        let mut sources = sources.filter(|(_, source)| source.begun <= operation.ended);
        if !began_empty && !sources.any(|(revision, _)| is_possible(revision)) {
            let (key, value) = (Name(&glimpse.key), glimpse.value.as_deref().unwrap_or("nothing"));
            return Err(format!("{} saw {key} = {value}, but it was not so at that time", operation.name));
        }
    }
    Ok(())
}
