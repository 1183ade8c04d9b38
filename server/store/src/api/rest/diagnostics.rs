//! Diagnostics under `/cluster`: slow requests, busiest clients, usage by prefix, writers, and the log level.

use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use quorate_kv::PrefixUsage;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::api::{RestApi, RestResult};
use super::item::checked_key;
use super::query::QueryParams;
use super::response::{json, sorted_json};
use super::store;
use crate::api::problem::{Problem, ProblemType};
use crate::observability::log_level;
use crate::service::{CLIENTS_WINDOW, ClientRates, SlowRequest};
use crate::util::comma_list::CommaList;
use crate::util::percent;

const REVISIONS_MAX: usize = 1000;

/// Body of `PUT /cluster/log-level`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogLevelBody {
    level: String,
}

#[derive(Deserialize, Serialize)]
pub struct SlowResponse {
    pub threshold_ms: u64,
    pub requests: Vec<SlowRequest>,
    /// The members that did not respond.
    pub missing: Vec<String>,
}

#[derive(Deserialize, Serialize)]
pub struct ClientsResponse {
    pub window_seconds: u64,
    pub clients: Vec<ClientRates>,
    pub missing: Vec<String>,
}

#[derive(Deserialize, Serialize)]
pub struct UsageResponse {
    #[serde(default)]
    pub revision: u64,
    pub window_seconds: u64,
    pub exact: bool,
    pub prefixes: Vec<UsageRow>,
    pub others: Option<UsageRow>,
}

#[derive(Deserialize, Serialize)]
pub struct UsageRow {
    /// Percent-encoded. `None` in `others`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    pub keys: u64,
    pub bytes: u64,
    pub history_bytes: u64,
    pub growth_bytes: i64,
}

#[derive(Deserialize, Serialize)]
pub struct LogLevelResponse {
    pub node: String,
    pub level: String,
    /// The previous level, after a `PUT`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
}

pub(crate) async fn slow(State(api): State<RestApi>, uri: Uri) -> RestResult {
    QueryParams::parse(&uri, &[])?;
    store::require_members(api.store.node())?;
    let all = api.store.slow_requests().await;
    let threshold = api.store.slow_threshold();
    let threshold_ms = threshold.as_millis().try_into().unwrap_or(u64::MAX);
    Ok(sorted_json(&SlowResponse { threshold_ms, requests: all.items, missing: all.missing }))
}

pub(crate) async fn clients(State(api): State<RestApi>, uri: Uri) -> RestResult {
    QueryParams::parse(&uri, &[])?;
    store::require_members(api.store.node())?;
    let all = api.store.clients().await;
    Ok(sorted_json(&ClientsResponse {
        window_seconds: CLIENTS_WINDOW.as_secs(),
        clients: all.items,
        missing: all.missing,
    }))
}

pub(crate) async fn usage(State(api): State<RestApi>, uri: Uri) -> RestResult {
    let query = QueryParams::parse(&uri, &["prefix", "consistency"])?;
    let growth = api.store.growth(query.get("prefix").unwrap_or_default().to_vec(), query.consistency()?).await?;
    let prefixes = growth.usage.prefixes.iter().map(|(prefix, usage)| usage_row(Some(percent::encode(prefix)), usage));
    Ok(sorted_json(&UsageResponse {
        revision: growth.revision,
        window_seconds: growth.window.as_secs(),
        exact: growth.is_exact,
        prefixes: prefixes.collect(),
        others: growth.usage.others.as_ref().map(|usage| usage_row(None, usage)),
    }))
}

fn usage_row(prefix: Option<String>, usage: &PrefixUsage) -> UsageRow {
    let PrefixUsage { keys, bytes, history_bytes, growth_bytes, .. } = *usage;
    UsageRow { prefix, keys, bytes, history_bytes, growth_bytes }
}

pub(crate) async fn writers(State(api): State<RestApi>, uri: Uri) -> RestResult {
    let query = QueryParams::parse(&uri, &["key", "revisions", "consistency"])?;
    let consistency = query.consistency()?;
    let key = match (query.get("key"), query.get("revisions")) {
        (Some(key), None) => checked_key(key)?,
        (None, Some(list)) => return Ok(json(&api.store.writers(&revisions(list)?, consistency).await?)),
        _ => return Err(Problem::invalid_query("send either key=KEY or revisions=1,2,3")),
    };
    let Some(change) = api.store.last_change(&key, consistency).await? else {
        let detail = format!("there is no key {}, and the history has no deletion of it", percent::encode(&key));
        return Err(ProblemType::KeyNotFound.problem(detail));
    };
    let mut response = json!(api.store.writers(&[change.revision], consistency).await?);
    response["deleted"] = change.deletes.into();
    Ok(json(&response))
}

fn revisions(list: &[u8]) -> RestResult<Vec<u64>> {
    let all = String::from_utf8_lossy(list).parse().ok().map(|CommaList::<u64>(all)| all);
    all.filter(|all| all.len() <= REVISIONS_MAX && !all.contains(&0)).ok_or_else(|| {
        let detail = format!("revisions must be up to {REVISIONS_MAX} numbers from 1 on, with commas between them");
        Problem::invalid_query(detail)
    })
}

pub(crate) async fn log_level(State(api): State<RestApi>, uri: Uri) -> RestResult {
    QueryParams::parse(&uri, &[])?;
    let level = log_level::control().ok_or_else(external_logger)?.level();
    Ok(level_response(&api, level, None))
}

pub(crate) async fn set_level(State(api): State<RestApi>, uri: Uri, body: Body) -> RestResult {
    QueryParams::parse(&uri, &[]).map_err(Problem::for_write)?;
    let LogLevelBody { level } = api.read_json(body, r#"{"level": "debug"}"#).await?;
    let unknown = || Problem::invalid("the level must be error, warn, info, debug or trace").for_write();
    let level = log_level::LEVELS.into_iter().find(|name| name.eq_ignore_ascii_case(&level)).ok_or_else(unknown)?;
    let before = log_level::control().ok_or_else(external_logger).map_err(Problem::for_write)?.set_level(level);
    let level = level.to_owned();
    Ok(level_response(&api, level, Some(before)))
}

fn level_response(api: &RestApi, level: String, before: Option<String>) -> Response {
    sorted_json(&LogLevelResponse { node: api.store.node().name().to_owned(), level, before })
}

fn external_logger() -> Problem {
    ProblemType::NotFound.problem("this node is embedded in a program with its own logger; set the level there")
}
