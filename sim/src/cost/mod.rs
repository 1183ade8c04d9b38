//! The cost workload (`--api cost`): clients of etcd's API whose requests are large compared with the server's budgets.
//! Their work is [metered](quorate_sim::cost) and takes simulated time.
//!
//! ```text
//! draw, client_state ─► op ─► requests ─► client, herd ─► node ─► the meter: limits
//!                                              │            │ the log
//!                                              ▼            ▼
//!                                      rules, watchers ◄─ mvcc: events, history, leases
//! ```

mod client;
mod client_state;
mod draw;
mod herd;
mod limits;
mod mvcc;
mod op;
mod requests;
mod rules;
mod watchers;

use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use quorate::{Health, Node, Work};
use quorate_core::StateMachine;
use quorate_sim::cost::{ApplyCall, Costs};
use quorate_sim::plan::{RunPlan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::RunReportOf;
use quorate_sim::subject::{Applied, CheckResult, OpResponse, OpStatus, Serials, Subject, VersionsByIndex};
use quorate_sim::{Recorded, SplitMix};

use client_state::ClientState;
pub(crate) use draw::adapt;
use op::{Op, OpKind, Operation, Outcome};
pub use rules::COVERAGE_MIN;

/// The cost workload as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct CostSubject;

/// The report of a run.
pub type Report = RunReportOf<CostSubject>;

/// Runs a plan: [`quorate_sim::run::run_plan`], compiled only once for all callers.
pub fn run(plan: &RunPlan, trace_keep: usize) -> Report {
    quorate_sim::run::run_plan(&CostSubject, plan, trace_keep)
}

/// Runs a plan and also returns its trace: [`quorate_sim::run::record_plan`].
pub fn record(plan: &RunPlan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record_plan(&CostSubject, plan)
}

impl Subject for CostSubject {
    type Service = (Node<SimPlatform>, Router);
    type Op = Op;
    type Outcome = Outcome;
    type Memory = ClientState;

    const NOT_APPLIED: Outcome = Outcome::Failed;
    const FIRST_VERSION: u32 = quorate_kv::BOUNDED;

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(quorate_kv::Kv)
    }

    fn costs(&self) -> Costs {
        limits::costs()
    }

    fn work_max(&self, call: &ApplyCall<'_>) -> Work {
        limits::work_max(call)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Self::Service {
        (node.clone(), quorate_server::etcd_with_budgets(node.clone(), limits::budgets()))
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        Op::new(draw::draw(workload, rng), serials)
    }

    fn hang(&self, op: Op, state: &ClientState, workload: &Workload, rng: &mut SplitMix) -> Op {
        state.fill_in(op, workload, rng)
    }

    fn remember(&self, state: &mut ClientState, op: &Op, outcome: &Outcome) {
        state.update(op, outcome);
    }

    fn again(&self, op: Op, _workload: &Workload, serials: &mut Serials) -> Op {
        Op { is_follow_up: op.is_follow_up, ..Op::new(op.kind, serials) }
    }

    fn probe_write(&self, _rng: &mut SplitMix, serials: &mut Serials) -> Op {
        Op::new(OpKind::Put, serials)
    }

    fn probe_read(&self, _rng: &mut SplitMix, serials: &mut Serials) -> Option<Op> {
        Some(Op::new(OpKind::Get, serials))
    }

    fn is_write(op: &Op) -> bool {
        !matches!(
            op.kind,
            OpKind::Get | OpKind::List { .. } | OpKind::Read { .. } | OpKind::Watch(_) | OpKind::Defragment
        )
    }

    fn fate(outcome: &Outcome) -> OpStatus {
        match outcome {
            Outcome::Failed => OpStatus::NotApplied,
            Outcome::Unknown => OpStatus::Unknown,
            _ => OpStatus::Done,
        }
    }

    async fn ask((node, etcd): Self::Service, op: Op) -> OpResponse<Outcome> {
        client::execute(&node, &etcd, &op).await
    }

    async fn probe((node, _): Self::Service) -> Option<Health> {
        Some(node.health())
    }

    fn command_in_words(command: &Bytes) -> String {
        requests::describe(command)
    }

    fn judge(&self, history: &[Operation], log: &Applied) -> CheckResult {
        self.check_with_versions(history, log, &VersionsByIndex::new())
    }

    fn check_with_versions(&self, history: &[Operation], log: &Applied, versions: &VersionsByIndex) -> CheckResult {
        rules::check_run(history, log, versions)
    }
}
