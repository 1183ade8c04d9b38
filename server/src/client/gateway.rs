//! Translates the errors of etcd's JSON gateway to REST problems, so that commands handle both alike.

use quorate_kv::KvError;
use quorate_kv::auth::PermissionError;
use serde_json::{Value, json};
use tonic::Code;

use super::RestResponse;

/// The gRPC errors after which another node, or a later attempt, may succeed. The request was not applied.
const NOT_APPLIED: [&str; 5] =
    ["no leader", "leader changed", "server stopped", "too many requests", "rpc not supported for learner"];

pub(super) fn to_problem(response: RestResponse) -> RestResponse {
    let error: Value = response.problem();
    let Some((code, message)) = error["code"].as_i64().zip(error["message"].as_str()) else { return response };
    let text = message.strip_prefix("etcdserver: ").unwrap_or(message);
    let is = |error: &dyn ToString| text == error.to_string();
    let (status, kind, detail) = match text {
        _ if is(&PermissionError::Anonymous) => (401, "unauthenticated", "this cluster requires authentication"),
        _ if is(&PermissionError::Revoked) => (401, "unauthenticated", "the token is invalid, expired or revoked"),
        _ if text.starts_with("authentication failed") => (401, "unauthenticated", "the name or the password is wrong"),
        _ if is(&PermissionError::NotPermitted) => (403, "forbidden", "permission denied: this needs the role root"),
        _ if text.starts_with("too many logins") => (429, "too-many-logins", "too many authentication attempts failed"),
        _ if is(&KvError::Compacted) => (410, "compacted", text),
        _ if is(&KvError::FutureRevision) => (400, "future-revision", text),
        _ if is(&KvError::LeaseNotFound) => (404, "lease-not-found", text),
        _ if text == "request is too large" || text.ends_with("bytes of JSON at most") => (413, "too-large", text),
        _ if is(&KvError::NoSpace) => (507, "disk-full", "a disk is full; see `quorate status`"),
        _ if text.starts_with("not defragmented: ") => (409, "conflict", text),
        _ if NOT_APPLIED.contains(&text) => (503, "not-ready", text),
        _ if code == Code::DataLoss as i64 => (409, "conflict", "the alarm CORRUPT is raised; see `quorate alarm`"),
        _ => (response.status, "internal", text),
    };
    let outcome = if kind == "internal" { "unknown" } else { "not-applied" };
    let problem = json!({ "type": format!("urn:quorate:problem:{kind}"), "detail": detail, "outcome": outcome });
    RestResponse { status, body: problem.to_string().into(), ..response }
}
