//! Clients of etcd's API whose requests are large compared with the server's budgets. Their work is [metered](quorate_sim::cost), and takes time.
//!
//! ```text
//! draw, memory ─► op ─► requests ─► client, herd ─► node ─► the meter: limits
//!                                        │            │ the log
//!                                        ▼            ▼
//!                                rules, watchers ◄─ past: events, history, leases
//! ```

mod client;
mod draw;
mod herd;
mod limits;
mod memory;
mod op;
mod past;
mod requests;
mod rules;
mod watchers;

use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use quorate::{Health, Node, Work};
use quorate_core::StateMachine;
use quorate_sim::cost::{Call, Costs};
use quorate_sim::plan::{Plan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::ReportOf;
use quorate_sim::subject::{Answer, Applied, Fate, Judgement, Serials, Subject, Versions};
use quorate_sim::{Recorded, SplitMix};

pub(crate) use draw::adapt;
use memory::Memory;
use op::{Kind, Op, Operation, Outcome};
pub use rules::REACHED;

/// These clients, as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost;

/// A run, and its verdict.
pub type Report = ReportOf<Cost>;

/// Runs a plan: [`quorate_sim::run::run`], compiled only once for all callers.
pub fn run(plan: &Plan, trace_keep: usize) -> Report {
    quorate_sim::run::run(&Cost, plan, trace_keep)
}

/// Runs a plan and also returns everything that happened: [`quorate_sim::run::record`].
pub fn record(plan: &Plan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record(&Cost, plan)
}

impl Subject for Cost {
    type Service = (Node<SimPlatform>, Router);
    type Op = Op;
    type Outcome = Outcome;
    type Memory = Memory;

    const NOT_APPLIED: Outcome = Outcome::Failed;
    const FIRST_VERSION: u32 = quorate_kv::BOUNDED;

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(quorate_kv::Kv)
    }

    fn costs(&self) -> Costs {
        limits::costs()
    }

    fn work_max(&self, call: &Call<'_>) -> Work {
        limits::work_max(call)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Self::Service {
        (node.clone(), quorate_server::etcd_within(node.clone(), limits::budgets()))
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        Op::new(draw::draw(workload, rng), serials)
    }

    fn hang(&self, op: Op, memory: &Memory, workload: &Workload, rng: &mut SplitMix) -> Op {
        memory.complete(op, workload, rng)
    }

    fn remember(&self, memory: &mut Memory, op: &Op, outcome: &Outcome) {
        memory.remember(op, outcome);
    }

    fn again(&self, op: Op, _workload: &Workload, serials: &mut Serials) -> Op {
        Op { is_follow_up: op.is_follow_up, ..Op::new(op.kind, serials) }
    }

    fn probe_write(&self, _rng: &mut SplitMix, serials: &mut Serials) -> Op {
        Op::new(Kind::Put, serials)
    }

    fn probe_read(&self, _rng: &mut SplitMix, serials: &mut Serials) -> Option<Op> {
        Some(Op::new(Kind::Get, serials))
    }

    fn is_write(op: &Op) -> bool {
        !matches!(op.kind, Kind::Get | Kind::List { .. } | Kind::Read { .. } | Kind::Watch(_) | Kind::Defragment)
    }

    fn fate(outcome: &Outcome) -> Fate {
        match outcome {
            Outcome::Failed => Fate::NotApplied,
            Outcome::Unknown => Fate::Unknown,
            _ => Fate::Done,
        }
    }

    async fn ask((node, etcd): Self::Service, op: Op) -> Answer<Outcome> {
        client::ask(&node, &etcd, &op).await
    }

    async fn probe((node, _): Self::Service) -> Option<Health> {
        Some(node.health())
    }

    fn command_in_words(command: &Bytes) -> String {
        requests::in_words(command)
    }

    fn judge(&self, history: &[Operation], log: &Applied) -> Judgement {
        self.judge_with_versions(history, log, &Versions::new())
    }

    fn judge_with_versions(&self, history: &[Operation], log: &Applied, versions: &Versions) -> Judgement {
        rules::judge(history, log, versions)
    }
}
