//! The authentication workload (`--api rights`): clients of both APIs send tokens, passwords or no credential while
//! root changes users, roles and permissions. The rules are in [`quorate_check::auth`].

mod client;
mod client_state;
mod draw;
mod etcd;
mod fixtures;
mod op;
mod proto;
mod rest;
mod rules;
mod watch;

use std::sync::Arc;

use axum::Router;
use quorate::{Health, Node};
use quorate_core::StateMachine;
use quorate_kv::Limits;
use quorate_sim::plan::{RunPlan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::RunReportOf;
use quorate_sim::subject::{Applied, CheckResult, OpResponse, OpStatus, Serials, Subject};
use quorate_sim::{Recorded, SplitMix};

use crate::variant::ServerVariant;
use client_state::ClientState;
use op::{Op, Operation, Outcome};
pub use rules::COVERAGE_MIN;

const OPERATIONS_MAX: u32 = 300;

/// The authentication workload as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct AuthSubject(ServerVariant);

impl AuthSubject {
    /// The subject as configured by `plan`.
    pub fn of(plan: &RunPlan) -> Self {
        Self(ServerVariant::of(plan).unwrap_or_default())
    }
}

/// The report of a run.
pub type Report = RunReportOf<AuthSubject>;

/// Runs a plan: [`quorate_sim::run::run_plan`], compiled only once for all callers.
pub fn run(plan: &RunPlan, trace_keep: usize) -> Report {
    quorate_sim::run::run_plan(&AuthSubject::of(plan), plan, trace_keep)
}

/// Runs a plan and also returns its trace: [`quorate_sim::run::record_plan`].
pub fn record(plan: &RunPlan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record_plan(&AuthSubject::of(plan), plan)
}

/// Shortens the bursts of a long workload: an operation has several requests, and each is checked against all changes.
pub(crate) fn limit(workload: &mut Workload) {
    let bursts = workload.clients * workload.bursts_ms.len() as u32;
    workload.burst_ops = workload.burst_ops.min((OPERATIONS_MAX / bursts.max(1)).max(1));
}

impl Subject for AuthSubject {
    type Service = (Node<SimPlatform>, Router);
    type Op = Op;
    type Outcome = Outcome;
    type Memory = ClientState;

    const NOT_APPLIED: Outcome = Outcome::Failed;
    const FIRST_VERSION: u32 = quorate_kv::auth::VERSION;

    fn first_version(&self) -> u32 {
        self.0.first_version(Self::FIRST_VERSION)
    }

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(quorate_kv::Kv)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Self::Service {
        (node.clone(), quorate_server::app_with_budgets(node.clone(), Limits::default(), self.0.budgets(node)))
    }

    fn draw(&self, _workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        draw::draw(rng, serials)
    }

    fn hang(&self, op: Op, state: &ClientState, _workload: &Workload, rng: &mut SplitMix) -> Op {
        state.fill_in(op, rng)
    }

    fn remember(&self, state: &mut ClientState, op: &Op, outcome: &Outcome) {
        state.update(op, outcome);
    }

    fn again(&self, op: Op, _workload: &Workload, serials: &mut Serials) -> Op {
        draw::retry(op, serials)
    }

    fn probe_write(&self, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        draw::probe_write(rng, serials)
    }

    fn probe_read(&self, _rng: &mut SplitMix, _serials: &mut Serials) -> Option<Op> {
        Some(draw::probe_read())
    }

    fn is_write(op: &Op) -> bool {
        op.lanes.iter().flatten().any(|call| call.request.is_write())
    }

    fn fate(outcome: &Outcome) -> OpStatus {
        match outcome {
            Outcome::Responded(_) => OpStatus::Done,
            Outcome::Failed => OpStatus::NotApplied,
            Outcome::Unknown => OpStatus::Unknown,
        }
    }

    async fn ask((node, app): Self::Service, op: Op) -> OpResponse<Outcome> {
        OpResponse { outcome: client::execute(&node, &app, &op).await, disk_full: false }
    }

    async fn probe((_, app): Self::Service) -> Option<Health> {
        crate::kv::KvSubject::probe(app).await
    }

    fn judge(&self, history: &[Operation], _log: &Applied) -> CheckResult {
        rules::check_run(history)
    }
}
