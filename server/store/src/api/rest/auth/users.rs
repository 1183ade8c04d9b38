//! `/auth/users` and `/auth/me`: users, their passwords, tokens and roles.

use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use quorate_kv::auth::{AuthCommand, User, UserRole};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{edit, name_at, parse, write_problem};
use crate::api::problem::Problem;
use crate::api::rest::api::{RestApi, RestResult};
use crate::api::rest::response::sorted_json;
use crate::service::NewPassword;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UserAddBody {
    name: String,
    password: Option<String>,
    password_hash: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PasswordBody {
    password: Option<String>,
    password_hash: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct UserInfo {
    pub name: String,
    pub roles: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_password: Option<bool>,
}

#[derive(Deserialize, Serialize)]
pub struct UsersResponse {
    pub users: Vec<UserInfo>,
}

pub(super) async fn me(State(api): State<RestApi>) -> RestResult {
    let user = api.store.current_user().await?.map(|(name, user)| json!(user_info(name, &user)));
    Ok(sorted_json(&user.unwrap_or_else(|| json!({ "name": null, "roles": [] }))))
}

pub(super) async fn list(State(api): State<RestApi>) -> RestResult {
    let users = api.store.users().await?.1;
    Ok(sorted_json(&UsersResponse { users: users.iter().map(|(name, user)| user_info(name, user)).collect() }))
}

pub(super) async fn get(State(api): State<RestApi>, uri: Uri) -> RestResult {
    let name = name_at(3, uri.path())?;
    Ok(sorted_json(&user_info(&name, &api.store.user(&name).await?.1)))
}

pub(super) async fn add(State(api): State<RestApi>, request: Request) -> RestResult<StatusCode> {
    let UserAddBody { name, password, password_hash } = parse(request, r#"{"name": "ann", "password": "…"}"#).await?;
    let password = PasswordBody { password, password_hash }.validate()?.unwrap_or(NewPassword::None);
    api.store.add_user(name, password).await.map(|_| StatusCode::CREATED).map_err(write_problem)
}

pub(super) async fn delete(State(api): State<RestApi>, uri: Uri) -> RestResult<StatusCode> {
    edit(&api, name_at(3, uri.path()).map(AuthCommand::DeleteUser)).await
}

pub(super) async fn set_password(State(api): State<RestApi>, request: Request) -> RestResult<StatusCode> {
    let name = name_at(3, request.uri().path()).map_err(write_problem)?;
    let password = parse::<PasswordBody>(request, r#"{"password": "…"}"#).await?.validate()?;
    let password = password.ok_or_else(|| invalid("send a password, or a password_hash"))?;
    api.store.set_password(name, password).await.map(|_| StatusCode::NO_CONTENT).map_err(write_problem)
}

pub(super) async fn revoke_tokens(State(api): State<RestApi>, uri: Uri) -> RestResult<StatusCode> {
    let name = name_at(3, uri.path()).map_err(write_problem)?;
    api.store.revoke_tokens(name).await.map(|_| StatusCode::NO_CONTENT).map_err(write_problem)
}

pub(super) async fn grant(State(api): State<RestApi>, uri: Uri) -> RestResult<StatusCode> {
    edit(&api, user_and_role(&uri).map(AuthCommand::GrantRole)).await
}

pub(super) async fn revoke(State(api): State<RestApi>, uri: Uri) -> RestResult<StatusCode> {
    edit(&api, user_and_role(&uri).map(AuthCommand::RevokeRole)).await
}

impl PasswordBody {
    fn validate(self) -> RestResult<Option<NewPassword>> {
        match (self.password, self.password_hash) {
            (Some(_), Some(_)) => Err(invalid("send a password or a password_hash, not both")),
            (Some(plain), None) if plain.is_empty() => {
                Err(invalid("the password is empty; omit it for a user who authenticates only by certificate"))
            }
            (plain, hash) => Ok(plain.map(NewPassword::Plain).or(hash.map(NewPassword::Hashed))),
        }
    }
}

fn user_and_role(uri: &Uri) -> RestResult<UserRole> {
    Ok(UserRole { user: name_at(3, uri.path())?, role: name_at(5, uri.path())? })
}

fn user_info(name: &str, user: &User) -> UserInfo {
    UserInfo { name: name.to_owned(), roles: user.roles.clone(), has_password: Some(!user.password_hash.is_empty()) }
}

fn invalid(detail: &str) -> Problem {
    write_problem(Problem::invalid(detail))
}
