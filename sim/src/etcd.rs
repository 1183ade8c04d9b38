//! The same store as clients of etcd's API see it, reached through production's gRPC services. They do what Kubernetes does: they create, update and
//! delete with transactions, list in pages, watch from there on, and compact what is old.

mod client;
mod draw;
mod memory;
mod renewal;
mod rules;
mod translate;
mod watch;

use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use quorate::{Health, Node};
use quorate_check::etcd::{Op, Operation, Outcome};
use quorate_core::StateMachine;
use quorate_kv as kv;
use quorate_sim::plan::{Plan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::ReportOf;
use quorate_sim::subject::{Answer, Applied, Fate, Judgement, Serials, Subject};
use quorate_sim::{Recorded, SplitMix};

use crate::variant::Variant;
use memory::Memory;
pub use rules::REACHED;

/// The store behind etcd's API, as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Etcd(Variant);

impl Etcd {
    /// The subject as a plan sets it up.
    pub fn of(plan: &Plan) -> Self {
        Self(Variant::of(plan).unwrap_or_default())
    }
}

/// The services of a node.
#[derive(Clone)]
pub struct Services {
    node: Node<SimPlatform>,
    etcd: Router,
}

/// A run of the store, and its verdict.
pub type Report = ReportOf<Etcd>;

/// Runs a plan against the store: [`quorate_sim::run::run`], compiled only once for all callers.
pub fn run(plan: &Plan, trace_keep: usize) -> Report {
    quorate_sim::run::run(&Etcd::of(plan), plan, trace_keep)
}

/// Runs a plan and also returns everything that happened: [`quorate_sim::run::record`].
pub fn record(plan: &Plan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record(&Etcd::of(plan), plan)
}

impl Subject for Etcd {
    type Service = Services;
    type Op = Op;
    type Outcome = Outcome;
    type Memory = Memory;

    const NOT_APPLIED: Outcome = Outcome::NotApplied;
    /// Before, there were no transactions.
    const FIRST_VERSION: u32 = 1;

    fn first_version(&self) -> u32 {
        self.0.first_version(Self::FIRST_VERSION)
    }

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(kv::Kv)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Services {
        Services { node: node.clone(), etcd: quorate_server::etcd_within(node.clone(), self.0.budgets(node)) }
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        draw::draw(workload, rng, serials)
    }

    fn hang(&self, op: Op, memory: &Memory, workload: &Workload, rng: &mut SplitMix) -> Op {
        draw::hang(op, memory, workload, rng)
    }

    fn remember(&self, memory: &mut Memory, op: &Op, outcome: &Outcome) {
        memory.remember(op, outcome);
    }

    fn again(&self, op: Op, workload: &Workload, serials: &mut Serials) -> Op {
        draw::again(op, workload, serials)
    }

    fn probe_write(&self, _rng: &mut SplitMix, serials: &mut Serials) -> Op {
        draw::probe_write(serials)
    }

    fn probe_read(&self, rng: &mut SplitMix, _serials: &mut Serials) -> Option<Op> {
        Some(draw::probe_read(rng))
    }

    fn is_write(op: &Op) -> bool {
        op.is_write()
    }

    fn fate(outcome: &Outcome) -> Fate {
        match outcome {
            Outcome::NotApplied => Fate::NotApplied,
            Outcome::Unknown => Fate::Unknown,
            _ => Fate::Done,
        }
    }

    async fn ask(services: Services, op: Op) -> Answer<Outcome> {
        client::ask(services, op).await
    }

    async fn probe(services: Services) -> Option<Health> {
        Some(services.node.health())
    }

    fn command_in_words(command: &Bytes) -> String {
        let write = kv::Action::decode(command).ok().and_then(|action| translate::write(&action));
        write.map_or_else(|| format!("a command of {} B", command.len()), |write| write.to_string())
    }

    fn response_in_words(response: &Bytes) -> String {
        let answer = kv::Answer::decode(response).ok().and_then(|answer| translate::answer(&answer));
        answer.map_or_else(|| format!("an answer of {} B", response.len()), |answer| answer.to_string())
    }

    fn revision(outcome: &Outcome) -> Option<u64> {
        match outcome {
            Outcome::Written(answer) => Some(answer.revision),
            _ => None,
        }
    }

    fn judge(&self, history: &[Operation], log: &Applied) -> Judgement {
        rules::judge(history, log)
    }
}
