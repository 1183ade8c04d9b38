//! `/auth`: enabling authentication and logging in, and the routes for [users] and [roles].

pub(crate) mod roles;
pub(crate) mod users;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{delete, get, post, put};
use quorate_kv::auth::{AuthCommand, AuthStatus};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::api::{RestApi, RestResult};
use super::body::read_body;
use super::query::QueryParams;
use super::response::json;
use crate::api::problem::Problem;
use crate::service::{Authz, RootCheck, RootLockout};
use crate::util::percent;

/// These bodies have at most a name and a password, and the login body is read before authentication.
const BODY_BYTES_MAX: usize = 8 << 10;

pub(super) fn routes(api: &RestApi) -> Router {
    let root = Authz::Root(RootCheck::Service);
    let own = Authz::Permission;
    let membership = put(api.auth(root, users::grant)).delete(api.auth(root, users::revoke));
    let permissions = put(api.auth(root, roles::grant)).delete(api.auth(root, roles::revoke));
    Router::new()
        .route("/auth", get(api.auth(Authz::Public, status)).put(api.auth(root, set_enabled)))
        .route("/auth/login", post(api.auth(Authz::Public, login)))
        .route("/auth/me", get(api.auth(Authz::User, users::me)))
        .route("/auth/users", get(api.auth(root, users::list)).post(api.auth(root, users::add)))
        .route("/auth/users/{name}", get(api.auth(own, users::get)).delete(api.auth(root, users::delete)))
        .route("/auth/users/{name}/password", put(api.auth(own, users::set_password)))
        .route("/auth/users/{name}/tokens", delete(api.auth(own, users::revoke_tokens)))
        .route("/auth/users/{name}/roles/{role}", membership)
        .route("/auth/roles", get(api.auth(root, roles::list)).post(api.auth(root, roles::add)))
        .route("/auth/roles/{name}", get(api.auth(own, roles::get)).delete(api.auth(root, roles::delete)))
        .route("/auth/roles/{name}/permissions", permissions)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AuthEnableBody {
    enabled: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LoginBody {
    name: String,
    password: String,
}

#[derive(Deserialize, Serialize)]
pub struct LoginResponse {
    /// The token expires after this many seconds without use.
    pub idle_s: u64,
    pub token: String,
}

async fn status(State(api): State<RestApi>) -> RestResult {
    Ok(status_response(api.store.auth_status().await?.1))
}

async fn set_enabled(State(api): State<RestApi>, request: Request) -> RestResult {
    let AuthEnableBody { enabled } = parse(request, r#"{"enabled": true}"#).await?;
    Ok(status_response(api.store.set_auth_enabled(enabled, RootLockout::Reject).await.map_err(write_problem)?.1))
}

async fn login(State(api): State<RestApi>, request: Request) -> RestResult {
    let LoginBody { name, password } = parse(request, r#"{"name": "ann", "password": "…"}"#).await?;
    let token = api.store.login(&name, &password).await?;
    Ok(json(&LoginResponse { idle_s: api.store.options().token_ttl.as_secs(), token }))
}

async fn edit(api: &RestApi, edit: RestResult<AuthCommand>) -> RestResult<StatusCode> {
    api.store.edit_auth(edit.map_err(write_problem)?).await.map(|_| StatusCode::NO_CONTENT).map_err(write_problem)
}

fn status_response(status: AuthStatus) -> Response {
    json(&json!({ "enabled": status.is_required, "revision": status.revision + 1 }))
}

/// Parses the body of a request that takes no query.
async fn parse<T: DeserializeOwned>(request: Request, example: &str) -> RestResult<T> {
    QueryParams::parse(request.uri(), &[]).map_err(write_problem)?;
    parse_body(request, example).await
}

/// The error quotes nothing from the body, which may contain a password.
async fn parse_body<T: DeserializeOwned>(request: Request, example: &str) -> RestResult<T> {
    let body = read_body(request.into_body(), BODY_BYTES_MAX).await?;
    let parsed = serde_json::from_slice(&body).ok().filter(|_| body.trim_ascii_start().starts_with(b"{"));
    parsed.ok_or_else(|| write_problem(Problem::invalid(format!("the body must be JSON such as {example}"))))
}

/// The decoded path segment at `index`. Segment 3 is the user or role name.
fn name_at(index: usize, path: &str) -> RestResult<String> {
    let decoded = percent::decode(path.split('/').nth(index).unwrap_or_default()).ok();
    let detail = "a name in a path must be text in UTF-8, percent-encoded";
    decoded.and_then(|name| String::from_utf8(name).ok()).ok_or_else(|| Problem::invalid(detail))
}

fn write_problem(error: impl Into<Problem>) -> Problem {
    error.into().for_write()
}
