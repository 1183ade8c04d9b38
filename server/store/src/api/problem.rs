//! Error responses of the REST API, as `application/problem+json` (RFC 9457).
//!
//! The `type` is `urn:quorate:problem:` followed by the name of a [`ProblemType`]; a name never changes its meaning.
//! A failed write also has an `outcome`: `not-applied` (safe to retry), `unknown` (the write may have been applied, or
//! may still be) or, only for `answer-not-kept`, `applied`. A failed read has no `outcome`.
//!
//! The statuses 429, 503 and 507 come with `Retry-After: 1`. `outcome-unknown` does not, because a retry could apply
//! the write twice.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use quorate::{MemberError, ReadError, Reason, WriteError};
use quorate_core::ClusterId;
use serde::Serialize;

use super::etag;
#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::problem::*;

macro_rules! problem_types {
    ($($(#[$doc:meta])* $variant:ident: $name:literal, $status:ident, $title:literal;)*) => {
        /// The `type` of a [`Problem`], which determines its `status` and `title`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum ProblemType {
            $(#[doc = concat!("`", $name, "`, [`StatusCode::", stringify!($status), "`].")] $(#[$doc])* $variant,)*
        }

        impl ProblemType {
            /// A problem of this type. `detail` is a human-readable sentence.
            pub fn problem(self, detail: impl Into<String>) -> Problem {
                let (r#type, status, title) = match self {
                    $(Self::$variant => (concat!("urn:quorate:problem:", $name), StatusCode::$status, $title),)*
                };
                let status = status.as_u16();
                let detail = detail.into();
                Problem(Box::new(ProblemBody { r#type, title, status, detail, ..ProblemBody::default() }))
            }
        }
    };
}

// server/tests/router/openapi.rs compares these rows with the OpenAPI document.
problem_types! {
    /// No such path, user, role or permission.
    NotFound: "not-found", NOT_FOUND, "no such path";
    /// The path has other methods, listed in `Allow`.
    MethodNotAllowed: "method-not-allowed", METHOD_NOT_ALLOWED, "the path does not have this method";
    /// The key does not exist at the revision that was read.
    KeyNotFound: "key-not-found", NOT_FOUND, "the key does not exist";
    /// The key is empty or has a bad percent-escape.
    InvalidKey: "invalid-key", BAD_REQUEST, "the key is not valid";
    /// A query parameter is unknown, repeated or malformed.
    InvalidQuery: "invalid-query", BAD_REQUEST, "the query is not valid";
    /// Also for JSON that nests too deeply. `line` and `column` locate the error.
    InvalidJson: "invalid-json", BAD_REQUEST, "the body is not exactly one JSON value";
    /// The body could not be read, the node rejected the request, or a precondition is unknown.
    InvalidRequest: "invalid-request", BAD_REQUEST, "the request is not valid";
    /// The credentials are missing, the password is wrong, or the token has expired or was revoked.
    Unauthenticated: "unauthenticated", UNAUTHORIZED, "authentication is required";
    /// Logins from this address are rate limited.
    TooManyLogins: "too-many-logins", TOO_MANY_REQUESTS, "too many authentication attempts have failed";
    /// A missing permission, a cross-origin request or an unknown host name. `detail` says how to allow it.
    Forbidden: "forbidden", FORBIDDEN, "the request is not allowed";
    /// The condition does not hold at `revision`. The response has the key's `ETag` if the key exists.
    PreconditionFailed: "precondition-failed", PRECONDITION_FAILED, "the key does not meet the request's condition";
    /// The key or the value exceeds `bytes_max`.
    TooLarge: "too-large", PAYLOAD_TOO_LARGE, "the key or the value is too large";
    /// The request target exceeds its limit.
    UriTooLong: "uri-too-long", URI_TOO_LONG, "the path and the query are too long";
    /// The request headers exceed their limit.
    HeadersTooLarge: "headers-too-large", REQUEST_HEADER_FIELDS_TOO_LARGE, "the headers are too large";
    /// No leader is known.
    NoLeader: "no-leader", SERVICE_UNAVAILABLE, "no leader is known";
    /// The leader changed during the request.
    LeaderChanged: "leader-changed", SERVICE_UNAVAILABLE, "the leader changed";
    /// The leader or a quorum is unreachable.
    Unreachable: "unreachable", SERVICE_UNAVAILABLE, "the cluster cannot be reached";
    /// The deadline passed before anything was done.
    Timeout: "timeout", SERVICE_UNAVAILABLE, "the deadline passed";
    /// A queue is full, a request has waited too long for memory, or the disk or the state machine is too slow.
    Overloaded: "overloaded", SERVICE_UNAVAILABLE, "the node is overloaded";
    /// The quota is reached, or the disk of the leader or of too many voters is full. Reads still work.
    DiskFull: "disk-full", INSUFFICIENT_STORAGE, "the disk is full, or the quota is reached";
    /// The node is stopping.
    Stopping: "stopping", SERVICE_UNAVAILABLE, "the node is stopping";
    /// The node was removed and will stop. Send the request to another node.
    Removed: "removed", SERVICE_UNAVAILABLE, "the node was removed from its cluster";
    /// The cluster rejects the node, which will stop. Send the request to another node.
    NotAdmitted: "not-admitted", SERVICE_UNAVAILABLE, "the cluster refuses the node";
    /// The liveness probe `/livez` failed.
    NotLive: "not-live", SERVICE_UNAVAILABLE, "the node is not live";
    /// The readiness probe `/readyz` failed, or the node has no data yet.
    NotReady: "not-ready", SERVICE_UNAVAILABLE, "the node is not ready";
    /// The revision is compacted. `begins` is the oldest readable revision.
    Compacted: "compacted", GONE, "the revision is no longer kept";
    /// The store has not reached the revision.
    FutureRevision: "future-revision", BAD_REQUEST, "there is no such revision yet";
    /// The lease expired, was revoked or never existed.
    LeaseNotFound: "lease-not-found", NOT_FOUND, "there is no such lease";
    /// The wait for a lock timed out.
    Locked: "locked", CONFLICT, "another client holds the lock";
    /// The `Idempotency-Key` belongs to a different request.
    IdempotencyKeyReused: "idempotency-key-reused", UNPROCESSABLE_ENTITY, "the key is that of another request";
    /// The write was applied at `revision`, but its response was too large to return or to cache.
    AnswerNotKept: "answer-not-kept", CONFLICT, "the write was applied, and its response is not kept";
    /// No member has this name or id.
    MemberNotFound: "member-not-found", NOT_FOUND, "there is no such member";
    /// The change conflicts with the current members or users, or another change is in progress.
    Conflict: "conflict", CONFLICT, "the change conflicts with the current state";
    /// After the change, the reachable voters would not form a quorum.
    WouldLoseQuorum: "would-lose-quorum", CONFLICT, "the cluster would lose its quorum";
    /// A write failed after it was proposed or forwarded. `detail` gives the cause.
    OutcomeUnknown: "outcome-unknown", GATEWAY_TIMEOUT, "the write may or may not be applied";
    /// The node's storage failed and the node stops. Another node may serve the request.
    Storage: "storage", INTERNAL_SERVER_ERROR, "the node's storage failed";
    /// The node cannot decode the response of its state machine, or its Raft task has stopped.
    Internal: "internal", INTERNAL_SERVER_ERROR, "the node failed";
}

/// Whether a failed write was applied. `applied` is not a variant: it is implied by [`ProblemType::AnswerNotKept`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The write was not applied and never will be.
    NotApplied,
    /// The write may have been applied, or may still be.
    Unknown,
}

/// An error response, and the `Err` of a handler. [`ProblemType::problem`] creates one.
#[derive(Clone, Debug)]
pub struct Problem(Box<ProblemBody>);

#[derive(Clone, Debug, Default, Serialize)]
struct ProblemBody {
    r#type: &'static str,
    title: &'static str,
    status: u16,
    detail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    column: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_max: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    begins: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    succeeded: Option<bool>,
    /// Sent as a header.
    #[serde(skip)]
    etag: Option<HeaderValue>,
}

impl Problem {
    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        ProblemType::InvalidRequest.problem(detail)
    }

    pub(crate) fn invalid_query(detail: impl Into<String>) -> Self {
        ProblemType::InvalidQuery.problem(detail)
    }

    pub(crate) fn compacted(begins: u64) -> Self {
        let detail =
            format!("the history begins at revision {begins}; read at that revision or later, or start from now");
        ProblemType::Compacted.problem(detail).with(|body| body.begins = Some(begins))
    }

    /// [`ProblemType::AnswerNotKept`], with the part of the response that is still known.
    pub(crate) fn response_dropped(detail: String, revision: u64, succeeded: Option<bool>) -> Self {
        let problem = ProblemType::AnswerNotKept.problem(detail);
        problem.with(|body| {
            body.outcome = Some("applied");
            body.revision = Some(revision);
            body.succeeded = succeeded;
        })
    }

    pub(crate) fn too_large(what: &str, bytes_max: usize) -> Self {
        let detail = format!("{what} is larger than {bytes_max} bytes");
        ProblemType::TooLarge.problem(detail).with(|body| body.bytes_max = u64::try_from(bytes_max).ok())
    }

    /// The store was at `revision`. `mod_revision` is `None` if the key does not exist.
    pub(crate) fn precondition_failed(revision: u64, mod_revision: Option<u64>, cluster: ClusterId) -> Self {
        let key = mod_revision.map_or("does not exist".to_owned(), |at| format!("was last changed at revision {at}"));
        let detail = format!("the request's condition does not hold: at revision {revision} the key {key}");
        let etag = mod_revision.map(|at| etag::of(at, cluster));
        ProblemType::PreconditionFailed.problem(detail).with(|body| {
            body.revision = Some(revision);
            body.etag = etag;
        })
    }

    pub(crate) fn not_json(error: &quorate_kv::NotJson, hint: Option<&str>) -> Self {
        let detail = hint.map_or_else(|| error.to_string(), |hint| format!("{error}; {hint}"));
        let position = (Some(error.line), Some(error.column));
        ProblemType::InvalidJson.problem(detail).with(|body| (body.line, body.column) = position)
    }

    fn outcome_unknown(detail: String) -> Self {
        ProblemType::OutcomeUnknown.problem(detail).with_outcome(Outcome::Unknown)
    }

    /// For a request that makes `all` writes in sequence, of which the first `done` have succeeded.
    pub(crate) fn after_partial_batch(self, done: usize, all: usize) -> Self {
        if done == 0 {
            return self;
        }
        let first = format!("the first {done} of {all} writes are done, in the order of the keys");
        Self::outcome_unknown(format!("{first}; the next one failed: {}", self.0.detail))
    }

    #[must_use]
    pub(crate) fn with_outcome(self, outcome: Outcome) -> Self {
        let text = match outcome {
            Outcome::NotApplied => "not-applied",
            Outcome::Unknown => "unknown",
        };
        self.with(|body| body.outcome = Some(text))
    }

    /// Marks a failed write as not applied, unless the problem already has an outcome.
    #[must_use]
    pub(crate) fn for_write(self) -> Self {
        if self.0.outcome.is_some() { self } else { self.with_outcome(Outcome::NotApplied) }
    }

    /// Prefixes the detail with the part of the request that caused the problem.
    pub(crate) fn at(self, part: &str) -> Self {
        self.with(|body| body.detail = format!("{part}: {}", body.detail))
    }

    /// Appends another valid value to the detail.
    pub(crate) fn or_value(self, word: &str) -> Self {
        self.with(|body| body.detail = format!("{}, or {word}", body.detail))
    }

    /// The body of the response.
    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(&self.0).expect("strings and integers are always JSON")
    }

    fn with(mut self, change: impl FnOnce(&mut ProblemBody)) -> Self {
        change(&mut self.0);
        self
    }
}

/// Why the server stopped reading a request body.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum BodyReadError {
    #[error("the node is busy: it has no memory for this request; try again later, or raise its --memory-limit-mib")]
    Overloaded,
    #[error("the node is stopping, and cannot wait for the rest of the request; send it to another node")]
    Stopping,
}

impl From<BodyReadError> for Problem {
    fn from(error: BodyReadError) -> Self {
        match error {
            BodyReadError::Overloaded => ProblemType::Overloaded.problem(error.to_string()),
            BodyReadError::Stopping => ProblemType::Stopping.problem(error.to_string()),
        }
    }
}

impl From<ReadError> for Problem {
    fn from(ReadError(reason): ReadError) -> Self {
        let r#type = match reason {
            Reason::NoLeader => ProblemType::NoLeader,
            Reason::LeaderChanged => ProblemType::LeaderChanged,
            Reason::Timeout => ProblemType::Timeout,
            Reason::Overloaded => ProblemType::Overloaded,
            Reason::DiskFull(_) => ProblemType::DiskFull,
            Reason::TooLarge { bytes_max, .. } => {
                return ProblemType::TooLarge.problem(reason.to_string()).with(|body| body.bytes_max = Some(bytes_max));
            }
            Reason::Stopping => ProblemType::Stopping,
            Reason::Removed(_) => ProblemType::Removed,
            Reason::NotAdmitted(_) => ProblemType::NotAdmitted,
            Reason::NotReady(_) | Reason::Unreachable(_) => ProblemType::Unreachable,
            Reason::Storage(_) | Reason::Corrupt(_) => ProblemType::Storage,
            Reason::Invalid(_) => ProblemType::InvalidRequest,
            // `Failed`, and future reasons.
            _ => ProblemType::Internal,
        };
        r#type.problem(reason.to_string())
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NotApplied(reason) => Self::from(ReadError(reason)).for_write(),
            WriteError::Unknown(reason) => Self::outcome_unknown(reason.to_string()),
        }
    }
}

impl From<MemberError> for Problem {
    fn from(error: MemberError) -> Self {
        let problem = match error {
            MemberError::NotFound(detail) => ProblemType::MemberNotFound.problem(detail),
            MemberError::Conflict(detail) => ProblemType::Conflict.problem(detail),
            MemberError::WouldLoseQuorum(detail) => ProblemType::WouldLoseQuorum.problem(detail),
            MemberError::Unreachable(detail) => ProblemType::Unreachable.problem(detail),
            MemberError::NotApplied(reason) => WriteError::NotApplied(reason).into(),
            MemberError::Unknown(reason) => WriteError::Unknown(reason).into(),
            other => ProblemType::Internal.problem(other.to_string()),
        };
        problem.for_write()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.status).expect("the number comes from a StatusCode");
        // Cache-Control is set here too, for responses that bypass the router.
        let headers = [(header::CONTENT_TYPE, "application/problem+json"), (header::CACHE_CONTROL, "no-store")];
        let mut response = (status, headers, self.to_json()).into_response();
        response.headers_mut().extend(match self.0.status {
            429 | 503 | 507 => Some((header::RETRY_AFTER, HeaderValue::from_static("1"))),
            // Not Basic: a browser would prompt for a password and then send it automatically.
            401 => Some((header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"quorate\""))),
            _ => self.0.etag.map(|etag| (header::ETAG, etag)),
        });
        response
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use quorate_core::ClusterId;
    use serde_json::{Value, json};

    use super::*;

    /// The body is in memory, so one poll suffices and no executor is needed.
    fn parts(problem: Problem) -> (u16, Option<String>, Value) {
        let response = problem.into_response();
        assert_eq!(response.headers()[header::CONTENT_TYPE], "application/problem+json");
        let retry_after = response.headers().get(header::RETRY_AFTER).map(|v| v.to_str().expect("ascii").to_owned());
        let status = response.status().as_u16();
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let mut body = std::pin::pin!(response.into_body().collect());
        let std::task::Poll::Ready(Ok(body)) = body.as_mut().poll(&mut context) else { panic!("the body is ready") };
        (status, retry_after, serde_json::from_slice(&body.to_bytes()).expect("JSON"))
    }

    fn reasons() -> [(Reason, &'static str, u16); 14] {
        [
            (Reason::DiskFull("n2".into()), "disk-full", 507),
            (Reason::Removed(ClusterId(7)), "removed", 503),
            (Reason::NotAdmitted("a copy".into()), "not-admitted", 503),
            (Reason::Failed("consensus".into()), "internal", 500),
            (Reason::NoLeader, "no-leader", 503),
            (Reason::LeaderChanged, "leader-changed", 503),
            (Reason::Timeout, "timeout", 503),
            (Reason::Overloaded, "overloaded", 503),
            (Reason::TooLarge { bytes: 2, bytes_max: 1 }, "too-large", 413),
            (Reason::Stopping, "stopping", 503),
            (Reason::Unreachable("n2".into()), "unreachable", 503),
            (Reason::NotReady("n2".into()), "unreachable", 503),
            (Reason::Storage("disk".into()), "storage", 500),
            (Reason::Invalid("no".into()), "invalid-request", 400),
        ]
    }

    #[test]
    fn every_reason_maps_to_its_problem_type_and_status() {
        for (reason, name, status) in reasons() {
            let r#type = json!(format!("urn:quorate:problem:{name}"));
            let retry_after = [503, 507].contains(&status).then(|| "1".to_owned());

            let (got, retry, body) = parts(WriteError::NotApplied(reason.clone()).into());
            assert_eq!((got, retry, &body["type"]), (status, retry_after.clone(), &r#type));
            assert_eq!((&body["outcome"], &body["status"]), (&json!("not-applied"), &json!(status)));

            let (got, retry, body) = parts(ReadError(reason.clone()).into());
            assert_eq!((got, retry, &body["type"]), (status, retry_after, &r#type));
            assert_eq!(body.get("outcome"), None);

            let (got, retry, body) = parts(WriteError::Unknown(reason.clone()).into());
            assert_eq!((got, retry), (504, None));
            assert_eq!(body["type"], "urn:quorate:problem:outcome-unknown");
            assert_eq!((&body["outcome"], &body["detail"]), (&json!("unknown"), &json!(reason.to_string())));
        }
    }

    #[test]
    fn dropped_response_reports_the_write_as_applied() {
        let problem = Problem::response_dropped("too large".to_owned(), 7, Some(false));
        for problem in [problem.clone(), problem.for_write()] {
            let (status, retry_after, body) = parts(problem);
            assert_eq!((status, retry_after, &body["outcome"]), (409, None, &json!("applied")));
            assert_eq!((&body["revision"], &body["succeeded"]), (&json!(7), &json!(false)));
        }
    }

    #[test]
    fn too_large_problem_includes_the_limit() {
        let (_, _, body) = parts(ReadError(Reason::TooLarge { bytes: 2, bytes_max: 1 }).into());
        assert_eq!(body["bytes_max"], 1);
    }
}
