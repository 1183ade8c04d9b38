//! Clients of the REST API that give every write an `Idempotency-Key`, and send it again at any node: above all if its outcome is unknown.

mod client;
mod op;
mod rules;

use std::sync::Arc;

use axum::Router;
use quorate::{Health, Node};
use quorate_core::StateMachine;
use quorate_kv::{Limits, Once};
use quorate_sim::plan::{Plan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::ReportOf;
use quorate_sim::subject::{Answer, Applied, Fate, Judgement, Serials, Subject};
use quorate_sim::{Recorded, SplitMix};

use crate::variant::Variant;
use op::{Kind, Op, Operation, Outcome, Write};
pub use rules::REACHED;

/// These clients, as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Retries(Variant);

impl Retries {
    /// The subject as a plan sets it up.
    pub fn of(plan: &Plan) -> Self {
        Self(Variant::of(plan).unwrap_or_default())
    }
}

/// A run, and its verdict.
pub type Report = ReportOf<Retries>;

/// Runs a plan: [`quorate_sim::run::run`], compiled only once for all callers.
pub fn run(plan: &Plan, trace_keep: usize) -> Report {
    quorate_sim::run::run(&Retries::of(plan), plan, trace_keep)
}

/// Runs a plan and also returns everything that happened: [`quorate_sim::run::record`].
pub fn record(plan: &Plan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record(&Retries::of(plan), plan)
}

/// The writes that a client may send again.
#[derive(Debug, Default)]
pub struct Memory {
    unknown: Vec<Write>,
    answered: Vec<Write>,
}

impl Subject for Retries {
    type Service = Router;
    type Op = Op;
    type Outcome = Outcome;
    type Memory = Memory;

    const NOT_APPLIED: Outcome = Outcome::Failed;
    const FIRST_VERSION: u32 = Once::VERSION;

    fn first_version(&self) -> u32 {
        self.0.first_version(Self::FIRST_VERSION)
    }

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(quorate_kv::Kv)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Router {
        quorate_server::app_within(node.clone(), Limits::default(), self.0.budgets(node))
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        if rng.chance(50) {
            return Op::List;
        }
        let kind = Kind::ALL[rng.below(Kind::ALL.len() as u64) as usize];
        Op::Write(Write::new(kind, serials, workload.padding_bytes))
    }

    fn hang(&self, op: Op, memory: &Memory, _workload: &Workload, rng: &mut SplitMix) -> Op {
        let mut one_of = |writes: &[Write], per_mille| {
            (!writes.is_empty() && rng.chance(per_mille)).then(|| writes[rng.below(writes.len() as u64) as usize])
        };
        let repeat = one_of(&memory.unknown, 600).or_else(|| one_of(&memory.answered, 150)).map(Op::Write);
        repeat.or_else(|| one_of(&memory.answered, 30).map(Op::Reuse)).unwrap_or(op)
    }

    fn remember(&self, memory: &mut Memory, op: &Op, outcome: &Outcome) {
        let Op::Write(write) = op else { return };
        match outcome {
            Outcome::Unknown if !memory.unknown.contains(write) => memory.unknown.push(*write),
            Outcome::Answered { .. } => {
                memory.unknown.retain(|other| other != write);
                memory.answered.push(*write);
            }
            _ => {}
        }
    }

    fn again(&self, op: Op, _workload: &Workload, _serials: &mut Serials) -> Op {
        op
    }

    fn probe_write(&self, _rng: &mut SplitMix, serials: &mut Serials) -> Op {
        Op::Write(Write::new(Kind::Put, serials, 0))
    }

    fn probe_read(&self, _rng: &mut SplitMix, _serials: &mut Serials) -> Option<Op> {
        Some(Op::List)
    }

    fn is_write(op: &Op) -> bool {
        !matches!(op, Op::List)
    }

    fn fate(outcome: &Outcome) -> Fate {
        match outcome {
            Outcome::Failed => Fate::NotApplied,
            Outcome::Unknown => Fate::Unknown,
            _ => Fate::Done,
        }
    }

    async fn ask(app: Router, op: Op) -> Answer<Outcome> {
        client::ask(app, op).await
    }

    async fn probe(app: Router) -> Option<Health> {
        crate::kv::Kv::probe(app).await
    }

    fn judge(&self, history: &[Operation], _log: &Applied) -> Judgement {
        rules::judge(history)
    }
}
