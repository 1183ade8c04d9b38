//! The monitor: observes the nodes of a run, and feeds the oracles as events happen.

mod cluster_log;
mod durable_log;
mod observed;
mod peer_knowledge;
mod replica_diff;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use quorate::inside::raft::types::Types;
use quorate_check::history::Violation;
use quorate_check::raft::{
    AppliedStays, At, CommittedImmutable, CommittedOnQuorum, DurableVote, Effect, ElectionSafety, LeaderCompleteness,
    LogEntry, LogMatching, MatchStays, Monotonic, Progress, SingleVote, StateMachineEquality,
};
use quorate_core::log::recovery::Tail;
use quorate_core::{LogId, StateRef};

pub use observed::ObservedMachine;
pub(crate) use observed::{CopiedMachine, VersionedMachine, WorkMax};
pub(crate) use peer_knowledge::{LogReach, ProcessId};
pub(crate) use replica_diff::REPLICAS_DIFFER;

use crate::hosted::Reporter;
use crate::identities::{ConfigUpdate, Identities};
use crate::platform::{Drive, FileClass, global_now};
use crate::property::{NO_INTRUDERS, ONE_IDENTITY, STEADY, WIPED_STAYS_OUT};
use crate::subject::{self, ClusterLog, Committed, Formatters, RunLog};
use crate::text::or_none;
use crate::trace::{Event, Trace, fold_bytes};
use durable_log::DurableLog;
use peer_knowledge::PeerKnowledge;
use replica_diff::{DiffScope, KeyValues, ReplicaDiff};

/// The number of indexes in a recorded progress: committed, applied, last in the log, snapshot, purged.
pub(crate) const PROGRESS_INDEXES: usize = 5;

#[derive(Default)]
struct Oracles {
    election: ElectionSafety,
    matching: LogMatching,
    matched: MatchStays,
    completeness: LeaderCompleteness,
    immutable: CommittedImmutable,
    on_quorum: CommittedOnQuorum,
    monotonic: Monotonic,
    vote: SingleVote,
    votes: DurableVote,
    equality: StateMachineEquality,
    /// The same oracle for each applied command; it compares other hashes.
    equality_applying: StateMachineEquality,
    differences: ReplicaDiff,
    stays: AppliedStays,
    /// The commands that some replica applied, by index, as the first replica reported them.
    commands: BTreeMap<u64, Committed>,
    /// The applied ticks, likewise.
    ticks: BTreeMap<u64, (LogId, Duration)>,
    versions: BTreeMap<u64, u32>,
    /// When the first replica applied each command and tick. It may respond long before it confirms the entry.
    applied_ns: BTreeMap<LogId, u64>,
    cluster: ClusterLog,
    /// The first violation, and when it was reported.
    violation: Option<(Violation, u64)>,
    stats: MonitorStats,
    nodes: BTreeMap<u32, Replica>,
    peer_knowledge: PeerKnowledge,
    /// After a leader's crash: no follower's election timeout expires before this time.
    leaderless_until: u64,
    /// Whether a new leader is a violation.
    is_steady: bool,
}

/// What a run reached, as far as the monitor saw: each number is a lower bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MonitorStats {
    /// The highest term, which counts the elections that were started.
    pub terms: u64,
    /// The terms that had a leader.
    pub leaders: BTreeSet<u64>,
    /// How often a node had a newer snapshot than before.
    pub snapshots: u64,
    /// How often a node's state skipped commands that others applied: it was installed from a snapshot.
    pub installed: u64,
    /// How often the start of a node's log was purged.
    pub purges: u64,
    /// How often a log ended in an invalid batch when its node booted.
    pub torn_tails: u64,
    /// How often a node's log got shorter: a crash or a new leader removed entries.
    pub truncations: u64,
    /// Other events, by name.
    pub others: BTreeMap<&'static str, u64>,
}

impl MonitorStats {
    /// All counts, by their names in a run's statistics.
    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = BTreeMap::from([
            ("terms", self.terms),
            ("leaders", self.leaders.len() as u64),
            ("snapshots", self.snapshots),
            ("snapshots installed", self.installed),
            ("purges", self.purges),
            ("torn tails at boot", self.torn_tails),
            ("log truncations", self.truncations),
        ]);
        counts.extend(&self.others);
        counts
    }
}

/// The last known state of a replica, over all its processes.
#[derive(Default)]
struct Replica {
    command: u64,
    version: u32,
    snapshot: u64,
    purged: u64,
    last_log: u64,
    unconfirmed: Vec<AppliedEntry>,
}

/// A command or tick that a state machine applied, with its response and its changes.
#[derive(Debug)]
pub struct AppliedEntry {
    /// The position in the log.
    pub at: LogId,
    /// The version of the state machine that applied it.
    pub version: u32,
    /// The cluster's time.
    pub time: Duration,
    /// The bytes of the command; none for a tick.
    pub command: Option<Bytes>,
    /// The response of the state machine.
    pub response: Bytes,
    /// A hash of the changes, the version and the time.
    pub changes_hash: u64,
    /// A hash of the state after the command, if one was taken.
    pub state_hash: Option<u64>,
    /// In a recorded run: the key-value pairs behind these hashes.
    pairs: Vec<(DiffScope, KeyValues)>,
}

impl Oracles {
    /// A node has applied a command. `term` is the node's term, if it is known.
    fn applied(
        &mut self,
        (node, at): (u32, At),
        term: Option<u64>,
        under_load: bool,
        applied: AppliedEntry,
    ) -> Result<(), Violation> {
        let AppliedEntry { at: id, version, time, command, response, changes_hash, state_hash, pairs } = applied;
        let index = id.index;
        let replica = self.nodes.entry(node).or_default();
        if version > std::mem::replace(&mut replica.version, version) {
            *self.stats.others.entry("machine version upgrades").or_default() += 1;
        }
        if index > replica.command {
            let skipped = replica.command + 1..index;
            if self.commands.range(skipped).next().is_some() {
                self.stats.installed += 1;
                *self.stats.others.entry("snapshots installed under load").or_default() += u64::from(under_load);
            }
            replica.command = index;
        }
        let response_hash = hash(&[&response]);
        let command_hash = command.as_ref().map_or(0, |command| hash(&[command]));
        self.immutable.observe(at, LogEntry { index, term: id.term, payload_hash: command_hash })?;
        for (scope, pairs) in pairs {
            self.differences.observe(scope, index, node, pairs);
        }
        self.equality.observe_effect(at, index, Effect { response_hash, changes_hash })?;
        if let Some(hash) = state_hash {
            self.equality_applying.observe(at, index, hash)?;
        }
        if let Some(term) = term {
            self.completeness.observe_committed(at, term, (index, id.term));
        }
        self.on_quorum.observe_committed(at, index, id.term);
        self.stays.observe_applied(at, index);
        self.versions.entry(index).or_insert(version);
        match command {
            Some(command) => _ = self.commands.entry(index).or_insert(Committed { at: id, time, command, response }),
            None => _ = self.ticks.entry(index).or_insert((id, time)),
        }
        Ok(())
    }
}

/// Shared by everything that observes a run. Keeps only the first violation.
#[derive(Clone)]
pub struct RunMonitor {
    oracles: Arc<Mutex<Oracles>>,
    in_flight: InFlightOps,
    identities: Identities,
    trace: Trace,
    formatters: Formatters,
}

/// The number of client operations in flight.
pub type InFlightOps = Arc<AtomicU64>;

/// One hash over several slices.
pub(crate) fn hash(parts: &[&[u8]]) -> u64 {
    parts.iter().fold(0, |hash, part| fold_bytes(hash, part))
}

impl RunMonitor {
    /// A monitor for the machines of `identities`. It also reports to `trace`, using `formatters`.
    pub fn new(identities: Identities, trace: Trace, formatters: Formatters) -> Self {
        Self { oracles: Arc::default(), in_flight: InFlightOps::default(), identities, trace, formatters }
    }

    fn lock(&self) -> MutexGuard<'_, Oracles> {
        self.oracles.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Oracles distinguish nodes by generation: a node that lost its data is another node.
    fn at(&self, node: u32) -> At {
        At { node: self.identities.generation(node), time_ns: global_now() }
    }

    fn check(&self, observe: impl FnOnce(&mut Oracles) -> Result<(), Violation>) {
        let mut oracles = self.lock();
        let Err(violation) = observe(&mut oracles) else { return };
        if let Some(subject) = &oracles.differences.take_report() {
            let at = global_now();
            self.trace.detail(Event { at, node: 0, kind: REPLICAS_DIFFER, subject, numbers: [0, 0], payload: &[] });
        }
        if oracles.violation.is_none() {
            let at = global_now();
            self.trace.event(Event {
                at,
                node: 0,
                kind: "violation found",
                subject: violation.property,
                numbers: [0, 0],
                payload: violation.explanation.as_bytes(),
            });
            oracles.violation = Some((violation, at));
        }
    }

    /// A counter that clients increment when an operation starts, and decrement when it ends.
    pub fn in_flight(&self) -> InFlightOps {
        self.in_flight.clone()
    }

    /// Counts a coverage target.
    pub fn reached(&self, what: &'static str) {
        *self.lock().stats.others.entry(what).or_default() += 1;
    }

    /// Records that the leader is about to crash. A follower that only waits campaigns no earlier than this timeout.
    pub fn record_leader_crash(&self, election_timeout_ns: u64) {
        self.lock().leaderless_until = global_now() + election_timeout_ns;
    }

    /// From now on no other node may become the leader.
    pub fn require_stable_leader(&self) {
        self.lock().is_steady = true;
    }

    /// The first violation, and when it was reported, in nanoseconds.
    pub fn violation(&self) -> Option<(Violation, u64)> {
        self.lock().violation.clone()
    }

    /// Reports a violation that was found elsewhere.
    pub fn report(&self, violation: Violation) {
        self.check(|_| Err(violation));
    }

    pub(crate) fn reporter(&self) -> Reporter {
        let monitor = self.clone();
        let counter = self.clone();
        Reporter::new(move |violation| monitor.report(violation), move |what| counter.reached(what))
    }

    /// What was applied so far.
    pub fn run_log(&self) -> RunLog {
        let oracles = self.lock();
        let commands = oracles.commands.values();
        let ticks = oracles.ticks.values();
        let applied = subject::Applied { commands: commands.cloned().collect(), ticks: ticks.copied().collect() };
        let ids = applied.commands.iter().map(|command| command.at).chain(applied.ticks.iter().map(|(at, _)| *at));
        let versions = oracles.versions.clone();
        let applied_ns = ids.map(|at| (at.index, oracles.applied_ns[&at])).collect();
        RunLog { applied, versions, applied_ns, cluster: oracles.cluster.clone() }
    }

    /// The index of the last tick that was applied.
    pub(crate) fn last_tick(&self) -> Option<u64> {
        self.lock().ticks.keys().next_back().copied()
    }

    /// What the run reached.
    pub fn stats(&self) -> MonitorStats {
        self.lock().stats.clone()
    }

    /// Records a command that a node's state machine executed. It counts once the node reports it as applied: the store
    /// discards the response if the state could not be read meanwhile.
    pub fn applied(&self, node: u32, applied: AppliedEntry) {
        if self.trace.is_recording() {
            let AppliedEntry { at, time, command, response, .. } = &applied;
            let subject = match command {
                Some(command) => {
                    format!("{} → {}", (self.formatters.command)(command), (self.formatters.response)(response))
                }
                None => format!("a tick at {time:?}"),
            };
            let subject = subject.as_str();
            let numbers = [at.term, at.index];
            self.trace.detail(Event { at: global_now(), node, kind: "raft apply", subject, numbers, payload: &[] });
        }
        self.record_apply_time(applied.at);
        let mut oracles = self.lock();
        let unconfirmed = &mut oracles.nodes.entry(node).or_default().unconfirmed;
        // A start that rebuilds the store replays the log.
        let earlier = unconfirmed.partition_point(|it| it.at.index < applied.at.index);
        unconfirmed.truncate(earlier);
        unconfirmed.push(applied);
    }

    fn record_apply_time(&self, entry: LogId) {
        self.lock().applied_ns.entry(entry).or_insert_with(global_now);
    }

    /// Forgets a node's unconfirmed entries, which the node has discarded.
    pub fn discard(&self, node: u32) {
        self.lock().nodes.entry(node).or_default().unconfirmed.clear();
    }

    /// Records that a node reports, in this term, that it has applied everything up to an index.
    pub fn confirmed(&self, node: u32, term: u64, up_to: u64) {
        let at = self.at(node);
        let under_load = self.in_flight.load(Ordering::Relaxed) > 0;
        self.check(|o| {
            let unconfirmed = &mut o.nodes.entry(node).or_default().unconfirmed;
            // The entries are ordered by index.
            let count = unconfirmed.partition_point(|applied| applied.at.index <= up_to);
            let confirmed: Vec<AppliedEntry> = unconfirmed.drain(..count).collect();
            confirmed.into_iter().try_for_each(|applied| o.applied((node, at), Some(term), under_load, applied))
        });
    }

    /// Records that a process ended with its store at this index. Apply outlives consensus and its metrics, and the
    /// next process does not replay what the store has committed. So this may be the only report of those entries.
    pub(crate) fn ended_at(&self, node: u32, up_to: u64) {
        let at = self.at(node);
        self.check(|o| {
            let unconfirmed = std::mem::take(&mut o.nodes.entry(node).or_default().unconfirmed);
            unconfirmed.into_iter().take_while(|applied| applied.at.index <= up_to).try_for_each(|applied| {
                *o.stats.others.entry("entries applied after a process's last metrics").or_default() += 1;
                o.applied((node, at), None, false, applied)
            })
        });
    }

    /// Records the metrics of a node with an untrusted disk. They are not checked, but its clients can see them.
    pub(crate) fn untrusted_progress(&self, metrics: &openraft::RaftMetrics<Types>) {
        cluster_log::record(&mut self.lock().cluster, metrics);
    }

    /// Checks a node's changed metrics.
    pub fn progress(&self, node: u32, incarnation: u64, metrics: &openraft::RaftMetrics<Types>) {
        let index = |id: &Option<quorate::inside::raft::types::raft::LogId>| id.as_ref().map(|id| id.index);
        let progress = Progress {
            term: metrics.current_term,
            commit: index(&metrics.local_committed),
            applied: index(&metrics.last_applied),
        };
        // The last vote that storage has reported as flushed: other nodes may have learned of it.
        let vote = quorate::inside::raft::types::vote_from(&metrics.vote);
        let snapshot = index(&metrics.snapshot);
        let purged = index(&metrics.purged);
        let last_log = metrics.last_log_index.unwrap_or(0);
        self.detail_progress(
            node,
            metrics,
            [progress.commit, progress.applied, metrics.last_log_index, snapshot, purged],
        );
        self.check_members(node, metrics);
        self.confirmed(node, progress.term, progress.applied.unwrap_or(0));
        let at = self.at(node);
        self.check(|o| {
            cluster_log::record(&mut o.cluster, metrics);
            let stats = &mut o.stats;
            let replica = o.nodes.entry(node).or_default();
            stats.terms = stats.terms.max(metrics.current_term);
            stats.snapshots += u64::from(snapshot.is_some_and(|index| index > replica.snapshot));
            stats.purges += u64::from(purged.is_some_and(|index| index > replica.purged));
            stats.truncations += u64::from(last_log < replica.last_log);
            replica.snapshot = replica.snapshot.max(snapshot.unwrap_or(0));
            replica.purged = replica.purged.max(purged.unwrap_or(0));
            replica.last_log = last_log;
            if vote.term > 0 {
                o.votes.observe_sent(at, vote.term);
                if !vote.committed {
                    o.vote.observe(at, vote.term, vote.node.0)?;
                }
                o.peer_knowledge.record_vote((node, incarnation), vote.node.0, vote.term);
            }
            if metrics.state == ServerState::Leader {
                let is_new = stats.leaders.insert(metrics.current_term);
                if is_new && at.time_ns < std::mem::take(&mut o.leaderless_until) {
                    *stats.others.entry("leader failures detected immediately").or_default() += 1;
                }
                if is_new && o.is_steady {
                    let what =
                        format!("n{node} leads in term {}: the leader before it was deposed", metrics.current_term);
                    return Err(Violation::new(STEADY, what, []));
                }
                o.election.observe(at, metrics.current_term, metrics.id.0)?;
                let matched = metrics.replication.iter().flatten();
                for (id, last) in matched.filter_map(|(id, last)| Some((id, last.as_ref()?))) {
                    o.matched.observe_matched(at, metrics.current_term, id.0, last.index);
                    o.peer_knowledge.record_ack((node, incarnation), id.0, metrics.current_term, last.index);
                }
            }
            // If a store was rebuilt from a snapshot of a newer term than the node knows, the snapshot's term counts.
            let of_snapshot = metrics.snapshot.as_ref().map_or(0, |id| id.committed_leader_id().term);
            let term = metrics.current_term.max(of_snapshot);
            o.matched.observe_log(at, metrics.id.0, term, metrics.last_log_index)?;
            o.monotonic.observe(at, incarnation, progress)
        });
    }

    /// Checks what a node's metrics say about its own id and about the voters.
    fn check_members(&self, node: u32, metrics: &openraft::RaftMetrics<Types>) {
        let is_new = self.identities.generation(node) != u64::from(node);
        if is_new
            && (metrics.current_term > 0 || metrics.last_log_index.is_some())
            && !self.identities.was_member(metrics.id.0)
        {
            let term = metrics.current_term;
            let last = or_none(metrics.last_log_index);
            let what = format!("n{node} is in term {term}, its last index is {last}, and no membership names it");
            self.report(Violation::new(WIPED_STAYS_OUT, what, vec![]));
        }
        let ConfigUpdate { config, committed } = self.identities.observe(node, metrics);
        if config.is_none() && committed.is_none() {
            return;
        }
        self.check_foreign_members();
        self.check(|o| {
            let others = &mut o.stats.others;
            if let Some((index, voters)) = config {
                *others.entry("configurations").or_default() += 1;
                *others.entry("joint configurations").or_default() += u64::from(voters.len() > 1);
                o.on_quorum.observe_voters(index, voters);
            }
            if let Some(index) = committed {
                o.on_quorum.observe_committed_voters(index);
            }
            Ok(())
        });
    }

    /// The processes to which the node with this id has reported a state newer than `position`.
    pub(crate) fn peers_ahead_of(&self, id: u64, position: LogReach) -> Vec<ProcessId> {
        self.lock().peer_knowledge.peers_ahead_of(id, position)
    }

    /// Starts a machine's next generation, without data.
    pub fn next_generation(&self, node: u32) {
        self.identities.next_generation(node);
        self.lock().nodes.remove(&node);
    }

    /// Records that the node with this id must not become a member.
    pub(crate) fn mark_foreign(&self, id: u64) {
        self.identities.mark_foreign(id);
        self.check_foreign_members();
    }

    fn check_foreign_members(&self) {
        if let Some(id) = self.identities.foreign_member() {
            let what = format!(
                "node {id:016x} is a member: it is not on the initial list, no operator added it, and it had \
                 no valid token to join"
            );
            self.report(Violation::new(NO_INTRUDERS, what, vec![]));
        }
    }

    /// Records a node's id.
    pub fn record_id(&self, node: u32, id: u64) {
        if let Err(what) = self.identities.record_id(node, id) {
            self.report(Violation::new(ONE_IDENTITY, what, vec![]));
        }
    }

    /// Adds the node's role, term, id, leader and log indexes to a recording.
    fn detail_progress(
        &self,
        node: u32,
        metrics: &openraft::RaftMetrics<Types>,
        indexes: [Option<u64>; PROGRESS_INDEXES],
    ) {
        if !self.trace.is_recording() {
            return;
        }
        let subject = match metrics.state {
            ServerState::Leader => "leader",
            ServerState::Candidate => "candidate",
            ServerState::Follower => "follower",
            ServerState::Learner => "learner",
            ServerState::Shutdown => "shutdown",
        };
        let leader = metrics.current_leader.map_or(0, |id| id.0);
        let numbers = indexes.iter().map(|index| index.unwrap_or(u64::MAX)).chain([leader]);
        let payload: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
        let at = global_now();
        self.trace.detail(Event {
            at,
            node,
            kind: "raft progress",
            subject,
            numbers: [metrics.current_term, metrics.id.0],
            payload: &payload,
        });
    }

    /// Checks a node's whole log, as its reader returns it.
    pub fn log(&self, node: u32, entries: &[LogEntry]) {
        self.check(|o| o.matching.observe(self.at(node), entries));
    }

    /// Checks the log of the leader of `term`: the index up to which it is purged, and its entries.
    pub fn leader(&self, node: u32, term: u64, purged: Option<u64>, entries: &[LogEntry]) {
        let log = entries.iter().map(|entry| (entry.index, entry.term));
        self.check(|o| {
            o.matching.observe(self.at(node), entries)?;
            o.completeness.observe_leader(self.at(node), term, purged, log)
        });
    }

    /// Checks a node's state and its hash at its last applied entry.
    pub fn state(&self, node: u32, applied: u64, state: &dyn StateRef, state_hash: u64) {
        if self.trace.is_recording() {
            let mut pairs = KeyValues::new();
            observed::state_hash(state, Some(&mut pairs));
            self.lock().differences.observe(DiffScope::State, applied, node, pairs);
        }
        self.check(|o| o.equality.observe(self.at(node), applied, state_hash));
    }

    /// The last entry that any node has applied.
    pub(crate) fn furthest_applied(&self) -> Option<u64> {
        self.lock().stays.furthest()
    }

    /// Checks a node's applied index at the end of the run.
    pub fn check_quiescent(&self, node: u32, applied: Option<u64>) {
        self.check(|o| o.stays.observe_rest(self.at(node), applied));
    }

    /// Checks the disk of a node that is about to boot. Returns whether its log has a torn tail to truncate.
    pub fn record_boot(&self, node: u32, drive: &Drive) -> bool {
        let torn = self.check_durable(node, drive);
        self.lock().stats.torn_tails += torn;
        // The node will apply those entries again.
        self.discard(node);
        let segments = drive.files().into_iter().rev().filter(|path| FileClass::of(path) == FileClass::Segment);
        let newest = segments.filter_map(|path| durable_log::scan(&path, drive.content(&path)?));
        newest.take(2).find(|(_, facts)| facts.base.is_some()).is_some_and(|(_, facts)| facts.tail == Tail::Torn)
    }

    /// Records that a node has started in this term, as its log says, or in a newer one.
    pub fn record_start(&self, node: u32, term: Option<u64>) {
        self.check(|o| o.votes.observe_start(self.at(node), term));
    }

    /// Checks a node's medium, which must have all votes that peers may have learned of, and all entries that the node
    /// may have acknowledged. Data that is only in the page cache was never reported, and a power loss may drop it
    /// before the next process syncs it. Returns how many segments end in an invalid batch.
    pub fn check_durable(&self, node: u32, drive: &Drive) -> u64 {
        let medium = DurableLog::read(drive);
        let at = self.at(node);
        for vote in &medium.votes {
            self.check(|o| {
                if vote.committed {
                    // The leader may differ from the node that this one voted for.
                    o.election.observe(at, vote.term, vote.node.0)
                } else {
                    o.vote.observe(at, vote.term, vote.node.0)
                }
            });
        }
        let term = medium.votes.iter().map(|vote| vote.term).max();
        self.check(|o| o.votes.observe_disk(at, term));
        if let Some(id) = medium.identity {
            self.record_id(node, id);
            self.check(|o| o.on_quorum.observe_medium(id, medium.purged, &medium.entries));
        }
        medium.torn
    }
}
