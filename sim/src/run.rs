//! Runs a plan through the interface that it names.

use quorate_sim::explain::{Effort, Explained};
use quorate_sim::plan::Plan;
use quorate_sim::shrink::{self, Failure};
use quorate_sim::{Recorded, explain, timeline};

use crate::api::Api;
use crate::replay::commands;
use crate::{auth, cost, etcd, kv, retries, services};

/// A run through any interface, with the history as text.
pub type Report = quorate_sim::run::Report<String>;

/// Runs a plan. The last `trace_keep` events are kept as text.
pub fn run(plan: &Plan, trace_keep: usize) -> Report {
    match Api::of(plan) {
        Ok(Api::Etcd) => etcd::run(plan, trace_keep).into_text(),
        Ok(Api::Services) => services::run(plan, trace_keep).into_text(),
        Ok(Api::Retries) => retries::run(plan, trace_keep).into_text(),
        Ok(Api::Rights) => auth::run(plan, trace_keep).into_text(),
        Ok(Api::Cost) => cost::run(plan, trace_keep).into_text(),
        _ => kv::run(plan, trace_keep).into_text(),
    }
}

/// Runs a plan, and also returns everything that happened.
pub fn record(plan: &Plan) -> (Report, Vec<Recorded>) {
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

/// Runs a plan, and says how it fails, if it does.
pub fn failure(plan: &Plan) -> Option<Failure<String>> {
    match Api::of(plan) {
        Ok(Api::Etcd) => shrink::failure(&etcd::run(plan, 0)),
        Ok(Api::Services) => shrink::failure(&services::run(plan, 0)),
        Ok(Api::Retries) => shrink::failure(&retries::run(plan, 0)),
        Ok(Api::Rights) => shrink::failure(&auth::run(plan, 0)),
        Ok(Api::Cost) => shrink::failure(&cost::run(plan, 0)),
        _ => shrink::failure(&kv::run(plan, 0)),
    }
}

/// Runs a plan, and makes the page that shows what happened. `file` is where the plan is from.
pub fn page(plan: &Plan, file: Option<String>) -> (Report, String) {
    match Api::of(plan) {
        Ok(Api::Etcd) => {
            let (report, recorded) = etcd::record(plan);
            let report = etcd::Report { file, ..report };
            let page = timeline::page::<etcd::EtcdSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        Ok(Api::Services) => {
            let (report, recorded) = services::record(plan);
            let report = services::Report { file, ..report };
            let page = timeline::page::<services::ServicesSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        Ok(Api::Retries) => {
            let (report, recorded) = retries::record(plan);
            let report = retries::Report { file, ..report };
            let page = timeline::page::<retries::RetrySubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        Ok(Api::Rights) => {
            let (report, recorded) = auth::record(plan);
            let report = auth::Report { file, ..report };
            let page = timeline::page::<auth::AuthSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        Ok(Api::Cost) => {
            let (report, recorded) = cost::record(plan);
            let report = cost::Report { file, ..report };
            let page = timeline::page::<cost::CostSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
        _ => {
            let (report, recorded) = kv::record(plan);
            let report = kv::Report { file, ..report };
            let page = timeline::page::<kv::KvSubject>(&report, recorded, &commands(&report));
            (report.into_text(), page)
        }
    }
}

/// Explains what a plan violates: [`quorate_sim::explain::explain`].
pub fn explain(
    plan: (&Plan, &str),
    effort: Effort,
    commands: &[(&str, String)],
    found: impl FnMut(u64, &Plan),
) -> Option<Explained> {
    match Api::of(plan.0) {
        Ok(Api::Etcd) => explain::explain(&etcd::EtcdSubject::of(plan.0), plan, effort, commands, found),
        Ok(Api::Services) => explain::explain(&services::ServicesSubject::of(plan.0), plan, effort, commands, found),
        Ok(Api::Retries) => explain::explain(&retries::RetrySubject::of(plan.0), plan, effort, commands, found),
        Ok(Api::Rights) => explain::explain(&auth::AuthSubject::of(plan.0), plan, effort, commands, found),
        Ok(Api::Cost) => explain::explain(&cost::CostSubject, plan, effort, commands, found),
        _ => explain::explain(&kv::KvSubject, plan, effort, commands, found),
    }
}
