//! `/auth/roles`. The role root is always shown, and may do everything whatever was granted to it.

use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use quorate::inside::Platform;
use quorate_kv::KeyRange;
use quorate_kv::auth::{Access, AuthAdminError, AuthCommand, Permission, ROOT, Role, RolePermission};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{edit, name_at, parse, parse_body, write_problem};
use crate::api::problem::{Kind, Problem};
use crate::api::rest::api::RestApi;
use crate::api::rest::item::prefix_bounds;
use crate::api::rest::query::QueryParams;
use crate::api::rest::response::json;
use crate::service::Error;
use crate::util::percent;

const ACCESSES: [(&str, Access); 3] =
    [("read", Access::Read), ("write", Access::Write), ("readwrite", Access::ReadWrite)];
const GRANT_EXAMPLE: &str = r#"{"access": "read"}; or write, or readwrite"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RoleAddBody {
    name: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RoleGrantBody {
    access: String,
}

pub(super) async fn list<P: Platform>(State(api): State<RestApi<P>>) -> Result<Response, Problem> {
    let mut roles = api.store.roles().await?.1;
    if let Err(at) = roles.binary_search_by(|(name, _)| name.as_str().cmp(ROOT)) {
        roles.insert(at, (ROOT.to_owned(), Role::default()));
    }
    Ok(json(&json!({ "roles": Vec::from_iter(roles.iter().map(|(name, role)| role_json(name, role))) })))
}

pub(super) async fn get<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<Response, Problem> {
    let name = name_at(3, uri.path())?;
    let role = match api.store.role(&name).await {
        Err(Error::AuthAdmin(AuthAdminError::RoleNotFound)) if name == ROOT => Role::default(),
        found => found?.1,
    };
    Ok(json(&role_json(&name, &role)))
}

pub(super) async fn add<P: Platform>(State(api): State<RestApi<P>>, request: Request) -> Result<StatusCode, Problem> {
    let RoleAddBody { name } = parse(request, r#"{"name": "app"}"#).await?;
    edit(&api, Ok(AuthCommand::AddRole(name))).await.map(|_| StatusCode::CREATED)
}

pub(super) async fn delete<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<StatusCode, Problem> {
    edit(&api, name_at(3, uri.path()).map(AuthCommand::DeleteRole)).await
}

pub(super) async fn grant<P: Platform>(State(api): State<RestApi<P>>, request: Request) -> Result<StatusCode, Problem> {
    let RolePermission { role, permission } = target(request.uri()).map_err(write_problem)?;
    let RoleGrantBody { access } = parse_body(request, GRANT_EXAMPLE).await?;
    let Some((_, access)) = ACCESSES.into_iter().find(|(name, _)| *name == access) else {
        return Err(write_problem(Problem::new(Kind::InvalidRequest, format!("the body must be {GRANT_EXAMPLE}"))));
    };
    let permission = permission.map(|range| Permission { access: access.into(), ..range });
    edit(&api, Ok(AuthCommand::GrantPermission(RolePermission { role, permission }))).await
}

pub(super) async fn revoke<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<StatusCode, Problem> {
    edit(&api, target(&uri).map(AuthCommand::RevokePermission)).await
}

/// The role and the range of keys that a URL names.
fn target(uri: &Uri) -> Result<RolePermission, Problem> {
    let query = QueryParams::parse(uri, &["key", "prefix", "from", "to"])?;
    let (key, range_end) = match ["key", "prefix", "from", "to"].map(|name| query.get(name)) {
        [Some([_, ..]), None, None, None] => (query.bytes("key"), Bytes::new()),
        [None, Some(_), None, None] => prefix_bounds(&query.bytes("prefix")),
        [None, None, Some([_, ..]), None] => (query.bytes("from"), Bytes::from_static(b"\0")),
        // etcd's end for "all further keys" is a single 0 byte.
        [None, None, Some([_, ..]), Some(to @ [_, ..])] if to != [0] => (query.bytes("from"), query.bytes("to")),
        _ => {
            let detail = "name the keys by one of key=KEY, prefix=PREFIX, from=FIRST, or from=FIRST&to=END; an empty prefix is all keys";
            return Err(Problem::new(Kind::InvalidQuery, detail));
        }
    };
    Ok(RolePermission { role: name_at(3, uri.path())?, permission: Some(Permission { access: 0, key, range_end }) })
}

fn role_json(name: &str, role: &Role) -> Value {
    let all = || vec![json!({ "access": "readwrite", "prefix": "" })];
    let permissions = if name == ROOT { all() } else { role.permissions.iter().map(permission_json).collect() };
    json!({ "name": name, "permissions": permissions })
}

fn permission_json(permission: &Permission) -> Value {
    let is_prefix = |prefix: &Bytes| prefix_bounds(prefix) == (permission.key.clone(), permission.range_end.clone());
    let key = percent::encode(&permission.key);
    let mut value = match permission.key_range() {
        KeyRange::Key(_) => json!({ "key": key }),
        _ if is_prefix(&Bytes::new()) => json!({ "prefix": "" }),
        _ if is_prefix(&permission.key) => json!({ "prefix": key }),
        KeyRange::From(_) => json!({ "from": key }),
        KeyRange::Between(_, end) => json!({ "from": key, "to": percent::encode(&end) }),
    };
    value["access"] =
        json!(ACCESSES.into_iter().find(|(_, access)| *access == permission.access()).map(|(name, _)| name));
    value
}
