//! What an operator asks about the use of the store, and the level of the log.

use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use clap::ValueEnum;
use quorate::inside::Platform;
use quorate_kv::PrefixUsage;
use serde::Deserialize;
use serde_json::{Value, json};

use super::api::RestApi;
use super::cluster::parse;
use super::query::QueryParams;
use super::response;
use super::store::checked_key;
use crate::api::problem::{Kind, Outcome, Problem};
use crate::config::LogLevel;
use crate::observability::logging::{self, name_of};
use crate::service::CLIENTS_WINDOW;
use crate::util::comma_list::CommaList;
use crate::util::percent;

const REVISIONS_MAX: usize = 1000;
const LEVELS: &str = "error, warn, info, debug or trace";

/// Body of `PUT /cluster/log-level`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogLevelBody {
    level: String,
}

pub(crate) async fn slow<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<Response, Problem> {
    QueryParams::parse(&uri, &[])?;
    let (all, threshold_ms) = (api.store.slow_requests().await, api.store.slow_threshold().as_millis());
    Ok(response::json(&json!({ "threshold_ms": threshold_ms, "requests": all.items, "missing": all.missing })))
}

pub(crate) async fn clients<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<Response, Problem> {
    QueryParams::parse(&uri, &[])?;
    let (all, window) = (api.store.clients().await, CLIENTS_WINDOW.as_secs());
    Ok(response::json(&json!({ "window_seconds": window, "clients": all.items, "missing": all.missing })))
}

pub(crate) async fn usage<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<Response, Problem> {
    let query = QueryParams::parse(&uri, &["prefix", "consistency"])?;
    let growth = api.store.growth(query.get("prefix").unwrap_or_default().to_vec(), query.consistency()?).await?;
    let prefixes = growth.usage.prefixes.iter().map(|(prefix, usage)| {
        let mut row = usage_json(usage);
        row["prefix"] = percent::encode(prefix).into();
        row
    });
    Ok(response::json(&json!({
        "revision": growth.revision,
        "window_seconds": growth.window.as_secs(),
        "exact": growth.is_exact,
        "prefixes": Vec::from_iter(prefixes),
        "others": growth.usage.others.as_ref().map(usage_json),
    })))
}

fn usage_json(PrefixUsage { keys, bytes, history_bytes, growth_bytes, .. }: &PrefixUsage) -> Value {
    json!({ "keys": keys, "bytes": bytes, "history_bytes": history_bytes, "growth_bytes": growth_bytes })
}

pub(crate) async fn writers<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<Response, Problem> {
    let query = QueryParams::parse(&uri, &["key", "revisions", "consistency"])?;
    let consistency = query.consistency()?;
    let key = match (query.get("key"), query.get("revisions")) {
        (Some(key), None) => checked_key(key.to_vec())?,
        (None, Some(list)) => return Ok(response::json(&api.store.writers(&revisions(list)?, consistency).await?)),
        _ => return Err(Problem::new(Kind::InvalidQuery, "send either key=KEY or revisions=1,2,3")),
    };
    let Some(change) = api.store.last_change(&key, consistency).await? else {
        let detail = format!("there is no key {}, and the history has no deletion of it", percent::encode(&key));
        return Err(Problem::new(Kind::KeyNotFound, detail));
    };
    let mut response = json!(api.store.writers(&[change.revision], consistency).await?);
    response["deleted"] = change.deletes.into();
    Ok(response::json(&response))
}

fn revisions(list: &[u8]) -> Result<Vec<u64>, Problem> {
    let all = String::from_utf8_lossy(list).parse().ok().map(|CommaList::<u64>(all)| all);
    all.filter(|all| all.len() <= REVISIONS_MAX && !all.contains(&0)).ok_or_else(|| {
        let detail = format!("revisions must be up to {REVISIONS_MAX} numbers from 1 on, with commas between them");
        Problem::new(Kind::InvalidQuery, detail)
    })
}

pub(crate) async fn log_level<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<Response, Problem> {
    QueryParams::parse(&uri, &[])?;
    let level = logging::level().ok_or_else(external_logger)?;
    Ok(response::json(&json!({ "node": api.node.name(), "level": name_of(level) })))
}

pub(crate) async fn set_log_level<P: Platform>(
    State(api): State<RestApi<P>>,
    uri: Uri,
    body: Body,
) -> Result<Response, Problem> {
    let not_applied = |problem: Problem| problem.with_outcome(Outcome::NotApplied);
    QueryParams::parse(&uri, &[]).map_err(not_applied)?;
    let LogLevelBody { level } = parse(body, api.limits.value_bytes_max, r#"{"level": "debug"}"#).await?;
    let unknown = |_| not_applied(Problem::new(Kind::InvalidRequest, format!("the level must be {LEVELS}")));
    let level = LogLevel::from_str(&level, true).map_err(unknown)?;
    let before = logging::set_level(level).ok_or_else(external_logger).map_err(not_applied)?;
    Ok(response::json(&json!({ "node": api.node.name(), "level": name_of(level), "before": name_of(before) })))
}

fn external_logger() -> Problem {
    Problem::new(Kind::NotFound, "this node is a part of a program that has its own log; set the level there")
}
