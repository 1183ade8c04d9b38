//! Liveness and readiness probes, the cluster's health report, and the request for a scrub.
//!
//! A probe returns `ok` as text, or a problem with the reason. Probes ignore unknown query parameters, which some
//! callers send.
//!
//! `/livez` and `/readyz` check the node and then run etcd's named checks. `?verbose` lists the checks, `?exclude=NAME`
//! skips one, and `/readyz/NAME` runs only one.

use axum::extract::State;
use axum::http::Uri;
use quorate::{Consistency, Node};
use serde::{Deserialize, Serialize};

use super::api::{RestApi, RestResult};
use super::query::QueryParams;
use super::response::json;
use super::store;
use crate::api::problem::{Problem, ProblemType};
use crate::service::{Error, MemberTable, ServiceError};

/// `/livez` has only the first check.
const CHECKS: [&str; 4] = ["serializable_read", "data_corruption", "linearizable_read", "non_learner"];

/// The response of `POST /cluster/scrub`: names of members.
#[derive(Deserialize, Serialize)]
pub struct ScrubResponse {
    pub started: Vec<String>,
    /// Those that have not responded, or run a version without a scrubber.
    pub missing: Vec<String>,
}

/// `POST /cluster/scrub`.
pub(crate) async fn scrub(State(api): State<RestApi>, uri: Uri) -> RestResult {
    QueryParams::parse(&uri, &[]).map_err(Problem::for_write)?;
    store::require_members(api.store.node()).map_err(Problem::for_write)?;
    let result = api.store.start_scrub().await;
    let started = result.items.into_iter().map(|(name, ())| name).collect();
    Ok(json(&ScrubResponse { started, missing: result.missing }))
}

/// `GET /healthz`: restarting the process would not help a live node.
pub(crate) async fn alive(State(api): State<RestApi>) -> RestResult<&'static str> {
    api.store.node().health().live.map(|()| "ok").map_err(|why| ProblemType::NotLive.problem(why))
}

/// `GET /livez`. A node that is stopping or awaiting admission rejects reads but is live, so the read check runs only
/// on request.
pub(crate) async fn live(api: State<RestApi>, uri: Uri) -> RestResult<String> {
    alive(api.clone()).await?;
    let is_requested = check_name(&uri).is_some() || is_verbose(&uri);
    report(api.store.node(), &uri, &CHECKS[..usize::from(is_requested)], ProblemType::NotLive).await
}

/// `GET /readyz`: whether the node can serve clients. A starting node is ready only once it has caught up: until then
/// its clients would wait, and it cannot replace a node that stops. A node with a full disk still serves reads, so it
/// is ready as long as it has all writes. Writes fail with `disk-full` if the disk of the leader or of too many voters
/// is full; `/cluster/nodes` shows those nodes.
pub(crate) async fn ready(api: State<RestApi>, uri: Uri) -> RestResult<String> {
    if check_name(&uri).is_none() {
        api.store.node().health().ready.map_err(|why| ProblemType::NotReady.problem(why))?;
        api.store.check_has_root()?;
    }
    report(api.store.node(), &uri, &CHECKS, ProblemType::NotReady).await
}

/// `GET /cluster/health`: the cluster's health report. The status is 200 for every verdict; probes use `/readyz`.
pub(crate) async fn cluster(State(api): State<RestApi>, uri: Uri) -> RestResult {
    QueryParams::parse(&uri, &[])?;
    Ok(json(&api.store.health().await))
}

fn check_name(uri: &Uri) -> Option<&str> {
    uri.path().split('/').nth(2)
}

fn pairs(uri: &Uri) -> impl Iterator<Item = (&str, &str)> {
    uri.query().unwrap_or_default().split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

fn is_verbose(uri: &Uri) -> bool {
    pairs(uri).any(|(name, _)| name == "verbose")
}

async fn report(node: &Node, uri: &Uri, checks: &[&str], failed: ProblemType) -> RestResult<String> {
    if check_name(uri).is_some_and(|name| !checks.contains(&name)) {
        return Err(ProblemType::NotFound.problem(format!("there are only the checks {}", checks.join(", "))));
    }
    let mut lines = String::new();
    for name in checks {
        if check_name(uri).is_none_or(|one| one == *name) && !pairs(uri).any(|pair| pair == ("exclude", name)) {
            check(node, name).await.map_err(|error| failed.problem(format!("[-]{name} failed: {error}")))?;
            lines.extend(is_verbose(uri).then(|| format!("[+]{name} ok\n")));
        }
    }
    Ok(lines + "ok")
}

async fn check(node: &Node, name: &str) -> Result<(), Error> {
    let consistency = if name == "linearizable_read" { Consistency::Linearizable } else { Consistency::Stale };
    let view = node.read(consistency).await?;
    match name {
        "data_corruption" => Ok(view.query(|state| quorate_kv::check_readable(state))??),
        "non_learner" if MemberTable::of(&view)?.is_etcd_learner(node.node_id()) => Err(ServiceError::Learner.into()),
        _ => Ok(()),
    }
}
