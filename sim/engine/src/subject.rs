//! What is under test: a state machine, the interface through which clients reach it, their operations, and the right answers.
//!
//! Everything else of a run (nodes, faults, disks, network, the oracles inside the nodes) is the same whatever the
//! state machine does. [`crate::harness`] makes a [`Subject`] from a machine and its model. A program with its own interface in
//! front of the machine, as Quorate's server, implements [`Subject`] itself.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate::{Health, Node};
use quorate_check::history::{Operation, Violation};
use quorate_core::{LogId, StateMachine, Work};

use crate::SplitMix;
use crate::cost::{ApplyCall, Costs};
use crate::plan::Workload;
use crate::platform::SimPlatform;

/// Numbers the operations of one client, so that each has its own number.
#[derive(Clone, Debug)]
pub struct Serials {
    /// The client; 0 for the one that checks whether the cluster has healed.
    pub client: u64,
    last: u64,
}

impl Serials {
    /// The numbers of a client's operations.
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
    /// It was answered.
    Done,
    /// It had no effect and never will have.
    NotApplied,
    /// It takes effect at some time, or never.
    Unknown,
}

/// What a node answered.
#[derive(Clone, Debug)]
pub struct OpResponse<A> {
    /// What the client learnt.
    pub outcome: A,
    /// Whether a write was refused because a disk was full.
    pub disk_full: bool,
}

/// A command that at least one replica has reported as applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Its place in the log.
    pub at: LogId,
    /// The cluster's time there.
    pub time: Duration,
    /// What the state machine was given.
    pub command: Bytes,
    /// What it answered.
    pub response: Bytes,
}

/// What was applied, in the order of the log.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// The commands of clients.
    pub commands: Vec<Committed>,
    /// The entries that only brought the time: [`StateMachine::on_deadline`] was called there.
    pub ticks: Vec<(LogId, Duration)>,
}

/// The [version](quorate_core::Context::version) that the members had agreed on at each command and tick, by its index in the log.
pub type VersionsByIndex = BTreeMap<u64, u32>;

/// The result of judging a history.
#[derive(Clone, Debug, Default)]
pub struct CheckResult {
    /// The first property that does not hold.
    pub violation: Option<Violation>,
    /// How often clients met a situation that a sweep must have reached.
    pub reached: BTreeMap<&'static str, u64>,
    /// Acknowledged writes: the index of the operation, and that of its command in the log.
    pub written: Vec<(usize, u64)>,
}

/// See the module.
pub trait Subject: Clone + Send + Sync + 'static {
    /// What clients call: made by each client for each process that it talks to.
    type Service: Clone + Send + 'static;
    /// What a client asks for.
    type Op: Clone + Debug + Display + Send + Sync + 'static;
    /// What a client learns; the default is that the outcome is unknown.
    type Outcome: Clone + Debug + Display + Default + Send + 'static;
    /// What a client remembers of its operations.
    type Memory: Default + Send;

    /// The outcome of an operation that never reached a node.
    const NOT_APPLIED: Self::Outcome;

    /// The [version](StateMachine::version) of the machine in the oldest programs that a run has.
    const FIRST_VERSION: u32 = 0;

    /// The same, for a subject whose runs begin at different versions.
    fn first_version(&self) -> u32 {
        Self::FIRST_VERSION
    }

    /// The state machine of a process that starts.
    fn machine(&self) -> Arc<dyn StateMachine>;

    /// The price of work, and its limits.
    fn costs(&self) -> Costs {
        Costs::default()
    }

    /// The work limit of one call of the state machine, for a subject whose limit depends on the command. It is only checked if
    /// [`costs`](Self::costs) sets a price or a limit.
    fn work_max(&self, _call: &ApplyCall<'_>) -> Work {
        self.costs().command_max
    }

    /// The interface to a node.
    fn serve(&self, node: &Node<SimPlatform>) -> Self::Service;

    /// Draws an operation.
    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Self::Op;

    /// Makes an operation that was drawn depend on what the client remembers, in as many cases as the workload says.
    fn hang(&self, op: Self::Op, _memory: &Self::Memory, _workload: &Workload, _rng: &mut SplitMix) -> Self::Op {
        op
    }

    /// Remembers an outcome.
    fn remember(&self, _memory: &mut Self::Memory, _op: &Self::Op, _outcome: &Self::Outcome) {}

    /// Another operation in place of one whose outcome stayed unknown: a new one, since the old one may still take effect.
    fn again(&self, op: Self::Op, workload: &Workload, serials: &mut Serials) -> Self::Op;

    /// A write that must succeed through every node of a healed cluster.
    fn probe_write(&self, rng: &mut SplitMix, serials: &mut Serials) -> Self::Op;

    /// A linearizable read that must succeed through every node of a healed cluster: the more it shows, the better.
    fn probe_read(&self, rng: &mut SplitMix, serials: &mut Serials) -> Option<Self::Op>;

    /// Whether an operation may change the state.
    fn is_write(op: &Self::Op) -> bool;

    /// What a client may conclude from an outcome.
    fn fate(outcome: &Self::Outcome) -> OpStatus;

    /// Asks a node. Runs in its process.
    fn ask(service: Self::Service, op: Self::Op) -> impl Future<Output = OpResponse<Self::Outcome>> + Send + 'static;

    /// What an orchestrator learns that asks the node whether to restart it, and whether to send it requests; `None` if there is no
    /// answer. Runs in its process.
    fn probe(service: Self::Service) -> impl Future<Output = Option<Health>> + Send + 'static;

    /// A command in words, for people who read a recorded run.
    fn command_in_words(command: &Bytes) -> String {
        format!("a command of {} B", command.len())
    }

    /// What the state machine answered, in words, for the same readers.
    fn response_in_words(response: &Bytes) -> String {
        format!("an answer of {} B", response.len())
    }

    /// The revision of the state at which a client was answered, if the outcome has it: every write that takes effect makes
    /// the next one.
    fn revision(_outcome: &Self::Outcome) -> Option<u64> {
        None
    }

    /// Judges what clients saw by the commands that were applied, in the order of the log.
    fn judge(&self, history: &[Operation<Self::Op, Self::Outcome>], log: &Applied) -> CheckResult;

    /// The same, for a subject that also needs the version of the machine at each command and tick.
    fn check_with_versions(
        &self,
        history: &[Operation<Self::Op, Self::Outcome>],
        log: &Applied,
        _versions: &VersionsByIndex,
    ) -> CheckResult {
        self.judge(history, log)
    }
}

/// The commands and responses of replicas, in the words of a [`Subject`].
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
