//! Runs a plan with the workload that it names.

use quorate_sim::explain::{Effort, Explanation};
use quorate_sim::plan::RunPlan;
use quorate_sim::shrink::{self, Failure};
use quorate_sim::{Recorded, explain, timeline};

use crate::api::Api;
use crate::replay::commands;
use crate::{auth, cost, etcd, kv, retries, services};

/// The report of any workload, with the history as text.
pub type Report = quorate_sim::run::RunReport<String>;

/// Runs a plan. The last `trace_keep` events are kept as text.
pub fn run(plan: &RunPlan, trace_keep: usize) -> Report {
    match Api::of(plan) {
        Ok(Api::Etcd) => etcd::run(plan, trace_keep).into_text(),
        Ok(Api::Services) => services::run(plan, trace_keep).into_text(),
        Ok(Api::Retries) => retries::run(plan, trace_keep).into_text(),
        Ok(Api::Rights) => auth::run(plan, trace_keep).into_text(),
        Ok(Api::Cost) => cost::run(plan, trace_keep).into_text(),
        _ => kv::run(plan, trace_keep).into_text(),
    }
}

/// Runs a plan, and also returns its trace.
pub fn record(plan: &RunPlan) -> (Report, Vec<Recorded>) {
    match Api::of(plan) {
        Ok(Api::Etcd) => {
            let (report, recorded) = etcd::record(plan);
            (report.into_text(), recorded)
        }
        Ok(Api::Services) => {
            let (report, recorded) = services::record(plan);
            (report.into_text(), recorded)
        }
        Ok(Api::Retries) => {
            let (report, recorded) = retries::record(plan);
            (report.into_text(), recorded)
        }
        Ok(Api::Rights) => {
            let (report, recorded) = auth::record(plan);
            (report.into_text(), recorded)
        }
        Ok(Api::Cost) => {
            let (report, recorded) = cost::record(plan);
            (report.into_text(), recorded)
        }
        _ => {
            let (report, recorded) = kv::record(plan);
            (report.into_text(), recorded)
        }
    }
}

/// Runs a plan, and returns its failure, if any.
pub fn failure(plan: &RunPlan) -> Option<Failure<String>> {
    match Api::of(plan) {
        Ok(Api::Etcd) => shrink::failure_of(&etcd::run(plan, 0)),
        Ok(Api::Services) => shrink::failure_of(&services::run(plan, 0)),
        Ok(Api::Retries) => shrink::failure_of(&retries::run(plan, 0)),
        Ok(Api::Rights) => shrink::failure_of(&auth::run(plan, 0)),
        Ok(Api::Cost) => shrink::failure_of(&cost::run(plan, 0)),
        _ => shrink::failure_of(&kv::run(plan, 0)),
    }
}

/// Runs a plan, and renders its timeline page. `file` is the plan's source.
pub fn page(plan: &RunPlan, file: Option<String>) -> (Report, String) {
    match Api::of(plan) {
        Ok(Api::Etcd) => {
            let (report, recorded) = etcd::record(plan);
            let report = report.with_file(file);
            let page = timeline::html::<etcd::EtcdSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        Ok(Api::Services) => {
            let (report, recorded) = services::record(plan);
            let report = report.with_file(file);
            let page = timeline::html::<services::ServicesSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        Ok(Api::Retries) => {
            let (report, recorded) = retries::record(plan);
            let report = report.with_file(file);
            let page = timeline::html::<retries::RetrySubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        Ok(Api::Rights) => {
            let (report, recorded) = auth::record(plan);
            let report = report.with_file(file);
            let page = timeline::html::<auth::AuthSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        Ok(Api::Cost) => {
            let (report, recorded) = cost::record(plan);
            let report = report.with_file(file);
            let page = timeline::html::<cost::CostSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        _ => {
            let (report, recorded) = kv::record(plan);
            let report = report.with_file(file);
            let page = timeline::html::<kv::KvSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
    }
}

/// Explains what a plan violates: [`quorate_sim::explain::explain_plan`].
pub fn explain(
    plan: (&RunPlan, &str),
    effort: Effort,
    commands: &[(&str, String)],
    found: impl FnMut(u64, &RunPlan),
) -> Option<Explanation> {
    match Api::of(plan.0) {
        Ok(Api::Etcd) => explain::explain_plan(&etcd::EtcdSubject::of(plan.0), plan, effort, commands, found),
        Ok(Api::Services) => {
            explain::explain_plan(&services::ServicesSubject::of(plan.0), plan, effort, commands, found)
        }
        Ok(Api::Retries) => explain::explain_plan(&retries::RetrySubject::of(plan.0), plan, effort, commands, found),
        Ok(Api::Rights) => explain::explain_plan(&auth::AuthSubject::of(plan.0), plan, effort, commands, found),
        Ok(Api::Cost) => explain::explain_plan(&cost::CostSubject, plan, effort, commands, found),
        _ => explain::explain_plan(&kv::KvSubject, plan, effort, commands, found),
    }
}
