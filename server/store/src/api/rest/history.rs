//! `GET` and `PUT /cluster/history`: the retention of the MVCC history, which drives automatic compaction.

use axum::body::Body;
use axum::extract::State;
use quorate_kv::RetentionChange;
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

pub(crate) async fn get(State(api): State<RestApi>) -> RestResult {
    respond(api.store.history().await?)
}

fn respond(HistoryStatus { revision, oldest: begins, retention }: HistoryStatus) -> RestResult {
    Ok(json(&HistoryResponse { revision, begins, keep_seconds: retention.seconds, keep_bytes: retention.bytes }))
}

pub(crate) async fn put(State(api): State<RestApi>, body: Body) -> RestResult {
    let example = r#"{"keep_seconds": 3600, "keep_bytes": 1073741824}; 0 means no limit"#;
    let RetentionBody { keep_seconds, keep_bytes } = api.read_json(body, example).await?;
    let change = RetentionChange { seconds: keep_seconds, bytes: keep_bytes, is_initial: false };
    let changed = api.store.change_retention(change).await.map_err(|error| Problem::from(error).for_write())?;
    // The write is applied, so the client must get a success even if this node can no longer read.
    respond(api.store.history().await.unwrap_or(changed))
}
