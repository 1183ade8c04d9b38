//! A run as data: its settings, workload and faults, drawn from a seed or read from a file.
//!
//! Every concern draws from its own random stream, so a change to one leaves the others unchanged. Weights are drawn
//! too (swarm testing, Groce et al., ISSTA 2012): a fault class may be absent from a run altogether. This lets the
//! others reach states that a mixture of everything never would.
//!
//! [`RunPlan`], [`NodeSetup`] and [`FaultSpec`] are non-exhaustive: every new fault is a variant of [`FaultSpec`], and
//! every new setting a field of one of the other two, with a default that changes nothing. The remaining types are
//! exhaustive and do not grow. That includes [`Workload`], which is part of [`Subject`](crate::subject::Subject)'s
//! signatures: a subject gets any newer client setting from the plan when it is created.

mod application;
mod bandwidth;
mod check;
mod choice;
mod clock;
mod connection;
mod core;
mod degradation;
mod delayed_responses;
mod disk;
mod disk_speed;
mod dns;
mod draw;
mod first_node;
mod incident;
mod log_tail;
mod maintenance;
mod member;
mod mistake;
mod remote_client;
mod self_repair;
mod short_log;
mod slow_command;
mod text;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

// For `quorate-store-sim`: it may change in any release.
#[doc(hidden)]
pub use application::ApplicationProfile;
pub use clock::Clock;
pub use core::{Core, PermanentFault};
pub use degradation::{Condition, Degradation, LeaderLoss, Role};
pub use disk::{DiskFault, Place, Rot};
pub use log_tail::TailLoss;
pub use maintenance::Maintenance;
pub use member::MemberFault;
pub(crate) use mistake::{DEAD_ADDRESS_DELAY_MS, DISPLACED_WITHIN_MS};
pub use mistake::{FOUND_WITHIN_MS, Mistake};
pub use remote_client::ClientFault;
pub(crate) use remote_client::remote_client_name;
pub use text::PlanError;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::plan::*;

/// A whole run. [`RunPlan::to_text`] and [`RunPlan::parse`] define its file format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Plan", deny_unknown_fields)]
#[non_exhaustive]
pub struct RunPlan {
    /// The seed of the plan, and of all randomness during the run.
    pub seed: u64,
    /// How many nodes bootstrap the cluster.
    pub nodes: u32,
    /// The number of spare machines. They take part only if an operator adds them.
    #[serde(default, skip_serializing_if = "is_none")]
    pub spares: u32,
    /// The clock of each remote client of an application, from `c1`. [`RunPlan::draw`] adds no remote clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remote_clients: Vec<Clock>,
    /// When the faults end and everything heals, in milliseconds.
    pub heal_ms: u64,
    /// Node 1 applies some commands twice: a planted bug, to check that the simulator finds it. Never drawn.
    #[serde(default, skip_serializing_if = "is_false")]
    pub canary: bool,
    /// The node settings.
    #[serde(default)]
    pub setup: NodeSetup,
    /// Internal thresholds of Quorate that differ from production, by name; durations are in milliseconds. The names
    /// may change in any release. [`RunPlan::draw`] sets none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub knobs: BTreeMap<String, u64>,
    /// The client workload.
    #[serde(default)]
    pub workload: Workload,
    /// The faults, ordered by start time.
    #[serde(default)]
    pub faults: Vec<TimedFault>,
    /// The nodes that must serve alone before everything heals.
    #[serde(default, skip_serializing_if = "Core::is_empty")]
    pub core: Core,
    /// The conditions under which the cluster must serve after it has recovered. [`RunPlan::draw`] sets none.
    #[serde(default, skip_serializing_if = "Degradation::is_empty")]
    pub degradation: Degradation,
}

pub(crate) fn is_false(flag: &bool) -> bool {
    !flag
}

pub(crate) fn is_none(count: &u32) -> bool {
    *count == 0
}

pub(crate) fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The node settings that the simulator varies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Setup", deny_unknown_fields, default)]
#[non_exhaustive]
pub struct NodeSetup {
    /// A snapshot is taken after this many entries.
    pub snapshot_every_entries: u64,
    /// The number of entries that the log keeps below the snapshot.
    pub keep_entries: u64,
    /// Segment length, in KiB.
    pub segment_kib: u64,
    /// The log size limit, in KiB; 0 means 512 MiB, which no run reaches.
    #[serde(skip_serializing_if = "is_zero")]
    pub log_kib_max: u64,
    /// The size of the log cache, in bytes.
    pub cache_bytes: usize,
    /// The size of the store's redb cache, in bytes.
    pub store_cache_bytes: usize,
    /// The store commits when this many KiB are applied but not durable; 0 means 16 MiB, which no run reaches.
    #[serde(skip_serializing_if = "is_zero")]
    pub dirty_kib_max: u64,
    /// The minimum one-way latency of a link, in microseconds.
    pub latency_us: u64,
    /// Milliseconds between heartbeats; election timeouts are five to ten times that.
    pub heartbeat_ms: u64,
    /// The approximate maximum latency of a sync, in microseconds.
    pub sync_us_max: u64,
    /// The time per KiB of a write, and of the data that a sync flushes, in microseconds.
    pub us_per_kib: u64,
    /// The sync throughput of each node's disk in KiB/s, from node 1; 0 or no entry means unlimited. The first 16 KiB
    /// of each sync are free.
    pub disks_kib_per_s: Vec<u64>,
    /// The share of syncs that stall, for up to 200 ms.
    pub sync_stall_per_mille: u32,
    /// The share of file reads that are short or empty.
    pub short_reads_per_mille: u32,
    /// The nodes' clocks, from node 1; the clock of a node that is not listed is exact.
    pub clocks: Vec<Clock>,
    /// The nodes with a copy-on-write file system, like btrfs and ZFS: an overwrite needs free space.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copy_on_write: Vec<u32>,
    /// The nodes whose disks accept reservations and reserve nothing, as ZFS does.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reserves_nothing: Vec<u32>,
    /// The nodes whose names resolve to a dead address before the right one. Connections to it hang or, for even nodes,
    /// are refused.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dead_addresses: Vec<u32>,
    /// A rolling upgrade: a node that starts later runs a newer state machine, until all do. See
    /// [`StateMachine::version`](quorate_core::StateMachine::version).
    #[serde(skip_serializing_if = "is_false")]
    pub upgrades: bool,
    /// The first node starts without an initial cluster list, and the others join it.
    #[serde(skip_serializing_if = "is_false")]
    pub others_join: bool,
    /// Nodes keep everything in memory, and lose it when their process ends.
    pub memory: bool,
    /// After the healing, operators replace the lost nodes, and the new ones must serve.
    pub repairs: bool,
    /// A flipped bit in a running store hits a value that has good copies, and may do so on every node.
    #[serde(skip_serializing_if = "is_false")]
    pub values_rot: bool,
    /// A node that has lost its disk replaces its member, and must serve without an operator.
    #[serde(skip_serializing_if = "is_false")]
    pub replaces_lost_members: bool,
    /// After the healing, the leader is lost once more, and the others must serve.
    #[serde(skip_serializing_if = "is_false")]
    pub loses_leader: bool,
    /// The interval of a periodic deadline of the state machine, in milliseconds; 0 for none.
    #[serde(skip_serializing_if = "is_zero")]
    pub waits_for_ms: u64,
    /// The leader priority of each node, from node 1; 0 for a node that is not listed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leader_priorities: Vec<i32>,
}

/// The client workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Workload {
    /// The number of sequential clients.
    pub clients: u32,
    /// The number of distinct keys.
    pub keys: u32,
    /// The start times of the bursts, in milliseconds. Clients are idle between bursts.
    pub bursts_ms: Vec<u64>,
    /// Operations per client and burst.
    pub burst_ops: u32,
    /// Longest pause between two operations of a burst, in milliseconds.
    pub pause_ms_max: u64,
    /// The share of operations that are reads.
    pub read_per_mille: u32,
    /// The share of reads that may be stale.
    pub stale_per_mille: u32,
    /// The share of writes that are deletes.
    pub delete_per_mille: u32,
    /// Bytes that pad each value.
    pub padding_bytes: usize,
    /// The share of operations whose client crashes: it never learns the outcome, and another client continues.
    pub crash_per_mille: u32,
    /// The share of writes of unknown outcome that are retried, as a new operation with a new value.
    pub retry_per_mille: u32,
    /// The share of writes that are conditional on what the client last saw of the key.
    #[serde(skip_serializing_if = "is_none")]
    pub conditional_per_mille: u32,
    /// Keys have names that are easily confused or mangled, if the subject has keys.
    #[serde(skip_serializing_if = "is_false")]
    pub odd_names: bool,
    /// The share of key reads that revalidate the client's cached copy.
    #[serde(skip_serializing_if = "is_none")]
    pub revalidate_per_mille: u32,
    /// The page size of list requests; 0 leaves it to the node.
    #[serde(skip_serializing_if = "is_none")]
    pub page_items: u32,
    /// The share of list requests that become backups, if the subject has backups.
    #[serde(skip_serializing_if = "is_none")]
    pub backup_per_mille: u32,
    /// Clients occasionally compact the history to at most this many seconds, if the subject has one; 0 for never.
    #[serde(skip_serializing_if = "is_none")]
    pub history_s: u32,
    /// The API that clients use, for a product with one subject per API. Never drawn; empty for the default API.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub api: String,
}

/// A fault and its timing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Fault", deny_unknown_fields)]
#[non_exhaustive]
pub struct TimedFault {
    /// The start time, in milliseconds.
    pub at_ms: u64,
    /// The duration, in milliseconds.
    #[serde(default)]
    pub for_ms: u64,
    /// The kind of fault.
    pub kind: FaultSpec,
}

impl TimedFault {
    /// A fault that starts at `at_ms` and lasts `for_ms`.
    pub fn new(at_ms: u64, for_ms: u64, kind: FaultSpec) -> Self {
        Self { at_ms, for_ms, kind }
    }
}

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Victim {
    /// This node, from 1.
    Node(u32),
    /// The node that leads when the fault begins; node 1 if none does.
    Leader,
}

/// A kind of fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "FaultKind")]
#[non_exhaustive]
pub enum FaultSpec {
    /// These nodes and the others cannot reach each other.
    Partition(Vec<u32>),
    /// The leader is isolated in both directions.
    IsolateLeader,
    /// Traffic from the first node to the second is blocked; the other direction works.
    OneWay(u32, u32),
    /// Blocks the leader's outbound traffic if `true`, its inbound traffic if `false`.
    LeaderHalfDeaf(bool),
    /// Traffic between two nodes is blocked.
    Link(u32, u32),
    /// Bytes between two nodes are held back, and arrive when the fault ends.
    Stall(u32, u32),
    /// A stall between a node and all others. Several that start and end in different orders are FoundationDB's
    /// swizzled clogs (Will Wilson, "Testing Distributed Systems with Deterministic Simulation", Strange Loop 2014).
    Clog(u32),
    /// Every link has a latency of this many milliseconds.
    Latency(u64),
    /// Each connection to this node is limited to this many KiB/s.
    SlowLink(u32, u64),
    /// The connections between two nodes are reset, possibly in the middle of a frame.
    Reset(u32, u32),
    /// A firewall silently drops the connections between two nodes, which become half-open. New connections work.
    HalfOpen(u32, u32),
    /// New connections between two nodes hang; existing ones work.
    ConnectHang(u32, u32),
    /// Bytes from the first node to the second on existing connections are held back. Halfway through, the first node
    /// gets an error on those connections and reconnects. When the fault ends, the old bytes arrive.
    LateBytes(u32, u32),
    /// Every DNS lookup takes this many milliseconds longer: the first name server is dead.
    SlowLookUps(u64),
    /// Every DNS lookup fails.
    FailingLookUps,
    /// `kill -9`; the process restarts when the fault ends.
    Kill(Victim),
    /// The power fails, and some unsynced writes are lost. The process restarts when the fault ends.
    PowerLoss(Victim),
    /// The power fails at these nodes, a majority, at one instant.
    PowerLossMajority(Vec<u32>),
    /// The power fails everywhere.
    PowerLossAll,
    /// `kill -9` everywhere.
    KillAll,
    /// The process is suspended.
    Pause(Victim),
    /// The disk completes no operation.
    DiskStall(Victim),
    /// On every node, applying the next command takes until the fault ends.
    SlowCommand,
    /// The clock jumps forward by this many milliseconds.
    ClockStep(Victim, u64),
    /// Until the fault ends, the clock drifts by this many parts per million; negative for a slow clock.
    ClockDrift(Victim, i64),
    /// Another disk fault.
    Disk(DiskFault),
    /// An operator action.
    Member(MemberFault),
    /// An operator mistake.
    Mistake(Mistake),
    /// Not a fault: reseeds all randomness of the run from this time on. The number distinguishes such futures of one
    /// plan. Never drawn: [`crate::rewind`] uses it.
    OtherFuture(u64),
    /// The node's responses on its existing connections are held back, and arrive when the fault ends. Its own requests
    /// are not delayed.
    DelayedResponses(Victim),
    /// A fault of this remote client, from 1. Only drawn for applications.
    RemoteClient(u32, ClientFault),
    /// The node goes down, and its log loses its end, including the batch that its mark names.
    LoseLogTail {
        /// The node.
        victim: Victim,
        /// How the end is lost.
        loss: TailLoss,
        /// Selects the first lost block.
        pick: u64,
        /// Whether the node goes down by a power loss rather than a kill.
        power: bool,
    },
}

impl FaultSpec {
    /// The fault's class, for statistics and weights.
    pub fn class(&self) -> &'static str {
        match self {
            Self::Partition(_) => "partition",
            Self::IsolateLeader => "isolate leader",
            Self::OneWay(..) => "one-way link",
            Self::LeaderHalfDeaf(_) => "one-way partition of leader",
            Self::Link(..) => "link",
            Self::Stall(..) => "stall",
            Self::Latency(_) => "latency",
            Self::Clog(_) => "swizzled clog",
            Self::SlowLink(..) => bandwidth::CLASS,
            Self::Reset(..) => "reset",
            Self::HalfOpen(..) => "silently dropped connections",
            Self::ConnectHang(..) => "hanging connects",
            Self::LateBytes(..) => "late bytes",
            Self::DelayedResponses(_) => delayed_responses::CLASS,
            Self::SlowLookUps(_) => "slow DNS lookups",
            Self::FailingLookUps => "failing DNS lookups",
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
            Self::LoseLogTail { .. } => log_tail::CLASS,
            Self::Member(fault) => fault.class(),
            Self::Mistake(mistake) => mistake.class(),
            Self::RemoteClient(_, fault) => fault.class(),
            Self::OtherFuture(_) => "other future",
        }
    }

    /// The affected nodes; empty if all are affected, or only a remote client.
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
            Self::Clog(node) | Self::SlowLink(node, _) | Self::RemoteClient(_, ClientFault::Link(node)) => {
                vec![Victim::Node(*node)]
            }
            Self::Kill(victim)
            | Self::PowerLoss(victim)
            | Self::Pause(victim)
            | Self::DelayedResponses(victim)
            | Self::DiskStall(victim)
            | Self::LoseLogTail { victim, .. }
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
            | Self::RemoteClient(..)
            | Self::OtherFuture(_) => vec![],
        }
    }

    /// Whether the fault is one of a disk, and so impossible in an in-memory cluster.
    fn needs_disk(&self) -> bool {
        matches!(self, Self::Disk(_) | Self::DiskStall(_) | Self::LoseLogTail { .. })
    }

    /// The nodes that the fault names by number.
    pub fn nodes(&self) -> Vec<u32> {
        let named = |victim: Victim| match victim {
            Victim::Node(node) => Some(node),
            Victim::Leader => None,
        };
        self.victims().into_iter().filter_map(named).collect()
    }
}

/// The approximate maximum in flight on a connection: one window of appends, and one of snapshot chunks.
const IN_FLIGHT_KIB_MAX: u64 = 1 << 10;

/// The classes of operator mistakes that seeds draw.
pub fn mistakes() -> impl Iterator<Item = &'static str> {
    mistake::CLASSES.into_iter().map(|(class, _)| class)
}

/// All other fault classes that seeds draw.
pub fn fault_classes() -> Vec<&'static str> {
    let mut classes = vec![
        "partition",
        "isolate leader",
        "one-way link",
        "one-way partition of leader",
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
    classes.extend([disk::SLOW_SYNCS, log_tail::CLASS, slow_command::CLASS, delayed_responses::CLASS]);
    classes
}

impl RunPlan {
    /// A plan without faults, with the default settings and workload.
    pub fn new(seed: u64, nodes: u32, heal_ms: u64) -> Self {
        Self {
            seed,
            nodes,
            spares: 0,
            remote_clients: Vec::new(),
            heal_ms,
            canary: false,
            setup: NodeSetup::default(),
            knobs: BTreeMap::new(),
            workload: Workload::default(),
            faults: Vec::new(),
            core: Core::default(),
            degradation: Degradation::default(),
        }
    }

    /// The same plan with the [`canary`](Self::canary) bug.
    #[must_use]
    pub fn with_canary(self) -> Self {
        Self { canary: true, ..self }
    }

    /// The number of machines, including spares.
    pub fn machines(&self) -> u32 {
        self.nodes + self.spares
    }

    /// The name of a machine by its number: `n1` for a node, `c1` for a remote client.
    #[doc(hidden)]
    pub fn machine_name(&self, number: u32) -> String {
        let client = number.saturating_sub(self.machines());
        let is_client = (1..=self.remote_clients.len() as u32).contains(&client);
        if is_client { remote_client_name(client) } else { format!("n{number}") }
    }

    /// Whether any clock is skewed at any time.
    pub fn has_clocks(&self) -> bool {
        let is_clocks = |fault: &TimedFault| matches!(fault.kind, FaultSpec::ClockStep(..) | FaultSpec::ClockDrift(..));
        !self.setup.clocks.is_empty() || self.faults.iter().any(is_clocks)
    }

    /// Whether any clock jumps.
    pub fn has_clock_steps(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, FaultSpec::ClockStep(..)))
    }

    /// How far all clock steps together can advance the cluster time.
    pub fn clock_step_gain_max(&self) -> Duration {
        // A step counts for at most the time that a leader stays confirmed: ten heartbeats and three round trips. A
        // ping that is in flight during the step measures up to its timeout of a second.
        let lasts_ms = 10 * self.setup.heartbeat_ms + 3 * 1_000;
        // Of clocks that step together, only the leader's counts.
        let mut ahead: BTreeMap<u64, u64> = BTreeMap::new();
        for fault in &self.faults {
            if let FaultSpec::ClockStep(_, ms) = fault.kind {
                let most = ahead.entry(fault.at_ms).or_default();
                *most = ms.min(lasts_ms).max(*most);
            }
        }
        Duration::from_millis(ahead.values().sum())
    }

    /// Whether any fault is a [`DiskFault`].
    pub fn has_disk_faults(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, FaultSpec::Disk(_)))
    }

    /// A one-line summary of the plan's size.
    pub fn size(&self) -> String {
        let Workload { clients, bursts_ms, burst_ops, .. } = &self.workload;
        let permanent = self.core.outsiders.iter().filter(|(_, fault)| *fault != PermanentFault::AsItWas).count();
        let faults = self.faults.len() + permanent + self.degradation.conditions.len();
        let bursts = bursts_ms.len();
        format!(
            "{faults} faults, {clients} clients, {bursts} bursts of {burst_ops} operations, {} nodes, {} ms",
            self.nodes, self.heal_ms
        )
    }

    /// How long the slowest disk may need for everything that a run writes, in milliseconds.
    pub fn slowest_disk_ms(&self) -> u64 {
        // A store writes whole blocks of 4 KiB, however small a value is.
        let value_kib = 4 * (self.workload.padding_bytes as u64 / 4096 + 1);
        // The log, and the state twice: the node's own, and a snapshot that it receives at the same time. The store's
        // write amplification is up to three. A subject with another API may retain every write.
        let operations = self.workload.operations();
        let retained = if self.workload.api.is_empty() { 0 } else { operations };
        let kib = value_kib * (operations + 2 * 3 * (u64::from(self.workload.keys + 1) + retained));
        let slowest = self.setup.disks_kib_per_s.iter().filter(|rate| **rate > 0).min();
        slowest.map_or(0, |rate| kib * 1_000 / rate)
    }

    /// How long the bytes in flight may take when the slowest link heals, in milliseconds.
    pub fn slowest_link_ms(&self) -> u64 {
        let rate = |fault: &TimedFault| if let FaultSpec::SlowLink(_, kib) = fault.kind { Some(kib) } else { None };
        self.faults.iter().filter_map(rate).min().map_or(0, |kib_per_s| IN_FLIGHT_KIB_MAX * 1_000 / kib_per_s)
    }

    /// The longest fault-free period before the healing, in milliseconds.
    pub fn quiet_ms(&self) -> u64 {
        let mut longest = 0;
        let mut over = 0;
        for fault in &self.faults {
            longest = longest.max(fault.at_ms.saturating_sub(over));
            over = over.max(fault.at_ms + fault.for_ms);
        }
        longest.max(self.heal_ms.saturating_sub(over))
    }
}

/// The defaults for fields that a file omits, and the target of shrinking: nothing is frequent or slow.
impl Default for NodeSetup {
    fn default() -> Self {
        Self {
            snapshot_every_entries: 1_000,
            keep_entries: 100,
            log_kib_max: 0,
            segment_kib: 128,
            cache_bytes: 1 << 20,
            store_cache_bytes: 1 << 20,
            dirty_kib_max: 0,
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
            values_rot: false,
            replaces_lost_members: false,
            loses_leader: false,
            waits_for_ms: 0,
            leader_priorities: vec![],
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
    /// The maximum number of operations of all clients together.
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

impl fmt::Display for FaultSpec {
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
            Self::HalfOpen(a, b) => write!(f, "silently drop the connections n{a} <-> n{b}"),
            Self::ConnectHang(a, b) => write!(f, "new connections n{a} <-> n{b} hang"),
            Self::LateBytes(a, b) => write!(f, "break the connections n{a} -> n{b}, their bytes arrive late"),
            Self::DelayedResponses(victim) => write!(f, "delay the responses of {victim}"),
            Self::SlowLookUps(ms) => write!(f, "DNS lookups take {ms} ms"),
            Self::FailingLookUps => f.write_str("DNS lookups fail"),
            Self::ClockStep(victim, ms) => write!(f, "clock of {victim} jumps by {ms} ms"),
            Self::ClockDrift(victim, ppm) => write!(f, "clock of {victim} drifts by {ppm} ppm"),
            Self::Kill(victim) => write!(f, "kill {victim}"),
            Self::PowerLoss(victim) => write!(f, "power loss at {victim}"),
            Self::PowerLossMajority(nodes) => write!(f, "power loss at {}", listed(nodes)),
            Self::PowerLossAll => f.write_str("power loss at all nodes"),
            Self::KillAll => f.write_str("kill all nodes"),
            Self::Pause(victim) => write!(f, "pause {victim}"),
            Self::DiskStall(victim) => write!(f, "disk of {victim} stalls"),
            Self::SlowCommand => f.write_str("the next command is slow on all nodes"),
            Self::Disk(fault) => fault.fmt(f),
            Self::LoseLogTail { victim, loss, pick, power } => {
                let crash = if *power { "power loss" } else { "kill" };
                write!(f, "end of the log of {victim} is lost ({loss:?}), pick {pick:016x}, with a {crash}")
            }
            Self::Member(fault) => fault.fmt(f),
            Self::Mistake(mistake) => mistake.fmt(f),
            Self::RemoteClient(client, fault) => fault.describe(*client, f),
            Self::OtherFuture(number) => write!(f, "reseed the run with {number}"),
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
        assert_eq!(RunPlan::draw(7), RunPlan::draw(7));
        let distinct: BTreeSet<String> = (0..100).map(|seed| RunPlan::draw(seed).to_string()).collect();
        assert_eq!(distinct.len(), 100);
    }

    #[test]
    fn some_seed_draws_each_class_and_some_seed_lacks_it() {
        // The rarest classes are in fewer than one plan in a hundred.
        let plans: Vec<RunPlan> = (0..1_000).map(RunPlan::draw).collect();
        let classes: BTreeSet<&str> = plans.iter().flat_map(|p| &p.faults).map(|f| f.kind.class()).collect();
        let of_maintenance_runs = [Mistake::Remove { node: 1 }.class()];
        let known = fault_classes().into_iter().chain(mistakes()).chain(of_maintenance_runs).collect();
        assert_eq!(classes, known, "exactly the enabled classes are drawn");
        let plans = &plans[..300];
        for class in classes {
            let lacks = |plan: &&RunPlan| plan.faults.iter().all(|f| f.kind.class() != class);
            assert!(plans.iter().filter(lacks).count() > 20, "{class} is nearly everywhere");
        }
        for (what, has) in [
            ("clocks that are not exact", (|plan| !plan.setup.clocks.is_empty()) as fn(&RunPlan) -> bool),
            ("clients that crash", |plan| plan.workload.crash_per_mille > 0),
            ("clients that retry", |plan| plan.workload.retry_per_mille > 0),
            ("conditional writes", |plan| plan.workload.conditional_per_mille > 0),
            ("a quiet second", |plan| plan.quiet_ms() > 1_000),
            ("reads that are short", |plan| plan.setup.short_reads_per_mille > 0),
            ("names with a dead address", |plan| !plan.setup.dead_addresses.is_empty()),
            ("upgrades", |plan| plan.setup.upgrades),
        ] {
            let count = plans.iter().filter(|plan| has(plan)).count();
            assert!((50..290).contains(&count), "{what}: {count} of 300");
        }
    }

    #[test]
    fn quiet_period_has_no_fault() {
        let kill = |at_ms, for_ms| TimedFault { at_ms, for_ms, kind: FaultSpec::KillAll };
        let mut retained = 0;
        for seed in 0..200 {
            let faults: Vec<TimedFault> = (0..100).map(|n| kill(n * 100, 250)).collect();
            let mut plan = RunPlan { heal_ms: 10_250, faults: faults.clone(), ..RunPlan::draw(seed) };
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
        for plan in (0..300).map(RunPlan::draw) {
            for fault in &plan.faults {
                assert!(fault.at_ms + fault.for_ms <= plan.heal_ms);
                let named = fault.kind.nodes();
                assert!(named.iter().all(|n| (1..=plan.machines()).contains(n)), "{fault:?}");
            }
        }
    }
}
