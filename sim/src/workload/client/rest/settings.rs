//! `GET` and `PUT` of `/cluster/limits` and `/cluster/history`.

use model::api::Rejection;
use model::api::settings::{Limits, Retention, SettingsRequest, SettingsResponse};
use model::call::Outcome;
use serde_json::{Map, Value};

use super::transport::{Url, call};
use crate::workload::client::exchange::Exchange;

const LIMITS: [&str; 4] = ["quota_bytes", "txn_ops_max", "txn_rows_max", "txn_bytes_max"];
const RETENTION: [&str; 2] = ["keep_seconds", "keep_bytes"];

pub(super) async fn send(exchange: &Exchange, request: &SettingsRequest) -> Result<SettingsResponse, Outcome> {
    let (path, body) = match *request {
        SettingsRequest::GetLimits => ("limits", None),
        SettingsRequest::SetLimits { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max } => {
            ("limits", Some(object(LIMITS, [quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max])))
        }
        SettingsRequest::GetHistory => ("history", None),
        SettingsRequest::SetRetention { keep_seconds, keep_bytes } => {
            ("history", Some(object(RETENTION, [keep_seconds, keep_bytes])))
        }
    };
    let head = Url(format!("/cluster/{path}")).request(if body.is_some() { "PUT" } else { "GET" });
    let json = call(exchange, head, body).await.map_err(|outcome| match outcome {
        Outcome::Unexpected(problem) if problem.contains(":invalid-request") => Outcome::Rejected(Rejection::Malformed),
        outcome => outcome,
    })?;
    if path == "limits" { limits(&json) } else { history(&json) }.ok_or_else(|| Outcome::Unexpected(json.to_string()))
}

/// An object with the fields that have a value.
fn object<const N: usize>(names: [&str; N], values: [Option<u64>; N]) -> Value {
    let fields = names.into_iter().zip(values).filter_map(|(name, value)| Some((name.to_owned(), value?.into())));
    fields.collect::<Map<_, _>>().into()
}

fn limits(json: &Value) -> Option<SettingsResponse> {
    let [quota, ops, rows, bytes] = LIMITS.map(|name| json[name].as_u64());
    let limits = Limits { quota_bytes: quota?, txn_ops_max: ops?, txn_rows_max: rows?, txn_bytes_max: bytes? };
    Some(SettingsResponse::Limits { limits, used_bytes: json.get("used_bytes")?.as_u64() })
}

fn history(json: &Value) -> Option<SettingsResponse> {
    let [seconds, bytes] = RETENTION.map(|name| json[name].as_u64());
    let revision = json["revision"].as_i64()?;
    let begins = json.get("begins")?.as_i64();
    Some(SettingsResponse::History {
        retention: Retention { keep_seconds: seconds?, keep_bytes: bytes? },
        revision,
        begins,
    })
}
