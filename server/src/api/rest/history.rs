//! `GET` and `PUT /cluster/history`: the retention of the MVCC history, which drives automatic compaction.

use axum::body::Body;
use axum::extract::State;
use quorate::inside::Platform;
use quorate_kv::Retention;
use serde::{Deserialize, Serialize};

use super::api::{RestApi, RestResult};
use super::response::json;
use crate::api::problem::Problem;
use crate::service::HistoryStatus;

/// The response of both methods.
#[derive(Serialize)]
struct HistoryResponse {
    revision: u64,
    /// The oldest revision that can be read; none if no history is kept yet.
    begins: Option<u64>,
    keep_seconds: u64,
    keep_bytes: u64,
}

/// Body of `PUT`. Omitted fields are unchanged.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RetentionBody {
    keep_seconds: Option<u64>,
    keep_bytes: Option<u64>,
}

pub(crate) async fn get<P: Platform>(State(api): State<RestApi<P>>) -> RestResult {
    let HistoryStatus { revision, oldest: begins, retention } = api.store.history().await?;
    Ok(json(&HistoryResponse { revision, begins, keep_seconds: retention.seconds, keep_bytes: retention.bytes }))
}

pub(crate) async fn put<P: Platform>(State(api): State<RestApi<P>>, body: Body) -> RestResult {
    let example = r#"{"keep_seconds": 3600, "keep_bytes": 1073741824}; 0 means no limit"#;
    let change: RetentionBody = api.read_json(body, example).await?;
    let failed = |error| Problem::from(error).for_write();
    let now = api.store.history().await.map_err(failed)?.retention;
    let (seconds, bytes) = (change.keep_seconds.unwrap_or(now.seconds), change.keep_bytes.unwrap_or(now.bytes));
    api.store.set_retention(Retention { seconds, bytes }).await.map_err(failed)?;
    get(State(api)).await.map_err(Problem::after_write)
}
