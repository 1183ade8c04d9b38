//! `GET` and `PUT /cluster/limits`: the storage quota and the transaction limits.

use std::num::{NonZeroU32, NonZeroU64};

use axum::body::Body;
use axum::extract::State;
use quorate_kv::{LimitsChange, Settings};
use serde::Deserialize;
use serde_json::json;

use super::api::{RestApi, RestResult};
use super::response;
use crate::api::problem::Problem;

/// Body of `PUT`. Omitted fields are unchanged.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LimitsBody {
    quota_bytes: Option<u64>,
    txn_ops_max: Option<NonZeroU32>,
    txn_rows_max: Option<NonZeroU64>,
    txn_bytes_max: Option<NonZeroU64>,
}

pub(crate) async fn get(State(api): State<RestApi>) -> RestResult {
    let usage = api.store.usage().await?;
    respond(usage.settings.unwrap_or_default(), usage.used_bytes)
}

fn respond(Settings { quota_bytes, txn_ops_max, work_max, .. }: Settings, used_bytes: Option<u64>) -> RestResult {
    Ok(response::json(&json!({
        "quota_bytes": quota_bytes,
        "used_bytes": used_bytes,
        "txn_ops_max": txn_ops_max,
        "txn_rows_max": work_max.rows,
        "txn_bytes_max": work_max.bytes,
    })))
}

pub(crate) async fn put(State(api): State<RestApi>, body: Body) -> RestResult {
    let example = "{\"quota_bytes\": 2147483648, \"txn_ops_max\": 128, \"txn_rows_max\": 100000, \
                   \"txn_bytes_max\": 134217728}; 0 disables the quota";
    let LimitsBody { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max } = api.read_json(body, example).await?;
    let change = LimitsChange {
        quota_bytes,
        txn_ops_max: txn_ops_max.map(u32::from),
        txn_rows_max: txn_rows_max.map(u64::from),
        txn_bytes_max: txn_bytes_max.map(u64::from),
        is_initial: false,
    };
    let settings = api.store.change_limits(change).await.map_err(|error| Problem::from(error).for_write())?;
    // The write is applied, so the client must get a success even if this node can no longer read.
    get(State(api)).await.or_else(|_| respond(settings, None))
}
