//! The idempotency workload (`--api retries`): REST clients give every write an `Idempotency-Key` and retry it at any
//! node, especially if its outcome is unknown.

mod client;
mod op;
mod rules;

use std::sync::Arc;

use axum::Router;
use quorate::{Health, Node};
use quorate_core::StateMachine;
use quorate_kv::{IdempotentCommand, Limits};
use quorate_sim::plan::{RunPlan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::RunReportOf;
use quorate_sim::subject::{Applied, CheckResult, OpResponse, OpStatus, Serials, Subject};
use quorate_sim::{Recorded, SplitMix};

use crate::variant::ServerVariant;
use op::{KeyedWrite, Op, Operation, Outcome, WriteKind};
pub use rules::COVERAGE_MIN;

/// The idempotency workload as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct RetrySubject(ServerVariant);

impl RetrySubject {
    /// The subject as configured by `plan`.
    pub fn of(plan: &RunPlan) -> Self {
        Self(ServerVariant::of(plan).unwrap_or_default())
    }
}

/// The report of a run.
pub type Report = RunReportOf<RetrySubject>;

/// Runs a plan: [`quorate_sim::run::run_plan`], compiled only once for all callers.
pub fn run(plan: &RunPlan, trace_keep: usize) -> Report {
    quorate_sim::run::run_plan(&RetrySubject::of(plan), plan, trace_keep)
}

/// Runs a plan and also returns its trace: [`quorate_sim::run::record_plan`].
pub fn record(plan: &RunPlan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record_plan(&RetrySubject::of(plan), plan)
}

/// The writes that a client may retry.
#[derive(Debug, Default)]
pub struct ClientState {
    unknown: Vec<KeyedWrite>,
    completed: Vec<KeyedWrite>,
}

impl Subject for RetrySubject {
    type Service = Router;
    type Op = Op;
    type Outcome = Outcome;
    type Memory = ClientState;

    const NOT_APPLIED: Outcome = Outcome::Failed;
    const FIRST_VERSION: u32 = IdempotentCommand::VERSION;

    fn first_version(&self) -> u32 {
        self.0.first_version(Self::FIRST_VERSION)
    }

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(quorate_kv::Kv)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Router {
        quorate_server::app_with_budgets(node.clone(), Limits::default(), self.0.budgets(node))
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        if rng.chance(50) {
            return Op::List;
        }
        let kind = WriteKind::ALL[rng.below(WriteKind::ALL.len() as u64) as usize];
        Op::Write(KeyedWrite::new(kind, serials, workload.padding_bytes))
    }

    fn hang(&self, op: Op, state: &ClientState, _workload: &Workload, rng: &mut SplitMix) -> Op {
        let mut one_of = |writes: &[KeyedWrite], per_mille| {
            (!writes.is_empty() && rng.chance(per_mille)).then(|| writes[rng.below(writes.len() as u64) as usize])
        };
        let retry = one_of(&state.unknown, 600).or_else(|| one_of(&state.completed, 150)).map(Op::Write);
        retry.or_else(|| one_of(&state.completed, 30).map(Op::Reuse)).unwrap_or(op)
    }

    fn remember(&self, state: &mut ClientState, op: &Op, outcome: &Outcome) {
        let Op::Write(write) = op else { return };
        match outcome {
            Outcome::Unknown if !state.unknown.contains(write) => state.unknown.push(*write),
            Outcome::Responded { .. } => {
                state.unknown.retain(|other| other != write);
                state.completed.push(*write);
            }
            _ => {}
        }
    }

    fn again(&self, op: Op, _workload: &Workload, _serials: &mut Serials) -> Op {
        op
    }

    fn probe_write(&self, _rng: &mut SplitMix, serials: &mut Serials) -> Op {
        Op::Write(KeyedWrite::new(WriteKind::Put, serials, 0))
    }

    fn probe_read(&self, _rng: &mut SplitMix, _serials: &mut Serials) -> Option<Op> {
        Some(Op::List)
    }

    fn is_write(op: &Op) -> bool {
        !matches!(op, Op::List)
    }

    fn fate(outcome: &Outcome) -> OpStatus {
        match outcome {
            Outcome::Failed => OpStatus::NotApplied,
            Outcome::Unknown => OpStatus::Unknown,
            _ => OpStatus::Done,
        }
    }

    async fn ask(app: Router, op: Op) -> OpResponse<Outcome> {
        client::execute(app, op).await
    }

    async fn probe(app: Router) -> Option<Health> {
        crate::kv::KvSubject::probe(app).await
    }

    fn judge(&self, history: &[Operation], _log: &Applied) -> CheckResult {
        rules::check_run(history)
    }
}
