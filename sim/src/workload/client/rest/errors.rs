//! The problems (RFC 9457) of the REST API.

use model::api::Rejection;
use model::call::Outcome;
use serde_json::Value;

use crate::workload::client::exchange::Exchange;
use crate::workload::client::quote;

/// The status, the type, and a part of the detail if the type has several meanings.
const REJECTIONS: &[(u64, &str, &str, Rejection)] = &[
    // Keys and transactions.
    (400, "invalid-key", "the key is empty", Rejection::EmptyKey),
    (413, "too-large", "the key is larger than", Rejection::KeyTooLong),
    (400, "invalid-request", "would change one key twice", Rejection::DuplicateKey),
    (410, "compacted", "", Rejection::Compacted),
    (400, "future-revision", "", Rejection::FutureRevision),
    // Leases and locks.
    (404, "lease-not-found", "has lost its place in the queue", Rejection::NotInQueue),
    (404, "lease-not-found", "", Rejection::LeaseNotFound),
    // Limits and alarms.
    (400, "invalid-request", "too many conditions or operations", Rejection::TooManyOps),
    (413, "too-large", "exceeds the work budget", Rejection::TooMuchWork),
    (413, "too-large", "decoding it takes", Rejection::RequestTooComplex),
    (413, "too-large", "the response exceeds", Rejection::ResponseTooLarge),
    (413, "too-large", "", Rejection::TooLarge),
    (500, "internal", "has the alarm CORRUPT", Rejection::Corrupt),
    (507, "disk-full", "has reached its quota", Rejection::NoSpace),
    // Authentication and permissions.
    (401, "unauthenticated", "", Rejection::Unauthenticated),
    (400, "invalid-request", "user name is empty", Rejection::Unauthenticated),
    (403, "forbidden", "permission denied", Rejection::PermissionDenied),
    (409, "conflict", "authentication is not enabled", Rejection::AuthNotEnabled),
    (409, "conflict", "the user root must keep", Rejection::InvalidAuthChange),
    (400, "invalid-request", "the range has no keys", Rejection::InvalidAuthChange),
    (400, "invalid-request", "role name is empty", Rejection::BadName),
    (400, "invalid-request", "no control characters", Rejection::BadName),
    (400, "invalid-request", "a PHC string", Rejection::BadHash),
    (409, "conflict", "there is no user root", Rejection::NoRootUser),
    (409, "conflict", "lacks the role root", Rejection::NoRootRole),
    (409, "conflict", "a user with this name", Rejection::UserExists),
    (404, "not-found", "no such user", Rejection::UserNotFound),
    (409, "conflict", "a role with this name", Rejection::RoleExists),
    (404, "not-found", "no such role", Rejection::RoleNotFound),
    (404, "not-found", "does not have this role", Rejection::RoleNotGranted),
    (404, "not-found", "no permission for exactly this range", Rejection::PermissionNotGranted),
    (422, "idempotency-key-reused", "", Rejection::KeyReused),
    // Versions.
    (503, "not-ready", "runs an older version", Rejection::UnsupportedVersion),
];

pub(super) fn outcome_of(exchange: &Exchange, problem: &Value) -> Outcome {
    let text = |name: &str| problem[name].as_str().unwrap_or_default();
    let status = problem["status"].as_u64().unwrap_or(0);
    let kind = text("type").trim_start_matches("urn:quorate:problem:");
    let known = REJECTIONS.iter().find(|it| (it.0, it.1) == (status, kind) && text("detail").contains(it.2));
    match (known, status, text("outcome")) {
        (Some((.., rejection)), _, "" | "not-applied") => Outcome::Rejected(*rejection),
        (None, 409, "applied") if kind == "answer-not-kept" => Outcome::Rejected(Rejection::ResponseDropped {
            revision: problem["revision"].as_i64().unwrap_or(0),
            succeeded: problem["succeeded"] == true,
        }),
        (None, 500, "" | "not-applied") if kind == "storage" => Outcome::NotApplied,
        (None, 507, "not-applied") => Outcome::DiskFull,
        (None, 507, "") if !exchange.request.is_write() => Outcome::DiskFull,
        (None, 429 | 503 | 504, "not-applied") => Outcome::NotApplied,
        (None, 503 | 504, "unknown") => Outcome::Unknown,
        (None, 429 | 503 | 504, "") if !exchange.request.is_write() => Outcome::NotApplied,
        _ => Outcome::Unexpected(quote::rest(problem)),
    }
}
