//! The routes below `/auth`.

use axum::body::Body;
use model::api::auth::{Access, AuthRequest, AuthResponse, Change, Login, NewPassword, Permission};
use model::api::{ByteString, KeyRange};
use model::call::Outcome;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Value, json};

use super::transport::{Url, encoded, fetch};
use crate::workload::client::exchange::Exchange;
use crate::workload::passwords;

const ACCESSES: [(Access, &str); 3] =
    [(Access::Read, "read"), (Access::Write, "write"), (Access::ReadWrite, "readwrite")];

/// The method, the path below `/auth`, the body, and the status of a success.
type Parts = (&'static str, String, Value, u16);

pub(super) fn supports(request: &AuthRequest) -> bool {
    encode(request).is_some()
}

pub(super) async fn send(exchange: &Exchange, request: &AuthRequest) -> Result<AuthResponse, Outcome> {
    let (method, path, body, status) = encode(request).expect("the request is supported");
    let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
    let reply = fetch(exchange, Url(format!("/auth{path}")).request(method), body).await?;
    match reply.status.as_u16() {
        400.. => Err(reply.problem(exchange)),
        other if other != status => Err(reply.unexpected()),
        200 => decode(request, &reply.json()?).ok_or_else(|| reply.unexpected()),
        _ => Ok(AuthResponse::default()),
    }
}

fn encode(request: &AuthRequest) -> Option<Parts> {
    let get = |path: &str| Some(("GET", path.to_owned(), Value::Null, 200));
    match request {
        AuthRequest::Status => get(""),
        AuthRequest::Login(Login { user, password }) => {
            Some(("POST", "/login".to_owned(), json!({ "name": user, "password": password }), 200))
        }
        AuthRequest::Me => get("/me"),
        AuthRequest::GetUser(name) => get(&user_path(name)),
        AuthRequest::ListUsers => get("/users"),
        AuthRequest::GetRole { name, with_root } => get(&role_path(name)).filter(|_| *with_root),
        AuthRequest::ListRoles { with_root } => get("/roles").filter(|_| *with_root),
        AuthRequest::Change(change) => encode_change(change),
    }
}

fn encode_change(change: &Change) -> Option<Parts> {
    let delete = |path| ("DELETE", path, Value::Null, 204);
    Some(match change {
        Change::Enable(is_enabled) => ("PUT", String::new(), json!({ "enabled": is_enabled }), 200),
        Change::AddUser(name, password) => {
            let (plain, hash) = passwords::encode(*password);
            ("POST", "/users".to_owned(), json!({ "name": name, "password": plain, "password_hash": hash }), 201)
        }
        Change::DeleteUser(name) => delete(user_path(name)),
        Change::SetPassword(_, NewPassword::None) | Change::GrantPermission(_, None) => return None,
        Change::SetPassword(name, password) => {
            let (plain, hash) = passwords::encode(*password);
            ("PUT", user_path(name) + "/password", json!({ "password": plain, "password_hash": hash }), 204)
        }
        Change::RevokeTokens(name) => delete(user_path(name) + "/tokens"),
        Change::GrantRole { user, role } => ("PUT", user_path(user) + &role_path(role), Value::Null, 204),
        Change::RevokeRole { user, role } => delete(user_path(user) + &role_path(role)),
        Change::AddRole(name) => ("POST", "/roles".to_owned(), json!({ "name": name }), 201),
        Change::DeleteRole(name) => delete(role_path(name)),
        Change::GrantPermission(role, Some((range, access))) => {
            ("PUT", permission_path(role, range), json!({ "access": ACCESSES[*access as usize].1 }), 204)
        }
        Change::RevokePermission(role, range) => delete(permission_path(role, range)),
    })
}

fn user_path(name: &str) -> String {
    format!("/users/{}", utf8_percent_encode(name, NON_ALPHANUMERIC))
}

fn role_path(name: &str) -> String {
    format!("/roles/{}", utf8_percent_encode(name, NON_ALPHANUMERIC))
}

fn permission_path(role: &str, range: &KeyRange) -> String {
    let query = match (range.as_prefix(), encoded(&range.key)) {
        (Some(prefix), _) => format!("prefix={}", encoded(&prefix)),
        (None, key) if range.is_single_key() => format!("key={key}"),
        (None, key) if *range.end == [0] => format!("from={key}"),
        (None, key) => format!("from={key}&to={}", encoded(&range.end)),
    };
    format!("{}/permissions?{query}", role_path(role))
}

/// `None` if the body lacks a field.
fn decode(request: &AuthRequest, body: &Value) -> Option<AuthResponse> {
    let mut response = AuthResponse::default();
    let one = std::slice::from_ref(body);
    let (items, are_users) = match request {
        AuthRequest::Status | AuthRequest::Change(_) => {
            response.status = Some((body["enabled"].as_bool()?, body["revision"].as_u64()?));
            return Some(response);
        }
        AuthRequest::Login(_) => {
            response.token = Some(text(&body["token"])?);
            return Some(response);
        }
        AuthRequest::Me if *body == json!({ "name": null, "roles": [] }) => (&[][..], true),
        AuthRequest::Me | AuthRequest::GetUser(_) => (one, true),
        AuthRequest::ListUsers => (&body["users"].as_array()?[..], true),
        AuthRequest::GetRole { .. } => (one, false),
        AuthRequest::ListRoles { .. } => (&body["roles"].as_array()?[..], false),
    };
    response.names = Some(each(items, |item| text(&item["name"]))?);
    if are_users {
        response.roles = Some(each(items, |user| each(user["roles"].as_array()?, text))?);
        response.has_password = Some(each(items, |user| user["has_password"].as_bool())?);
    } else {
        response.permissions = Some(each(items, |role| each(role["permissions"].as_array()?, decode_permission))?);
    }
    Some(response)
}

fn decode_permission(json: &Value) -> Option<Permission> {
    let key = |name: &str| Some(ByteString::from(Vec::from_iter(percent_decode_str(json[name].as_str()?))));
    let interval = || Some(KeyRange { key: key("from")?, end: key("to").unwrap_or(KeyRange::all().end) });
    let range = key("key").map(KeyRange::key).or(key("prefix").map(KeyRange::prefix)).or_else(interval)?;
    Some((range, ACCESSES.into_iter().find(|(_, name)| json["access"] == *name)?.0))
}

fn each<T>(items: &[Value], decode: impl Fn(&Value) -> Option<T>) -> Option<Vec<T>> {
    items.iter().map(decode).collect()
}

fn text(json: &Value) -> Option<String> {
    json.as_str().map(str::to_owned)
}
