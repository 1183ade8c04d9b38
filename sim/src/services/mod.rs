//! The services workload (`--api services`): etcd's locks, elections, members, alarms and hashes, via the JSON gateway.
//!
//! ```text
//! draw ─► op ─► client ─► gateway ─► node
//!                 │                    │ the log
//!                 ▼                    ▼
//!          rules: queues, members ◄─ mvcc: the keys at every revision, and the quota
//! ```

mod client;
mod draw;
mod gateway;
pub mod joining;
mod members;
mod mvcc;
mod op;
mod queues;
mod rules;

use std::sync::Arc;

use quorate::{Health, Node};
use quorate_core::StateMachine;
use quorate_sim::plan::{RunPlan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::RunReportOf;
use quorate_sim::subject::{Applied, CheckResult, OpResponse, OpStatus, Serials, Subject, VersionsByIndex};
use quorate_sim::{Recorded, SplitMix};

use crate::variant::ServerVariant;
use draw::ClientState;
use gateway::GatewayClient;
use op::{Op, Operation, Outcome};
pub use rules::COVERAGE_MIN;

/// The services workload as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ServicesSubject(ServerVariant);

impl ServicesSubject {
    /// The subject as configured by `plan`.
    pub fn of(plan: &RunPlan) -> Self {
        Self(ServerVariant::of(plan).unwrap_or_default())
    }
}

/// The report of a run.
pub type Report = RunReportOf<ServicesSubject>;

/// Runs a plan: [`quorate_sim::run::run_plan`], compiled only once for all callers.
pub fn run(plan: &RunPlan, trace_keep: usize) -> Report {
    quorate_sim::run::run_plan(&ServicesSubject::of(plan), plan, trace_keep)
}

/// Runs a plan and also returns its trace: [`quorate_sim::run::record_plan`].
pub fn record(plan: &RunPlan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record_plan(&ServicesSubject::of(plan), plan)
}

impl Subject for ServicesSubject {
    type Service = GatewayClient;
    type Op = Op;
    type Outcome = Outcome;
    type Memory = ClientState;

    const NOT_APPLIED: Outcome = Outcome::Failed;
    const FIRST_VERSION: u32 = mvcc::VERSION;

    fn first_version(&self) -> u32 {
        self.0.first_version(Self::FIRST_VERSION)
    }

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(quorate_kv::Kv)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> GatewayClient {
        GatewayClient::new(node.clone(), self.0.budgets(node))
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        draw::draw(workload, rng, serials)
    }

    fn hang(&self, op: Op, state: &ClientState, _workload: &Workload, rng: &mut SplitMix) -> Op {
        state.fill_in(op, rng)
    }

    fn remember(&self, state: &mut ClientState, op: &Op, outcome: &Outcome) {
        state.update(op, outcome);
    }

    fn again(&self, op: Op, _workload: &Workload, _serials: &mut Serials) -> Op {
        op
    }

    /// A write that needs no space, since an alarm may still be active.
    fn probe_write(&self, _rng: &mut SplitMix, _serials: &mut Serials) -> Op {
        Op::Unlock("nothing".to_owned())
    }

    fn probe_read(&self, _rng: &mut SplitMix, _serials: &mut Serials) -> Option<Op> {
        Some(Op::List)
    }

    fn is_write(op: &Op) -> bool {
        op.is_write()
    }

    fn fate(outcome: &Outcome) -> OpStatus {
        match outcome {
            Outcome::Failed => OpStatus::NotApplied,
            Outcome::Unknown => OpStatus::Unknown,
            _ => OpStatus::Done,
        }
    }

    async fn ask(gateway: GatewayClient, op: Op) -> OpResponse<Outcome> {
        client::execute(gateway, op).await
    }

    async fn probe(gateway: GatewayClient) -> Option<Health> {
        Some(gateway.node.health())
    }

    fn judge(&self, history: &[Operation], log: &Applied) -> CheckResult {
        self.check_with_versions(history, log, &VersionsByIndex::new())
    }

    fn check_with_versions(&self, history: &[Operation], log: &Applied, versions: &VersionsByIndex) -> CheckResult {
        rules::check_run(history, log, versions)
    }
}
