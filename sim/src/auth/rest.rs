//! Requests through the REST API.

use axum::Router;
use axum::body::Body;
use axum::http::{self, StatusCode, header};
use http_body_util::BodyExt;
use quorate_check::auth::exchange::{AuthResult, Credential};
use quorate_check::auth::request::{Access, Change, Request, Step};
use quorate_check::etcd::request::KeyRange;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::fixtures::{authorization, hash};
use super::op::AuthCall;

/// The method, the URL and the body.
type RequestParts = (&'static str, String, String);

/// `None` if the REST API has no equivalent.
pub(super) fn request(call: &AuthCall) -> Option<http::Request<Body>> {
    let (method, url, body) = parts(call)?;
    let mut request = http::Request::builder().method(method).uri(url).header(header::CONTENT_TYPE, "application/json");
    if let Some(value) = authorization(&call.credential).filter(|_| call.request != Request::LogIn) {
        request = request.header(header::AUTHORIZATION, value);
    }
    Some(request.body(Body::from(body)).expect("a well-formed request"))
}

/// Sends any request except a watch.
pub(super) async fn send(app: &Router, wanted: &Request, request: http::Request<Body>) -> AuthResult {
    let (head, body) = app.clone().oneshot(request).await.expect("the router does not fail").into_parts();
    let body = json_of(body).await;
    let read_at = head.headers.get("quorate-revision").and_then(|value| value.to_str().ok()?.parse().ok());
    // The response for a missing key has a revision.
    if !head.status.is_success() && read_at.is_none() {
        return from_problem(head.status, &body);
    }
    let text = |value: &Value| value.as_str().unwrap_or_else(|| panic!("{wanted:?} returned {body}")).to_owned();
    match wanted {
        Request::LogIn => AuthResult::Token(text(&body["token"])),
        Request::Inspect(_) => AuthResult::Attached(body["keys"].as_array().into_iter().flatten().map(text).collect()),
        Request::Read { revision: 0, .. } => AuthResult::Served(read_at),
        Request::Write(_) | Request::Revoke(_) => AuthResult::Served(body["revision"].as_u64()),
        // The other responses have no revision, an old one, or the auth revision.
        _ => AuthResult::Served(None),
    }
}

/// `null` if the body is not JSON.
pub(super) async fn json_of(body: Body) -> Value {
    let bytes = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Classifies a problem response.
pub(super) fn from_problem(status: StatusCode, problem: &Value) -> AuthResult {
    match status.as_u16() {
        401 => AuthResult::Unauthenticated,
        403 => AuthResult::Forbidden,
        405 | 415 | 422 => panic!("a request of the simulator was not understood: {problem}"),
        ..500 => AuthResult::Rejected(problem["detail"].to_string()),
        _ if problem["outcome"] == "not-applied" => AuthResult::Failed,
        _ => AuthResult::Unknown,
    }
}

fn parts(call: &AuthCall) -> Option<RequestParts> {
    let plain = |method, url| Some((method, url, String::new()));
    let number = |name, number: u64| if number > 0 { format!("&{name}={number}") } else { String::new() };
    match &call.request {
        Request::Change(change) => change_parts(change),
        Request::LogIn => {
            let Credential::Password(name, password) = call.credential else { return None };
            Some(("POST", "/auth/login".to_owned(), json!({ "name": name, "password": password }).to_string()))
        }
        Request::Read { span, revision, is_stale } => {
            let consistency = if *is_stale { "stale" } else { "linearizable" };
            let query = format!("consistency={consistency}{}", number("revision", *revision));
            match keys(span)? {
                ("key", key) => plain("GET", format!("/kv/{key}?{query}")),
                (_, prefix) => plain("GET", format!("/kv?prefix={prefix}&{query}")),
            }
        }
        Request::Write(Step::Put { key, value, lease, wants_before: false }) => {
            let query = if *lease == 0 { String::new() } else { format!("?lease={lease:x}") };
            Some(("PUT", format!("/kv/{key}{query}"), value.clone()))
        }
        Request::Write(Step::Delete { span, wants_before: false }) => match keys(span)? {
            ("key", key) => plain("DELETE", format!("/kv/{key}")),
            (_, "") => plain("DELETE", "/kv?all=true".to_owned()),
            (_, prefix) => plain("DELETE", format!("/kv?prefix={prefix}")),
        },
        Request::Write(Step::If { exists, then, otherwise }) => {
            let txn =
                json!({ "if": [{ "key": exists, "exists": true }], "then": [step(then)?], "else": [step(otherwise)?] });
            Some(("POST", "/txn".to_owned(), txn.to_string()))
        }
        Request::Write(_) | Request::Grant(_) => None,
        Request::Renew(id) => plain("POST", format!("/leases/{id:x}/renew")),
        Request::Revoke(id) => plain("DELETE", format!("/leases/{id:x}")),
        Request::Inspect(id) => plain("GET", format!("/leases/{id:x}")),
        Request::Watch { span, from } => {
            let (kind, keys) = keys(span)?;
            plain("GET", format!("/watch?{kind}={keys}{}", number("from_revision", *from)))
        }
    }
}

fn change_parts(change: &Change) -> Option<RequestParts> {
    let (method, url, body) = match change {
        Change::Switch(is_on) => ("PUT", String::new(), json!({ "enabled": is_on })),
        Change::AddUser(name, password) => {
            ("POST", "/users".to_owned(), json!({ "name": name, "password_hash": hash(password) }))
        }
        Change::DeleteUser(name) => ("DELETE", format!("/users/{name}"), Value::Null),
        // The node would compute a slow default hash.
        Change::SetPassword(..) => return None,
        Change::EndTokens(name) => ("DELETE", format!("/users/{name}/tokens"), Value::Null),
        Change::AddRole(name) => ("POST", "/roles".to_owned(), json!({ "name": name })),
        Change::DeleteRole(name) => ("DELETE", format!("/roles/{name}"), Value::Null),
        Change::Assign(user, role, has) => {
            (if *has { "PUT" } else { "DELETE" }, format!("/users/{user}/roles/{role}"), Value::Null)
        }
        Change::Permit(role, span, access) => {
            let query = match keys(span) {
                Some((kind, keys)) => format!("{kind}={keys}"),
                None if span.end == "\0" => format!("from={}", span.first),
                None => format!("from={}&to={}", span.first, span.end),
            };
            let url = format!("/roles/{role}/permissions?{query}");
            match access {
                Some(Access::Read) => ("PUT", url, json!({ "access": "read" })),
                Some(Access::Write) => ("PUT", url, json!({ "access": "write" })),
                Some(Access::Both) => ("PUT", url, json!({ "access": "readwrite" })),
                None => ("DELETE", url, Value::Null),
            }
        }
    };
    Some((method, format!("/auth{url}"), if body.is_null() { String::new() } else { body.to_string() }))
}

fn step(step: &Step) -> Option<Value> {
    match step {
        Step::Get(span) => keys(span).map(|(kind, keys)| json!({ "get": { kind: keys } })),
        Step::Put { key, value, lease, wants_before: false } => {
            let lease = (*lease != 0).then(|| format!("{lease:x}"));
            Some(json!({ "put": { "key": key, "value": value.trim_matches('"'), "lease": lease } }))
        }
        Step::Delete { span, wants_before: false } => {
            keys(span).map(|(kind, keys)| json!({ "delete": { kind: keys, "all": keys.is_empty() } }))
        }
        _ => None,
    }
}

/// A key range as a single key or a prefix, if it is one.
fn keys(span: &KeyRange) -> Option<(&'static str, &str)> {
    if span.end.is_empty() {
        Some(("key", &span.first))
    } else if *span == KeyRange::all() {
        Some(("prefix", ""))
    } else {
        (*span == KeyRange::prefix(&span.first)).then_some(("prefix", &span.first))
    }
}
