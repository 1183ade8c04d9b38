//! Error responses, as `application/problem+json` (RFC 9457).
//!
//! The `type` is `urn:quorate:problem:` and one of these names, which never change their meaning. A problem with a
//! write also has an `outcome`: `not-applied` (safe to send again), `unknown` (the write may have been applied, or may
//! still be) or, only for `answer-not-kept`, `applied`. A problem with a read has no `outcome`.
//!
//! | type | status | when | `RequestRetry-After` |
//! |---|---|---|---|
//! | `not-found` | 404 | no such path, user, role or permission | |
//! | `method-not-allowed` | 405 | the path has other methods, listed in `Allow` | |
//! | `key-not-found` | 404 | the key does not exist at the revision that was read | |
//! | `invalid-key` | 400 | empty, or a bad percent-escape | |
//! | `invalid-query` | 400 | an unknown, repeated or malformed query parameter | |
//! | `invalid-json` | 400 | the body is not exactly one JSON value, or nests too deep; `line` and `column` say where | |
//! | `invalid-request` | 400 | the body could not be read, the node refused the request, or a precondition is unknown | |
//! | `unauthenticated` | 401 | the store requires a login; the password is wrong, or the token has ended | |
//! | `too-many-logins` | 429 | too many logins from this address have failed | 1 |
//! | `forbidden` | 403 | the user lacks a right; or a browser sends it for a page of another origin; or the host name is unknown; `detail` says how to allow it | |
//! | `precondition-failed` | 412 | the condition does not hold at `revision`; `ETag` is that of the key, if it exists | |
//! | `too-large` | 413 | the key or the value is over its limit, `bytes_max` | |
//! | `uri-too-long`, `headers-too-large` | 414, 431 | the head of the request is over its limit | |
//! | `no-leader` | 503 | no leader is known | 1 |
//! | `leader-changed` | 503 | the leader changed during the request | 1 |
//! | `unreachable` | 503 | the leader, or a quorum, cannot be reached | 1 |
//! | `timeout` | 503 | the deadline passed before anything was done | 1 |
//! | `overloaded` | 503 | a queue or the memory for requests under way is full, or the disk or the state machine is too slow | 1 |
//! | `disk-full` | 507 | the disk of the leader, or of too many voters, is full; `detail` names the nodes; reads still work | 1 |
//! | `stopping` | 503 | the node is stopping | 1 |
//! | `removed` | 503 | the node was removed from its cluster and will stop; send the request to another node | 1 |
//! | `not-admitted` | 503 | the cluster refuses the node, which will stop; send the request to another node | 1 |
//! | `not-live`, `not-ready` | 503 | the answer of `/livez`, `/readyz` when it is not `ok` | 1 |
//! | `compacted` | 410 | the history does not go back to the revision; it `begins` later | |
//! | `future-revision` | 400 | the store has not reached the revision | |
//! | `lease-not-found` | 404 | the lease has ended, or never existed | |
//! | `locked` | 409 | another client holds the lock, and the time to wait for it is over | |
//! | `idempotency-key-reused` | 422 | the `Idempotency-Key` is that of another request | |
//! | `answer-not-kept` | 409 | a write that was applied at `revision`, and whose response was too large to return or to keep | |
//! | `member-not-found` | 404 | no member has this name or id | |
//! | `conflict` | 409 | the change conflicts with the current members or users, or another change is under way | |
//! | `would-lose-quorum` | 409 | after the change, the voters that can be reached would be no quorum | |
//! | `outcome-unknown` | 504 | a write failed after it was sent on; `detail` says why | |
//! | `storage` | 500 | the node's storage failed; the node stops itself, another one may answer | |
//! | `internal` | 500 | the node does not understand the answer of its state machine, or its Raft task has stopped | |
//!
//! `outcome-unknown` has no `RequestRetry-After` on purpose: a client that sends the write again may apply it twice.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use quorate::{MemberError, ReadError, Reason, WriteError};
use quorate_core::ClusterId;
use serde::Serialize;

use super::etag;

/// The `type` of a problem. See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the module's table says it")]
pub enum Kind {
    NotFound,
    MethodNotAllowed,
    KeyNotFound,
    InvalidKey,
    InvalidQuery,
    InvalidJson,
    InvalidRequest,
    PreconditionFailed,
    Forbidden,
    TooLarge,
    NoLeader,
    LeaderChanged,
    Unreachable,
    Timeout,
    Overloaded,
    DiskFull,
    Stopping,
    Removed,
    NotAdmitted,
    NotLive,
    NotReady,
    MemberNotFound,
    Conflict,
    WouldLoseQuorum,
    OutcomeUnknown,
    Storage,
    Internal,
}

impl Kind {
    /// (last part of the `type`, status, title)
    const fn row(self) -> (&'static str, StatusCode, &'static str) {
        match self {
            Self::NotFound => ("not-found", StatusCode::NOT_FOUND, "no such path"),
            Self::MethodNotAllowed => {
                ("method-not-allowed", StatusCode::METHOD_NOT_ALLOWED, "the path does not have this method")
            }
            Self::KeyNotFound => ("key-not-found", StatusCode::NOT_FOUND, "the key does not exist"),
            Self::InvalidKey => ("invalid-key", StatusCode::BAD_REQUEST, "the key is not valid"),
            Self::InvalidQuery => ("invalid-query", StatusCode::BAD_REQUEST, "the query is not valid"),
            Self::InvalidJson => ("invalid-json", StatusCode::BAD_REQUEST, "the body is not exactly one JSON value"),
            Self::InvalidRequest => ("invalid-request", StatusCode::BAD_REQUEST, "the request is not valid"),
            Self::PreconditionFailed => (
                "precondition-failed",
                StatusCode::PRECONDITION_FAILED,
                "the key does not meet the request's condition",
            ),
            Self::Forbidden => ("forbidden", StatusCode::FORBIDDEN, "the request is not allowed"),
            Self::TooLarge => ("too-large", StatusCode::PAYLOAD_TOO_LARGE, "the key or the value is too large"),
            Self::NoLeader => ("no-leader", StatusCode::SERVICE_UNAVAILABLE, "no leader is known"),
            Self::LeaderChanged => ("leader-changed", StatusCode::SERVICE_UNAVAILABLE, "the leader changed"),
            Self::Unreachable => ("unreachable", StatusCode::SERVICE_UNAVAILABLE, "the cluster cannot be reached"),
            Self::Timeout => ("timeout", StatusCode::SERVICE_UNAVAILABLE, "the deadline passed"),
            Self::Overloaded => ("overloaded", StatusCode::SERVICE_UNAVAILABLE, "the node is overloaded"),
            Self::DiskFull => ("disk-full", StatusCode::INSUFFICIENT_STORAGE, "the disk is full"),
            Self::Stopping => ("stopping", StatusCode::SERVICE_UNAVAILABLE, "the node is stopping"),
            Self::Removed => ("removed", StatusCode::SERVICE_UNAVAILABLE, "the node was removed from its cluster"),
            Self::NotAdmitted => ("not-admitted", StatusCode::SERVICE_UNAVAILABLE, "the cluster refuses the node"),
            Self::NotLive => ("not-live", StatusCode::SERVICE_UNAVAILABLE, "the node is not live"),
            Self::NotReady => ("not-ready", StatusCode::SERVICE_UNAVAILABLE, "the node is not ready"),
            Self::MemberNotFound => ("member-not-found", StatusCode::NOT_FOUND, "there is no such member"),
            Self::Conflict => ("conflict", StatusCode::CONFLICT, "the change conflicts with the current state"),
            Self::WouldLoseQuorum => ("would-lose-quorum", StatusCode::CONFLICT, "the cluster would lose its quorum"),
            Self::OutcomeUnknown => {
                ("outcome-unknown", StatusCode::GATEWAY_TIMEOUT, "the write may or may not be applied")
            }
            Self::Storage => ("storage", StatusCode::INTERNAL_SERVER_ERROR, "the node's storage failed"),
            Self::Internal => ("internal", StatusCode::INTERNAL_SERVER_ERROR, "the node failed"),
        }
    }

    fn of(reason: &Reason) -> Self {
        match reason {
            Reason::NoLeader => Self::NoLeader,
            Reason::LeaderChanged => Self::LeaderChanged,
            Reason::Timeout => Self::Timeout,
            Reason::Overloaded => Self::Overloaded,
            Reason::DiskFull(_) => Self::DiskFull,
            Reason::TooLarge { .. } => Self::TooLarge,
            Reason::Stopping => Self::Stopping,
            Reason::Removed(_) => Self::Removed,
            Reason::NotAdmitted(_) => Self::NotAdmitted,
            Reason::NotReady(_) | Reason::Unreachable(_) => Self::Unreachable,
            Reason::Storage(_) => Self::Storage,
            Reason::Invalid(_) => Self::InvalidRequest,
            // `Failed`, and reasons that are added later.
            _ => Self::Internal,
        }
    }
}

/// The `type` of a problem, with its status and title. Programs match on [`Kind`], so further types are constants here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProblemType {
    name: &'static str,
    status: StatusCode,
    title: &'static str,
}

impl ProblemType {
    pub(crate) const COMPACTED: Self = Self::new("compacted", StatusCode::GONE, "the revision is no longer kept");
    pub(crate) const FUTURE_REVISION: Self =
        Self::new("future-revision", StatusCode::BAD_REQUEST, "there is no such revision yet");
    pub(crate) const LEASE_NOT_FOUND: Self =
        Self::new("lease-not-found", StatusCode::NOT_FOUND, "there is no such lease");
    pub(crate) const LOCKED: Self = Self::new("locked", StatusCode::CONFLICT, "another client holds the lock");
    pub(crate) const KEY_REUSED: Self =
        Self::new("idempotency-key-reused", StatusCode::UNPROCESSABLE_ENTITY, "the key is that of another request");
    pub(crate) const ANSWER_NOT_KEPT: Self =
        Self::new("answer-not-kept", StatusCode::CONFLICT, "the write was applied, and its answer is not kept");
    pub(crate) const UNAUTHENTICATED: Self =
        Self::new("unauthenticated", StatusCode::UNAUTHORIZED, "a login is needed");
    pub(crate) const TOO_MANY_LOGINS: Self =
        Self::new("too-many-logins", StatusCode::TOO_MANY_REQUESTS, "too many logins have failed");
    pub(crate) const URI_TOO_LONG: Self =
        Self::new("uri-too-long", StatusCode::URI_TOO_LONG, "the path and the query are too long");
    pub(crate) const HEADERS_TOO_LARGE: Self =
        Self::new("headers-too-large", StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "the headers are too large");

    const fn new(name: &'static str, status: StatusCode, title: &'static str) -> Self {
        Self { name, status, title }
    }

    const fn of(kind: Kind) -> Self {
        let (name, status, title) = kind.row();
        Self { name, status, title }
    }
}

/// Whether a failed write was applied. Programs match on this, so `applied` is no variant: it follows from the type of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// It was not applied and never will be.
    NotApplied,
    /// It may have been applied, or may still be.
    Unknown,
}

/// A problem: a response, and the `Err` of a handler.
#[derive(Clone, Debug)]
pub struct Problem(Box<ProblemFields>);

#[derive(Clone, Debug)]
struct ProblemFields {
    r#type: ProblemType,
    detail: String,
    outcome: Option<Outcome>,
    position: Option<(usize, usize)>,
    bytes_max: Option<u64>,
    revision: Option<u64>,
    begins: Option<u64>,
    succeeded: Option<bool>,
    /// The revision at which the key was last changed, and the cluster.
    tag: Option<(u64, ClusterId)>,
}

/// The fields of the body, in their order.
#[derive(Serialize)]
pub(crate) struct ProblemBody<'a> {
    r#type: String,
    title: &'a str,
    status: u16,
    detail: &'a str,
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
}

impl Problem {
    /// A problem; `detail` is a sentence for people.
    pub fn new(kind: Kind, detail: impl Into<String>) -> Self {
        Self::typed(ProblemType::of(kind), detail)
    }

    /// The same, with a type that is no [`Kind`].
    pub(crate) fn typed(r#type: ProblemType, detail: impl Into<String>) -> Self {
        let (outcome, position, bytes_max, revision, begins, succeeded, tag) = Default::default();
        let detail = detail.into();
        Self(Box::new(ProblemFields { r#type, detail, outcome, position, bytes_max, revision, begins, succeeded, tag }))
    }

    fn with(mut self, change: impl FnOnce(&mut ProblemFields)) -> Self {
        change(&mut self.0);
        self
    }

    /// [`ProblemType::COMPACTED`]: the history `begins` later.
    pub(crate) fn compacted(begins: u64) -> Self {
        let detail =
            format!("the history begins at revision {begins}; read at that one or later, or start again from now");
        Self::typed(ProblemType::COMPACTED, detail).with(|fields| fields.begins = Some(begins))
    }

    /// [`ProblemType::ANSWER_NOT_KEPT`], with what is left of the answer.
    pub(crate) fn response_dropped(detail: String, revision: u64, succeeded: Option<bool>) -> Self {
        Self::typed(ProblemType::ANSWER_NOT_KEPT, detail)
            .with(|fields| (fields.revision, fields.succeeded) = (Some(revision), succeeded))
    }

    /// [`Kind::TooLarge`]: `what` is over `bytes_max`.
    pub(crate) fn too_large(what: &str, bytes_max: usize) -> Self {
        let detail = format!("{what} is larger than {bytes_max} bytes");
        Self::new(Kind::TooLarge, detail).with(|fields| fields.bytes_max = u64::try_from(bytes_max).ok())
    }

    /// [`Kind::PreconditionFailed`]: the store was at `revision`, and the key last changed at `mod_revision`, if it
    /// exists.
    pub(crate) fn precondition_failed(revision: u64, mod_revision: Option<u64>, cluster: ClusterId) -> Self {
        let key = mod_revision.map_or("does not exist".to_owned(), |at| format!("was last changed at revision {at}"));
        let detail = format!("the request's condition does not hold: at revision {revision} the key {key}");
        let tag = mod_revision.map(|at| (at, cluster));
        Self::new(Kind::PreconditionFailed, detail).with(|fields| (fields.revision, fields.tag) = (Some(revision), tag))
    }

    /// [`Kind::InvalidJson`], with the line and column of the error.
    pub(crate) fn not_json(error: &quorate_kv::NotJson, hint: Option<&str>) -> Self {
        Self::new(Kind::InvalidJson, hint.map_or_else(|| error.to_string(), |hint| format!("{error}; {hint}")))
            .with(|fields| fields.position = Some((error.line, error.column)))
    }

    /// The same problem, when a request makes `all` writes one after another, and the first `done` of them have succeeded.
    pub(crate) fn after_partial_batch(self, done: usize, all: usize) -> Self {
        if done == 0 {
            return self;
        }
        let first = format!("the first {done} of {all} writes are done, in the order of the keys");
        Self::new(Kind::OutcomeUnknown, format!("{first}; the next one failed: {}", self.0.detail))
            .with_outcome(Outcome::Unknown)
    }

    /// The same problem, for a write with this outcome.
    #[must_use]
    pub(crate) fn with_outcome(self, outcome: Outcome) -> Self {
        self.with(|fields| fields.outcome = Some(outcome))
    }

    /// The same problem, for a write: it was not applied, unless the problem says something else.
    #[must_use]
    pub(crate) fn for_write(self) -> Self {
        if self.0.outcome.is_some() { self } else { self.with_outcome(Outcome::NotApplied) }
    }

    /// The same problem, when a write has succeeded, and the read for its answer has not.
    pub(crate) fn after_write(self) -> Self {
        let detail = format!("the change is made, but could not be read back: {}", self.0.detail);
        Self::new(Kind::OutcomeUnknown, detail).with_outcome(Outcome::Unknown)
    }

    /// The same problem, in this part of the request.
    pub(crate) fn at(self, part: &str) -> Self {
        self.with(|fields| fields.detail = format!("{part}: {}", fields.detail))
    }

    /// The same detail under another type.
    pub(crate) fn with_kind(self, kind: Kind) -> Self {
        self.with(|fields| fields.r#type = ProblemType::of(kind))
    }

    /// The same problem, whose detail names one more valid value.
    pub(crate) fn or_value(self, word: &str) -> Self {
        self.with(|fields| fields.detail = format!("{}, or {word}", fields.detail))
    }

    fn of(reason: &Reason) -> Self {
        let bytes_max = match reason {
            Reason::TooLarge { bytes_max, .. } => Some(*bytes_max),
            _ => None,
        };
        Self::new(Kind::of(reason), reason.to_string()).with(|fields| fields.bytes_max = bytes_max)
    }
}

/// Why the server does not read a body to its end.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum BodyReadError {
    /// The bodies and answers that are under way use all the memory that they may.
    #[error("the node is busy: the requests and answers under way use all the memory that it allows them")]
    Overloaded,
    #[error("the node is stopping, and cannot wait for the rest of the request; send it to another node")]
    Stopping,
}

impl From<BodyReadError> for Problem {
    fn from(error: BodyReadError) -> Self {
        let kind = match error {
            BodyReadError::Overloaded => Kind::Overloaded,
            BodyReadError::Stopping => Kind::Stopping,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        Self::of(&error.0)
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NotApplied(reason) => Self::of(&reason).with_outcome(Outcome::NotApplied),
            WriteError::Unknown(reason) => {
                Self::new(Kind::OutcomeUnknown, reason.to_string()).with_outcome(Outcome::Unknown)
            }
        }
    }
}

impl From<MemberError> for Problem {
    fn from(error: MemberError) -> Self {
        let (kind, detail) = match error {
            MemberError::NotFound(detail) => (Kind::MemberNotFound, detail),
            MemberError::Conflict(detail) => (Kind::Conflict, detail),
            MemberError::WouldLoseQuorum(detail) => (Kind::WouldLoseQuorum, detail),
            MemberError::Unreachable(detail) => (Kind::Unreachable, detail),
            MemberError::NotApplied(reason) => return WriteError::NotApplied(reason).into(),
            MemberError::Unknown(reason) => return WriteError::Unknown(reason).into(),
            other => (Kind::Internal, other.to_string()),
        };
        Self::new(kind, detail).with_outcome(Outcome::NotApplied)
    }
}

impl Problem {
    /// What its response has as a body.
    pub(crate) fn body(&self) -> ProblemBody<'_> {
        let fields = &*self.0;
        let ProblemType { name, status, title } = fields.r#type;
        let outcome = match fields.outcome {
            _ if fields.r#type == ProblemType::ANSWER_NOT_KEPT => Some("applied"),
            Some(Outcome::NotApplied) => Some("not-applied"),
            Some(Outcome::Unknown) => Some("unknown"),
            None => None,
        };
        ProblemBody {
            r#type: format!("urn:quorate:problem:{name}"),
            title,
            status: status.as_u16(),
            detail: &fields.detail,
            outcome,
            line: fields.position.map(|(line, _)| line),
            column: fields.position.map(|(_, column)| column),
            bytes_max: fields.bytes_max,
            revision: fields.revision,
            begins: fields.begins,
            succeeded: fields.succeeded,
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (fields, status) = (&self.0, self.0.r#type.status);
        let body = serde_json::to_vec(&self.body()).expect("strings and integers are always JSON");
        // Set here too, for responses that pass through no router.
        let headers = [(header::CONTENT_TYPE, "application/problem+json"), (header::CACHE_CONTROL, "no-store")];
        let mut response = (status, headers, body).into_response();
        if matches!(
            status,
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::INSUFFICIENT_STORAGE | StatusCode::TOO_MANY_REQUESTS
        ) {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if status == StatusCode::UNAUTHORIZED {
            // Not Basic: a browser would ask for a password, and then send it by itself.
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"quorate\""));
        }
        if let Some((mod_revision, cluster)) = fields.tag {
            response.headers_mut().insert(header::ETAG, etag::of(mod_revision, cluster));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use quorate_core::ClusterId;
    use serde_json::{Value, json};

    use super::*;

    /// Bodies here are whole in memory, so one poll is enough and no executor is needed.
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
