//! The system under test: a state machine, its client API, the clients' operations, and the checker of their history.
//!
//! The rest of a run (nodes, faults, disks, network, the oracles inside the nodes) is independent of the state machine.
//! [`crate::harness`] makes a [`Subject`] from a machine and its model. An application with its own API in front of the
//! machine, like Quorate's server, implements [`Subject`] itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate::{Health, Node};
use quorate_check::history::{Operation, Violation};
use quorate_core::{LogId, Membership, NodeId, StateMachine, Work};

use crate::SplitMix;
use crate::cost::{ApplyCall, Costs};
use crate::hosted::HostedProgram;
use crate::launcher::Launcher;
use crate::plan::Workload;
use crate::platform::{Machine, SimPlatform, Snapshot, World};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::subject::*;

/// Generates the serial numbers of one client's operations.
#[derive(Clone, Debug)]
pub struct Serials {
    /// The client; 0 for the one that checks whether the cluster has healed.
    pub client: u64,
    last: u64,
}

impl Serials {
    /// Starts the numbering for a client.
    pub fn new(client: u64) -> Self {
        Self { client, last: 0 }
    }

    /// The next number: one more than the last, from 1.
    pub fn take(&mut self) -> u64 {
        self.last += 1;
        self.last
    }
}

/// What a client may conclude from an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpStatus {
    /// The operation completed.
    Done,
    /// The operation had no effect and never will.
    NotApplied,
    /// The operation may take effect at any time, or never.
    Unknown,
}

/// A node's response to an operation.
#[derive(Clone, Debug)]
pub struct OpResponse<A> {
    /// The outcome that the client sees.
    pub outcome: A,
    /// Whether a write was rejected because a disk was full.
    pub disk_full: bool,
}

/// A command that at least one replica has reported as applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The position in the log.
    pub at: LogId,
    /// The cluster time at that position.
    pub time: Duration,
    /// The input of the state machine.
    pub command: Bytes,
    /// The response of the state machine.
    pub response: Bytes,
}

/// The applied entries, in log order.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// The commands of clients.
    pub commands: Vec<Committed>,
    /// The entries that only advanced the time and called [`StateMachine::on_deadline`].
    pub ticks: Vec<(LogId, Duration)>,
}

/// The log of a run, with what the simulator knows about each entry.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RunLog {
    /// The commands and ticks.
    pub applied: Applied,
    /// The agreed [version](quorate_core::Context::version) at each of them, by log index.
    pub versions: BTreeMap<u64, u32>,
    /// When the first replica applied each of them, in nanoseconds of the run, by log index.
    pub applied_ns: BTreeMap<u64, u64>,
    /// The members and the leaders.
    pub cluster: ClusterLog,
}

/// What the simulator has observed of the cluster. Times are in nanoseconds of the run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ClusterLog {
    /// Every Raft configuration that a node has had in its log, by its entry.
    pub configurations: BTreeMap<LogId, Configuration>,
    /// The node id of each term's leader, and when it was elected.
    pub leaders: BTreeMap<u64, (u64, u64)>,
    /// When each machine had a process, by the name of its node.
    pub uptimes: BTreeMap<String, Vec<Range<u64>>>,
    /// The healthy nodes that ran during the [final operations](Subject::final_ops).
    pub recovered: BTreeSet<NodeId>,
    /// Whether a node failed during the final operations, because one of them read data that a fault had corrupted.
    pub has_late_failure: bool,
    /// How far the archive got, in a run with [continuous backup](Subject::backup).
    #[doc(hidden)]
    pub archived: Option<Archived>,
}

/// What the leader has reported as archived after the final operations.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Archived {
    pub timeline: quorate::archive::TimelineId,
    /// Every change up to this entry.
    pub index: u64,
    /// Whether any node got entries as a snapshot, so that its log lacks them.
    pub has_installed_snapshot: bool,
}

/// A Raft configuration.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Configuration {
    /// The members and the voters.
    pub membership: Membership,
    /// When a node first reported it.
    pub appended_ns: u64,
    /// When a node first reported it as committed.
    pub committed_ns: Option<u64>,
}

/// What the operator of a run requests of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OperatorRequest {
    /// Removes a member, unless that costs the quorum.
    Remove(NodeId),
    /// Transfers the leadership.
    Transfer {
        /// The name of the next leader.
        name: String,
        /// Its id, if it has started.
        id: Option<NodeId>,
    },
}

/// What a node tells an operator about its cluster.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct HealthReport {
    pub is_down: bool,
    /// The names of the members that it calls safe to stop.
    pub safe_to_stop: Vec<String>,
    /// Each problem, with its next step.
    pub findings: Vec<String>,
}

/// The result of checking a history.
#[derive(Clone, Debug, Default)]
pub struct CheckResult {
    /// The first violated property.
    pub violation: Option<Violation>,
    /// How often clients reached each coverage target.
    pub reached: BTreeMap<&'static str, u64>,
    /// Acknowledged writes: the index of the operation, and that of its command in the log.
    pub written: Vec<(usize, u64)>,
}

/// A system under test: a state machine with its client API, workload and checker.
pub trait Subject: Clone + Send + Sync + 'static {
    /// The client API: a handle to one process.
    type Service: Clone + Send + 'static;
    /// A client operation.
    type Op: Clone + Debug + Display + Send + Sync + 'static;
    /// The outcome of an operation; the default must mean "unknown".
    type Outcome: Clone + Debug + Display + Default + Send + 'static;
    /// What a client remembers of its operations.
    type Memory: Default + Send;

    /// The outcome of an operation that never reached a node.
    const NOT_APPLIED: Self::Outcome;

    /// The machine's [version](StateMachine::version) in the oldest binary of a run.
    const FIRST_VERSION: u32 = 0;

    /// The machine's version in a binary that is this many upgrades newer than the oldest.
    fn version(&self, upgrades: u32) -> u32 {
        Self::FIRST_VERSION + upgrades
    }

    /// The machine version that a run with upgrades must reach, if all of its members can be restarted. After the
    /// recovery, the nodes that still run an older binary are upgraded.
    fn final_version(&self) -> Option<u32> {
        None
    }

    /// Creates the state machine of a starting process.
    fn machine(&self) -> Arc<dyn StateMachine>;

    /// The price of work, and its limits.
    fn costs(&self) -> Costs {
        Costs::default()
    }

    /// The work limit of one call of the state machine, for a subject whose limit depends on the command. It is only
    /// checked if [`costs`](Self::costs) sets a price or a limit.
    fn work_max(&self, _call: &ApplyCall<'_>) -> Work {
        self.costs().command_max
    }

    /// Creates a program that runs in every process beside its node. Called once for each run.
    #[doc(hidden)]
    fn hosted_program(&self) -> Option<Arc<dyn HostedProgram>> {
        None
    }

    /// Whether a run fails if a task spins, blocks its thread or calls tokio.
    #[doc(hidden)]
    fn needs_watchdog(&self) -> bool {
        false
    }

    /// The content of the disks before the first start, from node 1. Called once for each run, outside of its
    /// simulation.
    ///
    /// # Errors
    /// A violation while the disks were filled. It is the result of the run.
    #[doc(hidden)]
    fn initial_disks(&self) -> Result<Vec<Snapshot>, Violation> {
        Ok(Vec::new())
    }

    /// Creates what starts the nodes on the [`initial_disks`](Self::initial_disks). Called once for each run.
    #[doc(hidden)]
    fn launcher(&self, _machines: &[Machine]) -> Option<Arc<dyn Launcher>> {
        None
    }

    /// Creates the continuous backup of all nodes. Called once for each run.
    #[doc(hidden)]
    fn backup(&self) -> Option<quorate::BackupConfig> {
        None
    }

    /// Whether the run may enable authentication. Its nodes then get a peer token, without which they could not join.
    #[doc(hidden)]
    fn may_have_users(&self) -> bool {
        self.machine().authentication().is_some()
    }

    /// Creates the client API of a node.
    fn serve(&self, node: &Node<SimPlatform>) -> Self::Service;

    /// Draws an operation.
    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Self::Op;

    /// Makes a drawn operation conditional on the client's memory, as often as the workload says.
    fn hang(&self, op: Self::Op, _memory: &Self::Memory, _workload: &Workload, _rng: &mut SplitMix) -> Self::Op {
        op
    }

    /// Remembers an outcome.
    fn remember(&self, _memory: &mut Self::Memory, _op: &Self::Op, _outcome: &Self::Outcome) {}

    /// The retry of an operation of unknown outcome: a new operation, since the old one may still take effect.
    fn again(&self, op: Self::Op, workload: &Workload, serials: &mut Serials) -> Self::Op;

    /// A write that must succeed through every node of a healed cluster.
    fn probe_write(&self, rng: &mut SplitMix, serials: &mut Serials) -> Self::Op;

    /// A linearizable read that must succeed through every node of a healed cluster. It should cover much of the state.
    fn probe_read(&self, rng: &mut SplitMix, serials: &mut Serials) -> Option<Self::Op>;

    /// Operations that run once, concurrently and through different nodes, after the cluster has recovered. The
    /// checker can require that they make progress: for example, that a waiter gets a lock that is released.
    fn final_ops(&self, _rng: &mut SplitMix, _serials: &mut Serials) -> Vec<Self::Op> {
        Vec::new()
    }

    /// The operation that makes an operator's request through the client API; `None` to call the [`Node`] directly. It
    /// is recorded in the history, as one of client 0.
    fn operator_op(&self, _request: &OperatorRequest, _rng: &mut SplitMix, _serials: &mut Serials) -> Option<Self::Op> {
        None
    }

    /// Whether the request of an [`operator_op`](Self::operator_op) has succeeded. A rejected one is done too.
    fn is_granted(outcome: &Self::Outcome) -> bool {
        Self::fate(outcome) == OpStatus::Done
    }

    /// Whether an operation may change the state.
    fn is_write(op: &Self::Op) -> bool;

    /// Whether an operation waited for the response to a write when its node's process ended. An operation that
    /// consists of several requests may have been between two of them.
    fn has_write_in_flight(op: &Self::Op) -> bool {
        Self::is_write(op)
    }

    /// What a client may conclude from an outcome.
    fn fate(outcome: &Self::Outcome) -> OpStatus;

    /// Sends an operation to a node. Runs in the node's process.
    fn ask(service: Self::Service, op: Self::Op) -> impl Future<Output = OpResponse<Self::Outcome>> + Send + 'static;

    /// An orchestrator's liveness and readiness probe; `None` if there is no response. Runs in the node's process.
    fn probe(service: Self::Service) -> impl Future<Output = Option<Health>> + Send + 'static;

    /// An operator's health check; `None` if the subject has none. Runs in the node's process.
    #[doc(hidden)]
    fn health_report(_service: Self::Service) -> impl Future<Output = Option<HealthReport>> + Send + 'static {
        async { None }
    }

    /// Formats a command for a recorded run.
    fn command_in_words(command: &Bytes) -> String {
        format!("a command of {} B", command.len())
    }

    /// Formats a response for a recorded run.
    fn response_in_words(response: &Bytes) -> String {
        format!("a response of {} B", response.len())
    }

    /// What the trace hashes of an operation. It is built for every operation. If it differs from `Display`, that is
    /// called only to report or to record a run.
    fn op_fingerprint(op: &Self::Op) -> String {
        op.to_string()
    }

    /// What the trace hashes of an outcome. See [`op_fingerprint`](Self::op_fingerprint).
    fn outcome_fingerprint(outcome: &Self::Outcome) -> String {
        outcome.to_string()
    }

    /// The state's revision in an outcome, if it has one. Every effective write increments the revision.
    fn revision(_outcome: &Self::Outcome) -> Option<u64> {
        None
    }

    /// Checks the client history against the applied commands, in log order.
    fn judge(&self, history: &[Operation<Self::Op, Self::Outcome>], log: &Applied) -> CheckResult;

    /// Like [`judge`](Self::judge), for a subject that needs to know more about the log.
    fn check_run(&self, history: &[Operation<Self::Op, Self::Outcome>], log: &RunLog) -> CheckResult {
        self.judge(history, &log.applied)
    }

    /// Continues a run without violations after its machines are switched off: for example, restores a backup on a new
    /// machine. It must kill the machines that it adds. Its result is added to that of the run.
    fn epilogue(
        &self,
        _world: &World,
        _history: &[Operation<Self::Op, Self::Outcome>],
        _log: &RunLog,
    ) -> impl Future<Output = CheckResult> {
        async { CheckResult::default() }
    }
}

/// A [`Subject`]'s formatters for commands and responses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Formatters {
    pub(crate) command: fn(&Bytes) -> String,
    pub(crate) response: fn(&Bytes) -> String,
}

impl Formatters {
    pub(crate) fn of<S: Subject>() -> Self {
        Self { command: S::command_in_words, response: S::response_in_words }
    }
}
