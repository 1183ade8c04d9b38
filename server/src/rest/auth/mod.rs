//! The login, and the routes of [users] and [roles].

mod roles;
mod users;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{delete, get, post, put};
use quorate::inside::Platform;
use quorate_kv::access::{Edit, Login};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::api::Api;
use super::body::read_body;
use super::problem::{Kind, Problem};
use super::query::Query;
use super::response::json;
use crate::percent;
use crate::service::{Check, Right};

/// A body here has a name and a password at most, and one of them is read before anybody has logged in.
const BODY_BYTES_MAX: usize = 8 << 10;

pub(super) fn routes<P: Platform>(api: &Api<P>) -> Router {
    let (root, own) = (Right::Root(Check::Service), Right::Permission);
    let membership = put(api.gate(root, users::grant::<P>)).delete(api.gate(root, users::revoke::<P>));
    let permissions = put(api.gate(root, roles::grant::<P>)).delete(api.gate(root, roles::revoke::<P>));
    Router::new()
        .route("/auth", get(api.gate(Right::Open, status::<P>)).put(api.gate(root, switch::<P>)))
        .route("/auth/login", post(api.gate(Right::Open, log_in::<P>)))
        .route("/auth/me", get(api.gate(Right::Login, users::me::<P>)))
        .route("/auth/users", get(api.gate(root, users::list::<P>)).post(api.gate(root, users::add::<P>)))
        .route("/auth/users/{name}", get(api.gate(own, users::get::<P>)).delete(api.gate(root, users::delete::<P>)))
        .route("/auth/users/{name}/password", put(api.gate(own, users::set_password::<P>)))
        .route("/auth/users/{name}/tokens", delete(api.gate(own, users::end_tokens::<P>)))
        .route("/auth/users/{name}/roles/{role}", membership)
        .route("/auth/roles", get(api.gate(root, roles::list::<P>)).post(api.gate(root, roles::add::<P>)))
        .route("/auth/roles/{name}", get(api.gate(own, roles::get::<P>)).delete(api.gate(root, roles::delete::<P>)))
        .route("/auth/roles/{name}/permissions", permissions)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Switch {
    enabled: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NameAndPassword {
    name: String,
    password: String,
}

async fn status<P: Platform>(State(api): State<Api<P>>) -> Result<Response, Problem> {
    Ok(shown(api.store.login().await?.1))
}

async fn switch<P: Platform>(State(api): State<Api<P>>, request: Request) -> Result<Response, Problem> {
    let Switch { enabled } = parse(request, r#"{"enabled": true}"#).await?;
    Ok(shown(api.store.require_login(enabled).await.map_err(failed)?.1))
}

async fn log_in<P: Platform>(State(api): State<Api<P>>, request: Request) -> Result<Response, Problem> {
    let NameAndPassword { name, password } = parse(request, r#"{"name": "ann", "password": "…"}"#).await?;
    Ok(json(
        &json!({ "token": api.store.log_in(&name, &password).await?, "idle_s": api.store.options().token_idle.as_secs() }),
    ))
}

async fn edit<P: Platform>(api: &Api<P>, edit: Result<Edit, Problem>) -> Result<StatusCode, Problem> {
    api.store.edit(edit.map_err(failed)?).await.map(|_| StatusCode::NO_CONTENT).map_err(failed)
}

fn shown(login: Login) -> Response {
    json(&json!({ "enabled": login.is_required, "revision": login.revision + 1 }))
}

/// The body of a request without a query.
async fn parse<T: DeserializeOwned>(request: Request, example: &str) -> Result<T, Problem> {
    Query::parse(request.uri(), &[]).map_err(failed)?;
    parse_body(request, example).await
}

/// The error repeats nothing of the body, which may have a password.
async fn parse_body<T: DeserializeOwned>(request: Request, example: &str) -> Result<T, Problem> {
    let body = read_body(request.into_body(), BODY_BYTES_MAX).await?;
    let parsed = serde_json::from_slice(&body).ok().filter(|_| body.trim_ascii_start().starts_with(b"{"));
    parsed.ok_or_else(|| failed(Problem::new(Kind::InvalidRequest, format!("the body must be JSON such as {example}"))))
}

/// The name at this place of a path: 3 is that of the user or the role.
fn name_at(place: usize, path: &str) -> Result<String, Problem> {
    let decoded = percent::decode(path.split('/').nth(place).unwrap_or_default()).ok();
    let detail = "a name in a path must be text in UTF-8, percent-encoded";
    decoded.and_then(|name| String::from_utf8(name).ok()).ok_or_else(|| Problem::new(Kind::InvalidRequest, detail))
}

fn failed(error: impl Into<Problem>) -> Problem {
    error.into().of_write()
}
