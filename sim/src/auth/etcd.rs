//! Requests through etcd's API.

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use quorate_check::auth::exchange::{AuthResult, Credential};
use quorate_check::auth::request::{Request, Step};
use quorate_check::etcd::request::KeyRange;
use quorate_kv::api::{self, ResponseHeader};

use super::fixtures::authorization;
use super::op::AuthCall;
use super::proto::{self, AuthenticateResponse};
use crate::grpc::{GrpcCode, GrpcStatus, ResponseFrames, frame, open_with};
use crate::messages::{HeaderOnly, LeaseGrantRequest, LeaseId, LeaseKeys, LeaseTimeToLiveRequest};

/// Longer than any run.
const LEASE_TTL_S: i64 = 100_000;
/// The error text of a leaderless node for an unknown credential.
const UNCONFIRMED: &str = "does not accept the credentials";

/// Sends any request except a watch.
pub(super) async fn send(app: &Router, call: &AuthCall) -> AuthResult {
    let (method, request) = request(call).expect("requests that etcd's API lacks are sent by REST");
    let credential = if call.request == Request::LogIn { &Credential::Nobody } else { &call.credential };
    let responses = open(app, method, credential, Body::from(request)).await;
    let response = match call.request {
        Request::LogIn => responses.unary().await.map(|AuthenticateResponse { token }| AuthResult::Token(token)),
        Request::Inspect(_) => responses.unary().await.map(|LeaseKeys { keys }| AuthResult::Attached(keys)),
        _ => responses.unary().await.map(|HeaderOnly { header }| AuthResult::Served(Some(revision(header)))),
    };
    response.unwrap_or_else(from_status)
}

pub(super) async fn open(app: &Router, method: &str, credential: &Credential, requests: Body) -> ResponseFrames {
    let metadata = match credential {
        Credential::Token(token) => Some(("token", token.clone())),
        other => authorization(other).map(|value| ("authorization", value)),
    };
    open_with(app, method, metadata, requests).await
}

pub(super) fn revision(header: Option<ResponseHeader>) -> u64 {
    header.expect("every response has a header").revision.unsigned_abs()
}

/// Classifies an error.
pub(super) fn from_status(status: GrpcStatus) -> AuthResult {
    match status.code {
        GrpcCode::Other(_) => from_message(status.text),
        GrpcCode::ResourceExhausted if !status.text.ends_with("space exceeded") => AuthResult::Rejected(status.text),
        _ if status.is_not_applied() || status.text.contains(UNCONFIRMED) => AuthResult::Failed,
        _ => AuthResult::Unknown,
    }
}

/// Classifies an error by its text, as etcd's clients do. A canceled watch has only a text.
pub(super) fn from_message(text: String) -> AuthResult {
    if text.contains("permission denied") {
        AuthResult::Forbidden
    } else if ["invalid auth token", "user name is empty", "authentication failed"].iter().any(|it| text.contains(it)) {
        AuthResult::Unauthenticated
    } else {
        AuthResult::Rejected(text)
    }
}

/// The method and the request; `None` if etcd's API has no equivalent.
fn request(call: &AuthCall) -> Option<(&'static str, Bytes)> {
    Some(match (&call.request, &call.credential) {
        (Request::Change(change), _) => proto::change(change)?,
        (Request::LogIn, Credential::Password(user, password)) => proto::login(user, password),
        (Request::Read { span, revision, is_stale }, _) => {
            let range = api::RangeRequest { revision: revision.cast_signed(), serializable: *is_stale, ..range(span) };
            ("KV/Range", frame(&range))
        }
        (Request::Write(wanted), _) => match step(wanted) {
            api::Request::Range(range) => ("KV/Range", frame(&range)),
            api::Request::Put(put) => ("KV/Put", frame(&put)),
            api::Request::DeleteRange(delete) => ("KV/DeleteRange", frame(&delete)),
            api::Request::Txn(txn) => ("KV/Txn", frame(&txn)),
        },
        (&Request::Grant(id), _) => ("Lease/LeaseGrant", frame(&LeaseGrantRequest { id, ttl: LEASE_TTL_S })),
        (&Request::Renew(id), _) => ("Lease/LeaseKeepAlive", frame(&LeaseId { id })),
        (&Request::Revoke(id), _) => ("Lease/LeaseRevoke", frame(&LeaseId { id })),
        (&Request::Inspect(id), _) => ("Lease/LeaseTimeToLive", frame(&LeaseTimeToLiveRequest { id, keys: true })),
        (Request::LogIn | Request::Watch { .. }, _) => return None,
    })
}

fn range(span: &KeyRange) -> api::RangeRequest {
    api::RangeRequest { key: span.first.clone().into(), range_end: span.end.clone().into(), ..Default::default() }
}

fn step(wanted: &Step) -> api::Request {
    match wanted {
        Step::Get(span) => api::Request::Range(range(span)),
        Step::Put { key, value, lease, wants_before } => api::Request::Put(api::PutRequest {
            key: Bytes::from(*key),
            value: value.clone().into(),
            lease: *lease,
            prev_kv: *wants_before,
            ..Default::default()
        }),
        Step::Delete { span, wants_before } => {
            let api::RangeRequest { key, range_end, .. } = range(span);
            api::Request::DeleteRange(api::DeleteRangeRequest { key, range_end, prev_kv: *wants_before })
        }
        Step::If { exists, then, otherwise } => api::Request::Txn(api::TxnRequest {
            compare: vec![api::Compare {
                result: api::CompareResult::Greater.into(),
                target: api::CompareTarget::Version.into(),
                key: Bytes::from(*exists),
                operand: Some(api::Operand::Version(0)),
                range_end: Bytes::new(),
            }],
            success: vec![step(then).into()],
            failure: vec![step(otherwise).into()],
        }),
    }
}
