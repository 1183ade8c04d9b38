//! Attributes each command in the log to a client operation. Most writes are unique, for example by their value. Equal
//! writes are distinguished by their responses; if those are equal too, the writes are only counted.

use std::collections::BTreeMap;

use super::request::{Write, WriteOutput, WriteResponse};
use super::{Logged, Op, Operation, Outcome};
use crate::history::Violation;
use crate::log_order::{DURABILITY, EXACTLY_ONCE, NO_PHANTOM, NOT_APPLIED_INVISIBLE};

/// Equal commands in the log, and all operations that requested such a command.
#[derive(Default)]
struct WriteGroup<'a> {
    /// The log index and the response of each command.
    commands: Vec<(u64, WriteResponse)>,
    completed: Vec<(usize, &'a Outcome)>,
    unknown: u64,
    not_applied: Vec<usize>,
}

/// Finds the command of every acknowledged write. Returns (operation index, log index) for the unambiguous matches.
///
/// # Errors
/// A response without a command, or a command that no client can have requested.
pub fn check(log: &[Logged], history: &[Operation]) -> Result<Vec<(usize, u64)>, Violation> {
    let mut all: BTreeMap<Write, WriteGroup<'_>> = BTreeMap::new();
    for entry in log.iter().filter(|entry| !matches!(entry.command, Write::Begin(_))) {
        for (command, response) in split_renewals(&entry.command, &entry.response) {
            all.entry(command).or_default().commands.push((entry.at.index, response));
        }
    }
    for (index, operation) in history.iter().enumerate() {
        let Op::Write(write) = &operation.op else { continue };
        let group = all.entry(write.clone()).or_default();
        match &operation.outcome {
            Outcome::Unknown => group.unknown += 1,
            Outcome::NotApplied => group.not_applied.push(index),
            responded => group.completed.push((index, responded)),
        }
    }
    let mut written = Vec::new();
    for (write, group) in all {
        group.attribute(&write, &mut written)?;
    }
    written.sort_unstable();
    Ok(written)
}

/// One command can renew the leases of many clients.
fn split_renewals(command: &Write, response: &WriteResponse) -> Vec<(Write, WriteResponse)> {
    match (command, &response.outcome) {
        (Write::Renew(ids), Ok(WriteOutput::Ttls(ttls))) => {
            let one = |(id, ttl): (&i64, &i64)| {
                (
                    Write::Renew(vec![*id]),
                    WriteResponse { outcome: Ok(WriteOutput::Ttls(vec![*ttl])), ..response.clone() },
                )
            };
            ids.iter().zip(ttls).map(one).collect()
        }
        _ => vec![(command.clone(), response.clone())],
    }
}

/// An error response has no revision.
fn is_response(outcome: &Outcome, response: &WriteResponse) -> bool {
    match outcome {
        Outcome::Written(written) => written == response,
        Outcome::Refused(why) => response.outcome.as_ref() == Err(why),
        _ => false,
    }
}

impl WriteGroup<'_> {
    fn attribute(mut self, write: &Write, written: &mut Vec<(usize, u64)>) -> Result<(), Violation> {
        for (operation, outcome) in &self.completed {
            let mut fits = (0..self.commands.len()).filter(|at| is_response(outcome, &self.commands[*at].1));
            let Some(first) = fits.next() else {
                let explanation = format!("{write} returned {outcome}, but the log has no such command");
                return Err(Violation::new(DURABILITY, explanation, [*operation]));
            };
            let is_certain = fits.next().is_none() && self.completed.len() == 1;
            let (index, _) = self.commands.swap_remove(first);
            written.extend(is_certain.then_some((*operation, index)));
        }
        let Some((index, _)) = self.commands.get(self.unknown as usize) else { return Ok(()) };
        let operations = self.completed.iter().map(|(operation, _)| *operation).chain(self.not_applied.iter().copied());
        let (property, what) = match (self.completed.len() as u64 + self.unknown, self.not_applied.len()) {
            (0, 0) => (NO_PHANTOM, "no client requested it"),
            (_, 0) => (EXACTLY_ONCE, "it took effect more often than clients requested it"),
            _ => (NOT_APPLIED_INVISIBLE, "it was reported to its client as not applied"),
        };
        Err(Violation::new(property, format!("{write} was applied at index {index}: {what}"), operations))
    }
}
