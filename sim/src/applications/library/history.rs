//! The calls of a run, and the rules that compare them with its log and its elections.

use std::collections::BTreeMap;
use std::fmt;

use quorate::{LogId, NodeId};
use quorate_check::history::Violation;
use quorate_sim::subject::RunLog;

use super::journal;

const APPLIED_ONCE: &str = "Node::write applies its command at most once";
const WRITE_IS_TRUE: &str = "the outcome of Node::write agrees with the log";
const READ_IS_CONSISTENT: &str = "a view or a backup is the state after one entry";
const READ_IS_FRESH: &str = "a view or a backup is as recent as its consistency requires";
const LEADER_WAS_ELECTED: &str = "a leader that a node names was elected";

/// The start of a call.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) method: &'static str,
    /// The name of the node.
    pub(super) node: String,
    pub(super) sent_ns: u64,
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {} at {} ms", self.method, self.node, self.sent_ns / 1_000_000)
    }
}

/// A write with a definite outcome.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) call: Call,
    pub(super) number: u64,
    pub(super) outcome: WriteOutcome,
}

#[derive(Debug)]
pub(super) enum WriteOutcome {
    /// The length of the journal in the response, and the entry if the method returns it.
    Applied {
        length: u64,
        at: Option<LogId>,
    },
    NotApplied,
}

/// A read or a backup that has succeeded.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) call: Call,
    pub(super) freshness: Freshness,
    pub(super) numbers: Vec<u64>,
    /// The index of the last entry in the state, if the method returns it.
    pub(super) index: Option<u64>,
}

/// What a read must contain.
#[derive(Clone, Copy, Debug)]
pub(super) enum Freshness {
    /// Every entry that any node had applied when the call began.
    Linearizable,
    /// The entries up to this index, which its own node had applied.
    Local(u64),
}

/// A node that a call has named as the leader.
#[derive(Debug)]
pub(super) struct NamedLeader {
    pub(super) call: Call,
    pub(super) leader: NodeId,
    pub(super) term: NamedTerm,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum NamedTerm {
    Exactly(u64),
    AtLeast(u64),
}

#[derive(Debug, Default)]
pub(super) struct History {
    last_number: u64,
    pub(super) writes: Vec<Write>,
    pub(super) reads: Vec<Read>,
    pub(super) leaders: Vec<NamedLeader>,
}

/// A command of the journal in the log.
struct Entry {
    at: LogId,
    number: u64,
    applied_ns: u64,
}

impl History {
    /// A number that no other write has.
    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn check(&self, log: &RunLog) -> Result<(), Violation> {
        let entries = entries_of(log);
        let mut places = BTreeMap::new();
        for (place, entry) in entries.iter().enumerate() {
            if let Some(earlier) = places.insert(entry.number, place) {
                let first = entries[earlier].at;
                let text = format!("the entries {first} and {} both append {}", entry.at, entry.number);
                return Err(Violation::new(APPLIED_ONCE, text, []));
            }
        }
        for write in &self.writes {
            write.check(places.get(&write.number).map(|place| (*place as u64 + 1, entries[*place].at)))?;
        }
        for read in &self.reads {
            read.check(&entries)?;
        }
        self.leaders.iter().try_for_each(|named| named.check(&log.cluster.leaders))
    }
}

fn entries_of(log: &RunLog) -> Vec<Entry> {
    let entries = log.applied.commands.iter().filter_map(|committed| {
        let number = journal::number_of(&committed.command)?;
        Some(Entry { at: committed.at, number, applied_ns: log.applied_ns[&committed.at.index] })
    });
    entries.collect()
}

impl Write {
    /// `logged` is the length of the journal after this write, and its entry, if the log has it.
    fn check(&self, logged: Option<(u64, LogId)>) -> Result<(), Violation> {
        let problem = match (&self.outcome, logged) {
            (WriteOutcome::NotApplied, Some((_, entry))) => format!("was not applied, but is the entry {entry}"),
            (WriteOutcome::Applied { .. }, None) => "succeeded, but is not in the log".to_owned(),
            (WriteOutcome::Applied { length, .. }, Some((expected, _))) if *length != expected => {
                format!("responded with the length {length} instead of {expected}")
            }
            (WriteOutcome::Applied { at: Some(at), .. }, Some((_, entry))) if *at != entry => {
                format!("named the entry {at} instead of {entry}")
            }
            _ => return Ok(()),
        };
        Err(Violation::new(WRITE_IS_TRUE, format!("{}, which appends {}, {problem}", self.call, self.number), []))
    }
}

impl Read {
    fn check(&self, entries: &[Entry]) -> Result<(), Violation> {
        let call = &self.call;
        for (place, number) in self.numbers.iter().enumerate() {
            if entries.get(place).is_none_or(|entry| entry.number != *number) {
                let text = format!("{call} has {number} at position {} of the journal, unlike the log", place + 1);
                return Err(Violation::new(READ_IS_CONSISTENT, text, []));
            }
        }
        let length = self.numbers.len();
        if let Some(index) = self.index {
            let expected = entries.partition_point(|entry| entry.at.index <= index);
            if length != expected {
                let text = format!("{call} has {length} numbers, but the journal had {expected} at its index {index}");
                return Err(Violation::new(READ_IS_CONSISTENT, text, []));
            }
        }
        let is_required = |entry: &&Entry| match self.freshness {
            Freshness::Linearizable => entry.applied_ns < call.sent_ns,
            Freshness::Local(index) => entry.at.index <= index,
        };
        if let Some(Entry { at, number, .. }) = entries.get(length).filter(is_required) {
            let text = format!("{call} lacks the number {number} of the entry {at}, which was applied before the call");
            return Err(Violation::new(READ_IS_FRESH, text, []));
        }
        Ok(())
    }
}

impl NamedLeader {
    /// `elected` has the leader of each term. It lacks one whose process ended before the simulator saw it lead.
    fn check(&self, elected: &BTreeMap<u64, (u64, u64)>) -> Result<(), Violation> {
        let Self { call, leader, .. } = self;
        let text = match self.term {
            NamedTerm::Exactly(term) => match elected.get(&term) {
                Some((id, _)) if *id != leader.0 => {
                    format!("{call} names {leader} as the leader of term {term}, but {} was elected", NodeId(*id))
                }
                _ => return Ok(()),
            },
            NamedTerm::AtLeast(term) if elected.range(term..).any(|(_, (id, _))| *id == leader.0) => return Ok(()),
            NamedTerm::AtLeast(term) => format!("{call} returns {leader}, which led in no term from {term} on"),
        };
        Err(Violation::new(LEADER_WAS_ELECTED, text, []))
    }
}
