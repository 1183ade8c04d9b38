//! Commitment (Raft §5.3, §5.4.2): an entry is committed once a majority has stored it, and stored means durable
//! (figure 2, "persistent state on all servers, updated on stable storage before responding to RPCs"). A joint
//! configuration requires a majority of each half (§6).

use std::collections::{BTreeMap, BTreeSet};

use super::{At, violation};
use crate::history::Violation;

/// Every entry that a node knows to be committed is durable on a majority.
pub const COMMITTED_ON_QUORUM: &str = "committed entries are durable on a majority";

/// Once an entry is committed, it is and stays on the disks of a majority of the voters.
///
/// A disk may be observed some time after the entry was reported as committed. A durable, committed entry leaves a log
/// only by a purge, which the log records. So if a log lacks the entry, it never had the entry, and the nodes can be
/// observed one by one. Do not pass disks that were corrupted or replaced: they prove nothing.
///
/// The check does not know under which configuration an entry was committed. The candidates are those that some node
/// had in its log when the entry was reported as committed, and that are not older than the newest committed
/// configuration before the entry. A majority of at least one candidate must have the entry.
#[derive(Clone, Debug, Default)]
pub struct CommittedOnQuorum {
    /// In order of observation: the index of each configuration's entry, and its sets of voters.
    configs: Vec<(u64, Vec<BTreeSet<u64>>)>,
    /// The indexes of the committed configurations.
    committed_configs: BTreeSet<u64>,
    /// By index: the first report that the entry is committed.
    committed: BTreeMap<u64, CommittedEntry>,
    /// By index: the voters whose disks lacked the entry.
    lacking: BTreeMap<u64, BTreeSet<u64>>,
}

#[derive(Clone, Debug)]
struct CommittedEntry {
    term: u64,
    reporter: At,
    /// How many configurations had been observed by then.
    configs: usize,
}

impl CommittedOnQuorum {
    /// In some node's log, the entry `index` is a configuration with these sets of voters.
    pub fn observe_voters(&mut self, index: u64, voters: Vec<BTreeSet<u64>>) {
        self.configs.push((index, voters));
    }

    /// The configuration at `index` is committed.
    pub fn observe_committed_voters(&mut self, index: u64) {
        self.committed_configs.insert(index);
    }

    /// `at.node` reports the entry `index` of `term` as committed.
    pub fn observe_committed(&mut self, at: At, index: u64, term: u64) {
        let configs = self.configs.len();
        self.committed.entry(index).or_insert(CommittedEntry { term, reporter: at, configs });
    }

    /// The disk of `voter` has this log (index → term). The entries up to `purged` have been purged.
    ///
    /// # Errors
    /// An entry that was reported as committed is on too few disks.
    pub fn observe_medium(
        &mut self,
        voter: u64,
        purged: Option<u64>,
        log: &BTreeMap<u64, u64>,
    ) -> Result<(), Violation> {
        let first = purged.map_or(0, |purged| purged.saturating_add(1));
        for (&index, CommittedEntry { term, reporter, configs }) in self.committed.range(first..) {
            if log.get(&index) == Some(term) {
                continue;
            }
            let lacking = self.lacking.entry(index).or_default();
            if !lacking.insert(voter) {
                continue;
            }
            let since = self.committed_configs.range(..=index).next_back().copied().unwrap_or(0);
            let mut candidates = self.configs[..*configs].iter().filter(|(at, _)| *at >= since).peekable();
            let has = |half: &BTreeSet<u64>| half.difference(lacking).count() > half.len() / 2;
            if candidates.peek().is_none() || candidates.any(|(_, voters)| voters.iter().all(has)) {
                continue;
            }
            let names: Vec<String> = lacking.iter().map(|node| format!("{node:016x}")).collect();
            let explanation = format!(
                "entry {term}.{index} was reported as committed by {reporter}, but was not on the disks of {}: \
                 the others are not a quorum of any configuration that was in force",
                names.join(", ")
            );
            return violation(COMMITTED_ON_QUORUM, explanation);
        }
        Ok(())
    }
}
