//! `/auth/roles`: roles and their permissions. The role root is always listed, and always has full access.

use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use quorate_kv::KeyRange;
use quorate_kv::auth::{Access, AuthAdminError, AuthCommand, Permission, ROOT, Role, RolePermission};
use serde::{Deserialize, Serialize};

use super::{edit, name_at, parse, parse_body, write_problem};
use crate::api::problem::Problem;
use crate::api::rest::api::{RestApi, RestResult};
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

#[derive(Deserialize, Serialize)]
pub struct RolesResponse {
    pub roles: Vec<RoleInfo>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct RoleInfo {
    pub name: String,
    pub permissions: Vec<PermissionInfo>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct PermissionInfo {
    pub access: String,
    #[serde(flatten)]
    pub keys: PermissionKeys,
}

/// The key range of a permission, percent-encoded.
#[derive(Debug, Deserialize, Serialize)]
#[serde(untagged)]
pub enum PermissionKeys {
    One {
        key: String,
    },
    Prefix {
        prefix: String,
    },
    Range {
        from: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        to: Option<String>,
    },
}

pub(super) async fn list(State(api): State<RestApi>) -> RestResult {
    let mut roles = api.store.roles().await?.1;
    if let Err(at) = roles.binary_search_by(|(name, _)| name.as_str().cmp(ROOT)) {
        roles.insert(at, (ROOT.to_owned(), Role::default()));
    }
    Ok(json(&RolesResponse { roles: roles.iter().map(|(name, role)| role_info(name, role)).collect() }))
}

pub(super) async fn get(State(api): State<RestApi>, uri: Uri) -> RestResult {
    let name = name_at(3, uri.path())?;
    let role = match api.store.role(&name).await {
        Err(Error::AuthAdmin(AuthAdminError::RoleNotFound)) if name == ROOT => Role::default(),
        found => found?.1,
    };
    Ok(json(&role_info(&name, &role)))
}

pub(super) async fn add(State(api): State<RestApi>, request: Request) -> RestResult<StatusCode> {
    let RoleAddBody { name } = parse(request, r#"{"name": "app"}"#).await?;
    edit(&api, Ok(AuthCommand::AddRole(name))).await.map(|_| StatusCode::CREATED)
}

pub(super) async fn delete(State(api): State<RestApi>, uri: Uri) -> RestResult<StatusCode> {
    edit(&api, name_at(3, uri.path()).map(AuthCommand::DeleteRole)).await
}

pub(super) async fn grant(State(api): State<RestApi>, request: Request) -> RestResult<StatusCode> {
    let RolePermission { role, permission } = target(request.uri()).map_err(write_problem)?;
    let RoleGrantBody { access } = parse_body(request, GRANT_EXAMPLE).await?;
    let Some((_, access)) = ACCESSES.into_iter().find(|(name, _)| *name == access) else {
        return Err(write_problem(Problem::invalid(format!("the body must be {GRANT_EXAMPLE}"))));
    };
    let permission = permission.map(|range| Permission { access: access.into(), ..range });
    edit(&api, Ok(AuthCommand::GrantPermission(RolePermission { role, permission }))).await
}

pub(super) async fn revoke(State(api): State<RestApi>, uri: Uri) -> RestResult<StatusCode> {
    edit(&api, target(&uri).map(AuthCommand::RevokePermission)).await
}

/// The role and the range of keys that a URL names.
fn target(uri: &Uri) -> RestResult<RolePermission> {
    let query = QueryParams::parse(uri, &["key", "prefix", "from", "to"])?;
    let (key, range_end) = match ["key", "prefix", "from", "to"].map(|name| query.get(name)) {
        [Some([_, ..]), None, None, None] => (query.bytes("key"), Bytes::new()),
        [None, Some(_), None, None] => prefix_bounds(&query.bytes("prefix")),
        [None, None, Some([_, ..]), None] => (query.bytes("from"), Bytes::from_static(b"\0")),
        // In etcd, a range end of a single 0 byte means "all further keys".
        [None, None, Some([_, ..]), Some(to @ [_, ..])] if to != [0] => (query.bytes("from"), query.bytes("to")),
        _ => {
            let detail = "name the keys by one of key=KEY, prefix=PREFIX, from=FIRST, or from=FIRST&to=END; \
                          an empty prefix is all keys";
            return Err(Problem::invalid_query(detail));
        }
    };
    Ok(RolePermission { role: name_at(3, uri.path())?, permission: Some(Permission { access: 0, key, range_end }) })
}

fn role_info(name: &str, role: &Role) -> RoleInfo {
    let all = PermissionInfo { access: "readwrite".to_owned(), keys: PermissionKeys::Prefix { prefix: String::new() } };
    let permissions = if name == ROOT { vec![all] } else { role.permissions.iter().map(permission_info).collect() };
    RoleInfo { name: name.to_owned(), permissions }
}

fn permission_info(permission: &Permission) -> PermissionInfo {
    let is_prefix = |prefix: &Bytes| prefix_bounds(prefix) == (permission.key.clone(), permission.range_end.clone());
    let key = percent::encode(&permission.key);
    let keys = match permission.key_range() {
        KeyRange::Key(_) => PermissionKeys::One { key },
        _ if is_prefix(&Bytes::new()) => PermissionKeys::Prefix { prefix: String::new() },
        _ if is_prefix(&permission.key) => PermissionKeys::Prefix { prefix: key },
        KeyRange::From(_) => PermissionKeys::Range { from: key, to: None },
        KeyRange::Between(_, end) => PermissionKeys::Range { from: key, to: Some(percent::encode(&end)) },
    };
    let access = ACCESSES.into_iter().find(|(_, access)| *access == permission.access());
    PermissionInfo { access: access.expect("ACCESSES has every variant").0.to_owned(), keys }
}
