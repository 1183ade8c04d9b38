//! etcd's named checks. `/livez?verbose` and `/readyz?verbose` do them after the [probe](super::health), and `/readyz/NAME` does one alone.

use axum::extract::State;
use axum::http::Uri;
use quorate::Consistency;
use quorate::inside::Platform;

use super::api::Api;
use super::health;
use super::problem::{Kind, Problem};
use crate::service::{Denial, Error, Roster};

/// The first is also that of `/livez`.
const CHECKS: [&str; 4] = ["serializable_read", "data_corruption", "linearizable_read", "non_learner"];

pub(crate) async fn live<P: Platform>(api: State<Api<P>>, uri: Uri) -> Result<String, Problem> {
    health::live(api.clone()).await?;
    report(&api, &uri, &CHECKS[..1], Kind::NotLive).await
}

pub(crate) async fn ready<P: Platform>(api: State<Api<P>>, uri: Uri) -> Result<String, Problem> {
    if named(&uri).is_none() {
        health::ready(api.clone()).await?;
    }
    report(&api, &uri, &CHECKS, Kind::NotReady).await
}

fn named(uri: &Uri) -> Option<&str> {
    uri.path().split('/').nth(2)
}

async fn report<P: Platform>(api: &Api<P>, uri: &Uri, checks: &[&str], failed: Kind) -> Result<String, Problem> {
    let pairs = || uri.query().unwrap_or_default().split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let is_verbose = pairs().any(|(name, _)| name == "verbose");
    if named(uri).is_some_and(|name| !checks.contains(&name)) {
        return Err(Problem::new(Kind::NotFound, format!("there are only the checks {}", checks.join(", "))));
    }
    let mut lines = String::new();
    for name in checks {
        if named(uri).map_or(is_verbose, |one| one == *name) && !pairs().any(|pair| pair == ("exclude", name)) {
            check(api, name).await.map_err(|error| Problem::new(failed, format!("[-]{name} failed: {error}")))?;
            lines.extend(is_verbose.then(|| format!("[+]{name} ok\n")));
        }
    }
    Ok(lines + "ok")
}

async fn check<P: Platform>(api: &Api<P>, name: &str) -> Result<(), Error> {
    let consistency = if name == "linearizable_read" { Consistency::Linearizable } else { Consistency::Stale };
    let view = api.node.read(consistency).await?;
    match name {
        "data_corruption" => Ok(view.query(|state| quorate_kv::check_readable(state))??),
        "non_learner" if Roster::of(&view)?.is_limited(api.node.node_id()) => Err(Denial::Learner.into()),
        _ => Ok(()),
    }
}
