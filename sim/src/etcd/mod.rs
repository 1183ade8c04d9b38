//! The etcd workload (`--api etcd`), which uses the production gRPC services. Its clients behave like Kubernetes: they
//! create, update and delete with transactions, list in pages, watch from the list's revision, and compact.

mod client;
mod client_state;
mod draw;
mod keep_alive;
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
use quorate_sim::plan::{RunPlan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::RunReportOf;
use quorate_sim::subject::{Applied, CheckResult, OpResponse, OpStatus, Serials, Subject};
use quorate_sim::{Recorded, SplitMix};

use crate::variant::ServerVariant;
use client_state::ClientState;
pub use rules::COVERAGE_MIN;

/// The store behind etcd's API, as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct EtcdSubject(ServerVariant);

impl EtcdSubject {
    /// The subject as configured by `plan`.
    pub fn of(plan: &RunPlan) -> Self {
        Self(ServerVariant::of(plan).unwrap_or_default())
    }
}

/// The services of a node.
#[derive(Clone)]
pub struct EtcdServices {
    node: Node<SimPlatform>,
    etcd: Router,
}

/// The report of a run.
pub type Report = RunReportOf<EtcdSubject>;

/// Runs a plan against the store: [`quorate_sim::run::run_plan`], compiled only once for all callers.
pub fn run(plan: &RunPlan, trace_keep: usize) -> Report {
    quorate_sim::run::run_plan(&EtcdSubject::of(plan), plan, trace_keep)
}

/// Runs a plan and also returns its trace: [`quorate_sim::run::record_plan`].
pub fn record(plan: &RunPlan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record_plan(&EtcdSubject::of(plan), plan)
}

impl Subject for EtcdSubject {
    type Service = EtcdServices;
    type Op = Op;
    type Outcome = Outcome;
    type Memory = ClientState;

    const NOT_APPLIED: Outcome = Outcome::NotApplied;
    /// Machine version 0 has no transactions.
    const FIRST_VERSION: u32 = 1;

    fn first_version(&self) -> u32 {
        self.0.first_version(Self::FIRST_VERSION)
    }

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(kv::Kv)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> EtcdServices {
        EtcdServices { node: node.clone(), etcd: quorate_server::etcd_with_budgets(node.clone(), self.0.budgets(node)) }
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        draw::draw(workload, rng, serials)
    }

    fn hang(&self, op: Op, state: &ClientState, workload: &Workload, rng: &mut SplitMix) -> Op {
        draw::fill_in(op, state, workload, rng)
    }

    fn remember(&self, state: &mut ClientState, op: &Op, outcome: &Outcome) {
        state.update(op, outcome);
    }

    fn again(&self, op: Op, workload: &Workload, serials: &mut Serials) -> Op {
        draw::retry(op, workload, serials)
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

    fn fate(outcome: &Outcome) -> OpStatus {
        match outcome {
            Outcome::NotApplied => OpStatus::NotApplied,
            Outcome::Unknown => OpStatus::Unknown,
            _ => OpStatus::Done,
        }
    }

    async fn ask(services: EtcdServices, op: Op) -> OpResponse<Outcome> {
        client::execute(services, op).await
    }

    async fn probe(services: EtcdServices) -> Option<Health> {
        Some(services.node.health())
    }

    fn command_in_words(command: &Bytes) -> String {
        let write = kv::KvCommand::decode(command).ok().and_then(|command| translate::write(&command));
        write.map_or_else(|| format!("a command of {} B", command.len()), |write| write.to_string())
    }

    fn response_in_words(response: &Bytes) -> String {
        let reply = kv::KvResponse::decode(response).ok().and_then(|reply| translate::write_response(&reply));
        reply.map_or_else(|| format!("a response of {} B", response.len()), |reply| reply.to_string())
    }

    fn revision(outcome: &Outcome) -> Option<u64> {
        match outcome {
            Outcome::Written(response) => Some(response.revision),
            _ => None,
        }
    }

    fn judge(&self, history: &[Operation], log: &Applied) -> CheckResult {
        rules::check_run(history, log)
    }
}
