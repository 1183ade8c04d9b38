//! What a run does, as data: drawn from a seed or read from a file, printed, then run.
//!
//! Every concern draws from its own random stream, so a change to one leaves the others as they were. Weights are
//! drawn too (swarm testing, Groce et al., ISSTA 2012): a class of faults may be absent from a run altogether. This
//! lets the others reach states that a mixture of everything never would.

mod bandwidth;
mod check;
mod choice;
mod clock;
mod connection;
mod core;
mod disk;
mod disk_speed;
mod dns;
mod draw;
mod first_node;
mod incident;
mod maintenance;
mod member;
mod mistake;
mod slow_command;
mod text;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use clock::Clock;
pub use core::{Core, PermanentFault};
pub use disk::{DiskFault, Place, Rot};
pub use maintenance::Maintenance;
pub use member::MemberFault;
pub use mistake::{FOUND_WITHIN_MS, Mistake};
pub use text::PlanError;

/// A whole run. [`Plan::to_text`] and [`Plan::parse`] define its form in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The seed it was drawn from. Everything that is random during the run comes from it, too.
    pub seed: u64,
    /// How many nodes bootstrap the cluster.
    pub nodes: u32,
    /// How many more machines there are. They take part only if an operator has them join.
    #[serde(default, skip_serializing_if = "is_none")]
    pub spares: u32,
    /// When the faults end and everything heals, in milliseconds.
    pub heal_ms: u64,
    /// Node 1 applies some commands twice: a planted bug, to check that the simulator finds it. Never drawn.
    #[serde(default, skip_serializing_if = "is_false")]
    pub canary: bool,
    /// How the nodes are set up.
    #[serde(default)]
    pub setup: Setup,
    /// What clients do.
    #[serde(default)]
    pub workload: Workload,
    /// What goes wrong, in the order of time.
    #[serde(default)]
    pub faults: Vec<Fault>,
    /// The nodes that must serve alone before everything heals.
    #[serde(default, skip_serializing_if = "Core::is_empty")]
    pub core: Core,
}

fn is_false(flag: &bool) -> bool {
    !flag
}

fn is_none(count: &u32) -> bool {
    *count == 0
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Settings of the nodes that the simulator varies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Setup {
    /// A snapshot is taken after this many entries.
    pub snapshot_every_entries: u64,
    /// This many entries stay in the log below the snapshot.
    pub keep_entries: u64,
    /// Segment length, in KiB.
    pub segment_kib: u64,
    /// A log that is longer is cut, in KiB. 0: at 512 MiB, which no run reaches.
    #[serde(skip_serializing_if = "is_zero")]
    pub log_kib_max: u64,
    /// How much of the log stays in memory, in bytes.
    pub cache_bytes: usize,
    /// The cache of redb, which holds the store, in bytes.
    pub store_cache_bytes: usize,
    /// A message takes at least this long to cross a link in one direction, in microseconds.
    pub latency_us: u64,
    /// Milliseconds between heartbeats; election timeouts are five to ten times that.
    pub heartbeat_ms: u64,
    /// A sync takes at most about this, in microseconds.
    pub sync_us_max: u64,
    /// The time for each KiB of a write, and of what a sync has to write, in microseconds.
    pub us_per_kib: u64,
    /// How much each node's disk writes in a second while a sync waits for it, in KiB, from node 1. 0 is no limit, as for a node
    /// that is not listed. The first 16 KiB of each sync are free.
    pub disks_kib_per_s: Vec<u64>,
    /// How many of 1000 syncs stall, for up to 200 ms.
    pub sync_stall_per_mille: u32,
    /// How many of 1000 reads of a file return less than there is, or nothing.
    pub short_reads_per_mille: u32,
    /// The nodes' clocks, from node 1; the clock of a node that is not listed is exact.
    pub clocks: Vec<Clock>,
    /// The nodes whose disks copy on write, as btrfs and ZFS do: to overwrite data takes as much space as to write new data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copy_on_write: Vec<u32>,
    /// The nodes whose disks accept reservations and reserve nothing, as ZFS does.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reserves_nothing: Vec<u32>,
    /// The nodes whose names have a second address, before the right one. No machine answers there, or for even nodes one that refuses
    /// connections.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dead_addresses: Vec<u32>,
    /// A node that starts later runs a newer version of the state machine, until all do: see
    /// [`StateMachine::version`](quorate_core::StateMachine::version).
    #[serde(skip_serializing_if = "is_false")]
    pub upgrades: bool,
    /// The first node begins without a list of initial members, and the others join it.
    #[serde(skip_serializing_if = "is_false")]
    pub others_join: bool,
    /// Nodes keep everything in memory: a node loses it all when its process ends.
    pub memory: bool,
    /// When everything has healed, operators replace the nodes that are lost, and the new ones must serve.
    pub repairs: bool,
    /// When everything has healed, the leader is lost once more, and the others must serve.
    #[serde(skip_serializing_if = "is_false")]
    pub loses_leader: bool,
    /// The state machine waits again and again for so long, in milliseconds: then the cluster has to call it. 0: it does not.
    #[serde(skip_serializing_if = "is_zero")]
    pub waits_for_ms: u64,
}

/// What clients do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Workload {
    /// Sequential clients.
    pub clients: u32,
    /// Distinct keys.
    pub keys: u32,
    /// When all clients begin to work, in milliseconds. They rest between these bursts.
    pub bursts_ms: Vec<u64>,
    /// Operations of a client in a burst.
    pub burst_ops: u32,
    /// Longest pause between two operations of a burst, in milliseconds.
    pub pause_ms_max: u64,
    /// This many of 1000 operations are reads.
    pub read_per_mille: u32,
    /// This many of 1000 reads may be stale.
    pub stale_per_mille: u32,
    /// This many of 1000 writes are deletes.
    pub delete_per_mille: u32,
    /// Bytes that pad each value.
    pub padding_bytes: usize,
    /// In this many of 1000 operations the client crashes: it never learns the outcome, and another client continues.
    pub crash_per_mille: u32,
    /// This many of 1000 writes of unknown outcome are tried once more, as a new operation with a new value.
    pub retry_per_mille: u32,
    /// This many of 1000 writes depend on what the client last saw of the key.
    #[serde(skip_serializing_if = "is_none")]
    pub conditional_per_mille: u32,
    /// Keys have names that are easily confused or mangled, if the subject has keys.
    #[serde(skip_serializing_if = "is_false")]
    pub odd_names: bool,
    /// In this many of 1000 reads of a key the client has an old copy, and asks whether it still holds.
    #[serde(skip_serializing_if = "is_none")]
    pub revalidate_per_mille: u32,
    /// Lists are read in pages of at most this many items; 0: as many as the node gives.
    #[serde(skip_serializing_if = "is_none")]
    pub page_items: u32,
    /// For this many of 1000 lists the client takes a backup, if the subject has backups.
    #[serde(skip_serializing_if = "is_none")]
    pub backup_per_mille: u32,
    /// Now and then a client lets the store forget what is older than at most so many seconds, if the subject has a history; 0: never.
    #[serde(skip_serializing_if = "is_none")]
    pub history_s: u32,
    /// The interface that clients use, for a program that has several: that is another subject. It is never drawn, and empty for the first one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub api: String,
}

/// Something that goes wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// When it begins, in milliseconds.
    pub at_ms: u64,
    /// How long it lasts, in milliseconds.
    #[serde(default)]
    pub for_ms: u64,
    /// What it is.
    pub kind: FaultKind,
}

/// The node that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Victim {
    /// This node, from 1.
    Node(u32),
    /// The node that leads when the fault begins; node 1 if none does.
    Leader,
}

/// What goes wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultKind {
    /// These nodes and the others cannot reach each other.
    Partition(Vec<u32>),
    /// The leader cannot reach the others, nor can they reach it.
    IsolateLeader,
    /// Nothing gets from the first to the second; the other direction works.
    OneWay(u32, u32),
    /// `true`: nothing gets out of the leader, but it hears the others. `false`: the other way round.
    LeaderHalfDeaf(bool),
    /// Nothing gets between two nodes.
    Link(u32, u32),
    /// Bytes between two nodes are held back, and arrive when the fault ends.
    Stall(u32, u32),
    /// The same between a node and all others. Several of them that begin and end in different orders are FoundationDB's
    /// swizzled clogs (Will Wilson, "Testing Distributed Systems with Deterministic Simulation", Strange Loop 2014).
    Clog(u32),
    /// Every link has a latency of this many milliseconds.
    Latency(u64),
    /// Each connection to this node carries only this many KiB in a second.
    SlowLink(u32, u64),
    /// The connections between two nodes are reset, possibly in the middle of a frame.
    Reset(u32, u32),
    /// A firewall forgets the connections between two nodes: they never carry anything again, and neither end is notified. New
    /// ones work.
    HalfOpen(u32, u32),
    /// New connections between two nodes hang; existing ones work.
    ConnectHang(u32, u32),
    /// What the first node sends to the second on existing connections is held back. After half of the time the
    /// first node gets an error on them, and connects again. When the fault ends, the old bytes arrive.
    LateBytes(u32, u32),
    /// A look-up of a name takes this many milliseconds longer everywhere: the first name server is dead.
    SlowLookUps(u64),
    /// No name can be looked up anywhere.
    FailingLookUps,
    /// `kill -9`; the process starts again when the fault ends.
    Kill(Victim),
    /// The power fails; unsynced writes are lost in part. The process starts again when the fault ends.
    PowerLoss(Victim),
    /// The power fails at these nodes, a majority, at one instant.
    PowerLossMajority(Vec<u32>),
    /// The power fails everywhere.
    PowerLossAll,
    /// `kill -9` everywhere.
    KillAll,
    /// The process is suspended.
    Pause(Victim),
    /// The disk does nothing.
    DiskStall(Victim),
    /// On every node, the command that is applied next takes until the fault ends.
    SlowCommand,
    /// The clock jumps forward by this many milliseconds.
    ClockStep(Victim, u64),
    /// Until the fault ends, the clock is fast by this many parts in a million, or slow if the number is negative.
    ClockDrift(Victim, i64),
    /// Another fault of a disk.
    Disk(DiskFault),
    /// Something that an operator does.
    Member(MemberFault),
    /// Something that an operator does by mistake.
    Mistake(Mistake),
    /// Nothing goes wrong, but from now on everything that is random during the run is drawn again; the number tells such futures of one
    /// plan apart. Never drawn: [`crate::rewind`] uses it.
    OtherFuture(u64),
}

impl FaultKind {
    /// Its class, for statistics and weights.
    pub fn class(&self) -> &'static str {
        match self {
            Self::Partition(_) => "partition",
            Self::IsolateLeader => "isolate leader",
            Self::OneWay(..) => "one-way link",
            Self::LeaderHalfDeaf(_) => "leader half deaf",
            Self::Link(..) => "link",
            Self::Stall(..) => "stall",
            Self::Latency(_) => "latency",
            Self::Clog(_) => "swizzled clog",
            Self::SlowLink(..) => bandwidth::CLASS,
            Self::Reset(..) => "reset",
            Self::HalfOpen(..) => "forgotten connections",
            Self::ConnectHang(..) => "hanging connects",
            Self::LateBytes(..) => "late bytes",
            Self::SlowLookUps(_) => "slow look-ups",
            Self::FailingLookUps => "failing look-ups",
            Self::ClockStep(..) => "clock step",
            Self::ClockDrift(..) => "clock drift",
            Self::Kill(Victim::Leader) => "kill leader",
            Self::Kill(_) => "kill",
            Self::PowerLoss(Victim::Leader) => "power loss of leader",
            Self::PowerLoss(_) => "power loss",
            Self::PowerLossMajority(_) => "power loss of majority",
            Self::PowerLossAll => "power loss of all",
            Self::KillAll => "kill all",
            Self::Pause(Victim::Leader) => "pause leader",
            Self::Pause(_) => "pause",
            Self::DiskStall(_) => "disk stall",
            Self::SlowCommand => slow_command::CLASS,
            Self::Disk(fault) => fault.class(),
            Self::Member(fault) => fault.class(),
            Self::Mistake(mistake) => mistake.class(),
            Self::OtherFuture(_) => "other future",
        }
    }

    /// The nodes that it hits; empty if it hits all.
    pub fn victims(&self) -> Vec<Victim> {
        match self {
            Self::Partition(nodes) | Self::PowerLossMajority(nodes) => {
                nodes.iter().map(|node| Victim::Node(*node)).collect()
            }
            Self::OneWay(a, b)
            | Self::Link(a, b)
            | Self::Stall(a, b)
            | Self::Reset(a, b)
            | Self::HalfOpen(a, b)
            | Self::ConnectHang(a, b)
            | Self::LateBytes(a, b) => vec![Victim::Node(*a), Victim::Node(*b)],
            Self::Clog(node) | Self::SlowLink(node, _) => vec![Victim::Node(*node)],
            Self::Kill(victim)
            | Self::PowerLoss(victim)
            | Self::Pause(victim)
            | Self::DiskStall(victim)
            | Self::ClockStep(victim, _)
            | Self::ClockDrift(victim, _) => vec![*victim],
            Self::Disk(fault) => vec![fault.victim()],
            Self::Member(fault) => fault.victim().into_iter().collect(),
            Self::Mistake(mistake) => mistake.nodes().into_iter().map(Victim::Node).collect(),
            Self::IsolateLeader | Self::LeaderHalfDeaf(_) => vec![Victim::Leader],
            Self::Latency(_)
            | Self::SlowLookUps(_)
            | Self::FailingLookUps
            | Self::PowerLossAll
            | Self::KillAll
            | Self::SlowCommand
            | Self::OtherFuture(_) => vec![],
        }
    }

    /// The nodes that it names.
    pub fn nodes(&self) -> Vec<u32> {
        let named = |victim: Victim| match victim {
            Victim::Node(node) => Some(node),
            Victim::Leader => None,
        };
        self.victims().into_iter().filter_map(named).collect()
    }
}

/// At most about this much waits to be sent on a connection: a window of appends, and one of snapshot chunks.
const IN_FLIGHT_KIB_MAX: u64 = 1 << 10;

/// Every mistake of operators that occurs in some run.
pub fn mistakes() -> impl Iterator<Item = &'static str> {
    mistake::CLASSES.into_iter().map(|(class, _)| class)
}

/// Every other class of faults that occurs in some run.
pub fn fault_classes() -> Vec<&'static str> {
    let mut classes = vec![
        "partition",
        "isolate leader",
        "one-way link",
        "leader half deaf",
        "link",
        "stall",
        "latency",
        "reset",
        "kill",
        "kill leader",
        "power loss",
        "power loss of leader",
        "power loss of majority",
        "power loss of all",
        "kill all",
        "pause",
        "pause leader",
        "disk stall",
    ];
    classes.push(bandwidth::CLASS);
    classes.extend(clock::CLASSES);
    classes.extend(connection::CLASSES);
    classes.extend(dns::CLASSES);
    classes.extend(member::CLASSES);
    classes.extend(disk::CLASSES.iter().filter(|(_, most)| *most > 0).map(|(class, _)| *class));
    classes.extend([disk::SLOW_SYNCS, slow_command::CLASS]);
    classes
}

impl Plan {
    /// How many machines there are.
    pub fn machines(&self) -> u32 {
        self.nodes + self.spares
    }

    /// Whether some clock is not exact at some time.
    pub fn has_clocks(&self) -> bool {
        let is_clocks = |fault: &Fault| matches!(fault.kind, FaultKind::ClockStep(..) | FaultKind::ClockDrift(..));
        !self.setup.clocks.is_empty() || self.faults.iter().any(is_clocks)
    }

    /// How much there is in it, in words.
    pub fn size(&self) -> String {
        let Workload { clients, bursts_ms, burst_ops, .. } = &self.workload;
        let permanent = self.core.outsiders.iter().filter(|(_, fault)| *fault != PermanentFault::AsItWas).count();
        let (faults, bursts) = (self.faults.len() + permanent, bursts_ms.len());
        format!(
            "{faults} faults, {clients} clients, {bursts} bursts of {burst_ops} operations, {} nodes, {} ms",
            self.nodes, self.heal_ms
        )
    }

    /// How long the slowest disk may need for everything that a run writes, in milliseconds.
    pub fn slowest_disk_ms(&self) -> u64 {
        // A store writes whole blocks of 4 KiB, however small a value is.
        let value_kib = 4 * (self.workload.padding_bytes as u64 / 4096 + 1);
        // The log, and the state twice: its own, and a snapshot that is received at the same time. A store file writes more than it is
        // given, by a factor of up to three.
        // A subject with another interface may keep all that was ever written.
        let operations = self.workload.operations();
        let retained = if self.workload.api.is_empty() { 0 } else { operations };
        let kib = value_kib * (operations + 2 * 3 * (u64::from(self.workload.keys + 1) + retained));
        let slowest = self.setup.disks_kib_per_s.iter().filter(|rate| **rate > 0).min();
        slowest.map_or(0, |rate| kib * 1_000 / rate)
    }

    /// How long the bytes may take that are under way when the slowest link heals, in milliseconds.
    pub fn slowest_link_ms(&self) -> u64 {
        let rate = |fault: &Fault| if let FaultKind::SlowLink(_, kib) = fault.kind { Some(kib) } else { None };
        self.faults.iter().filter_map(rate).min().map_or(0, |kib_per_s| IN_FLIGHT_KIB_MAX * 1_000 / kib_per_s)
    }

    /// The longest time before the healing in which nothing is wrong, in milliseconds.
    pub fn quiet_ms(&self) -> u64 {
        let (mut longest, mut over) = (0, 0);
        for fault in &self.faults {
            longest = longest.max(fault.at_ms.saturating_sub(over));
            over = over.max(fault.at_ms + fault.for_ms);
        }
        longest.max(self.heal_ms.saturating_sub(over))
    }
}

/// The defaults for a file that does not set these fields; shrinking moves a plan towards them. Nothing happens too often, nothing
/// takes long.
impl Default for Setup {
    fn default() -> Self {
        Self {
            snapshot_every_entries: 1_000,
            keep_entries: 100,
            log_kib_max: 0,
            segment_kib: 128,
            cache_bytes: 1 << 20,
            store_cache_bytes: 1 << 20,
            latency_us: 100,
            heartbeat_ms: 50,
            sync_us_max: 1_000,
            us_per_kib: 0,
            disks_kib_per_s: vec![],
            sync_stall_per_mille: 0,
            short_reads_per_mille: 0,
            clocks: vec![],
            copy_on_write: vec![],
            reserves_nothing: vec![],
            dead_addresses: vec![],
            upgrades: false,
            others_join: false,
            memory: false,
            repairs: false,
            loses_leader: false,
            waits_for_ms: 0,
        }
    }
}

/// One burst of a few clients.
impl Default for Workload {
    fn default() -> Self {
        Self {
            clients: 3,
            keys: 4,
            bursts_ms: vec![1_000],
            burst_ops: 10,
            pause_ms_max: 5,
            read_per_mille: 400,
            stale_per_mille: 0,
            delete_per_mille: 100,
            padding_bytes: 0,
            crash_per_mille: 0,
            retry_per_mille: 0,
            conditional_per_mille: 0,
            odd_names: false,
            revalidate_per_mille: 0,
            page_items: 0,
            backup_per_mille: 0,
            history_s: 0,
            api: String::new(),
        }
    }
}

impl Workload {
    /// The largest number of operations that all clients together may perform.
    pub fn operations(&self) -> u64 {
        u64::from(self.clients) * u64::from(self.burst_ops) * self.bursts_ms.len() as u64
    }
}

fn listed(nodes: &[u32]) -> String {
    nodes.iter().map(|n| format!("n{n}")).collect::<Vec<_>>().join(" ")
}

impl fmt::Display for Victim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "n{node}"),
            Self::Leader => f.write_str("the leader"),
        }
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition(side) => write!(f, "partition {} from the others", listed(side)),
            Self::IsolateLeader => f.write_str("isolate the leader"),
            Self::OneWay(from, to) => write!(f, "block n{from} -> n{to}"),
            Self::LeaderHalfDeaf(true) => f.write_str("block everything from the leader"),
            Self::LeaderHalfDeaf(false) => f.write_str("block everything to the leader"),
            Self::Link(a, b) => write!(f, "block n{a} <-> n{b}"),
            Self::Stall(a, b) => write!(f, "stall n{a} <-> n{b}"),
            Self::Latency(ms) => write!(f, "latency {ms} ms"),
            Self::Clog(node) => write!(f, "stall everything from and to n{node}"),
            Self::SlowLink(node, kib) => write!(f, "each connection to n{node} carries {kib} KiB/s"),
            Self::Reset(a, b) => write!(f, "reset n{a} <-> n{b}"),
            Self::HalfOpen(a, b) => write!(f, "forget the connections n{a} <-> n{b}"),
            Self::ConnectHang(a, b) => write!(f, "new connections n{a} <-> n{b} hang"),
            Self::LateBytes(a, b) => write!(f, "break the connections n{a} -> n{b}, their bytes arrive late"),
            Self::SlowLookUps(ms) => write!(f, "looking up a name takes {ms} ms"),
            Self::FailingLookUps => f.write_str("no name can be looked up"),
            Self::ClockStep(victim, ms) => write!(f, "clock of {victim} jumps by {ms} ms"),
            Self::ClockDrift(victim, ppm) => write!(f, "clock of {victim} drifts by {ppm} ppm"),
            Self::Kill(victim) => write!(f, "kill {victim}"),
            Self::PowerLoss(victim) => write!(f, "power loss at {victim}"),
            Self::PowerLossMajority(nodes) => write!(f, "power loss at {}", listed(nodes)),
            Self::PowerLossAll => f.write_str("power loss everywhere"),
            Self::KillAll => f.write_str("kill everybody"),
            Self::Pause(victim) => write!(f, "pause {victim}"),
            Self::DiskStall(victim) => write!(f, "disk of {victim} stands still"),
            Self::SlowCommand => f.write_str("the next command takes long everywhere"),
            Self::Disk(fault) => fault.fmt(f),
            Self::Member(fault) => fault.fmt(f),
            Self::Mistake(mistake) => mistake.fmt(f),
            Self::OtherFuture(number) => write!(f, "from here on another future, number {number}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::draw::add_quiet_period;
    use super::*;
    use crate::SplitMix;

    #[test]
    fn plan_is_a_function_of_its_seed() {
        assert_eq!(Plan::draw(7), Plan::draw(7));
        let distinct: BTreeSet<String> = (0..100).map(|seed| Plan::draw(seed).to_string()).collect();
        assert_eq!(distinct.len(), 100);
    }

    #[test]
    fn some_seed_draws_each_class_and_some_seed_lacks_it() {
        let plans: Vec<Plan> = (0..300).map(Plan::draw).collect();
        let classes: BTreeSet<&str> = plans.iter().flat_map(|p| &p.faults).map(|f| f.kind.class()).collect();
        let known = fault_classes().into_iter().chain(mistakes()).collect();
        assert_eq!(classes, known, "switched off means absent");
        for class in classes {
            let lacks = |plan: &&Plan| plan.faults.iter().all(|f| f.kind.class() != class);
            assert!(plans.iter().filter(lacks).count() > 20, "{class} is nearly everywhere");
        }
        for (what, has) in [
            ("clocks that are not exact", (|plan| !plan.setup.clocks.is_empty()) as fn(&Plan) -> bool),
            ("clients that crash", |plan| plan.workload.crash_per_mille > 0),
            ("clients that try again", |plan| plan.workload.retry_per_mille > 0),
            ("conditional writes", |plan| plan.workload.conditional_per_mille > 0),
            ("a quiet second", |plan| plan.quiet_ms() > 1_000),
            ("reads that are short", |plan| plan.setup.short_reads_per_mille > 0),
            ("names with a dead address", |plan| !plan.setup.dead_addresses.is_empty()),
            ("programs that are replaced", |plan| plan.setup.upgrades),
        ] {
            let count = plans.iter().filter(|plan| has(plan)).count();
            assert!((50..290).contains(&count), "{what}: {count} of 300");
        }
    }

    #[test]
    fn quiet_period_has_no_fault() {
        let kill = |at_ms, for_ms| Fault { at_ms, for_ms, kind: FaultKind::KillAll };
        let mut retained = 0;
        for seed in 0..200 {
            let faults: Vec<Fault> = (0..100).map(|n| kill(n * 100, 250)).collect();
            let mut plan = Plan { heal_ms: 10_250, faults: faults.clone(), ..Plan::draw(seed) };
            assert_eq!(plan.quiet_ms(), 100);
            add_quiet_period(&mut SplitMix::new(seed), &mut plan.faults, plan.heal_ms);
            retained += u32::from(plan.faults == faults);
            assert!(plan.faults == faults || plan.quiet_ms() >= 1_000, "{:?}", plan.faults);
            assert!(plan.check().is_ok());
        }
        assert!((80..160).contains(&retained), "{retained} of 200");
    }

    #[test]
    fn faults_name_nodes_that_exist_and_end_before_the_healing() {
        for plan in (0..300).map(Plan::draw) {
            for fault in &plan.faults {
                assert!(fault.at_ms + fault.for_ms <= plan.heal_ms);
                let named = fault.kind.nodes();
                assert!(named.iter().all(|n| (1..=plan.machines()).contains(n)), "{fault:?}");
            }
        }
    }
}
