//! The transactions of a revert, as requests.
//!
//! Values always travel as base64. That keeps their exact bytes, from which alone a node derives the content type.

use axum::http::Method;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use quorate_store::inside::util::percent;
use quorate_store::inside::util::units::lease_text;
use serde_json::{Value, json};

use super::change::Change;
use crate::client::RestRequest;

/// Writes all changes if all their guards hold.
pub(super) fn write(changes: &[Change]) -> RestRequest {
    let guard = |change: &Change| json!({ "key": percent::encode(&change.key), "mod_revision": change.guard });
    let guards: Vec<_> = changes.iter().map(guard).collect();
    let operations: Vec<_> = changes.iter().map(operation).collect();
    RestRequest::idempotent(Method::POST, "/txn").json(json!({ "if": guards, "then": operations }).to_string())
}

/// The same for one put through etcd's API, which accepts larger values than REST. It has no idempotency key, but the
/// guard makes a retry fail.
pub(super) fn write_large(change: &Change, value: &Bytes) -> RestRequest {
    let key = BASE64_STANDARD.encode(&change.key);
    let guard = json!({ "key": key, "target": "MOD", "result": "EQUAL", "mod_revision": change.guard.to_string() });
    let put = json!({ "key": key, "value": BASE64_STANDARD.encode(value), "lease": change.lease.to_string() });
    RestRequest::gateway("kv/txn", &json!({ "compare": [guard], "success": [{ "request_put": put }] }))
}

/// Reads the keys of the changes.
pub(super) fn read(changes: &[Change]) -> RestRequest {
    let get = |change: &Change| json!({ "get": { "key": percent::encode(&change.key) } });
    let gets: Vec<_> = changes.iter().map(get).collect();
    RestRequest::new(Method::POST, "/txn").json(json!({ "then": gets }).to_string()).read_only()
}

fn operation(change: &Change) -> Value {
    let key = percent::encode(&change.key);
    let Some(value) = &change.value else { return json!({ "delete": { "key": key } }) };
    let mut put = json!({ "key": key, "value_base64": BASE64_STANDARD.encode(value) });
    if change.lease != 0 {
        put["lease"] = lease_text(change.lease).into();
    }
    json!({ "put": put })
}
