//! etcd's `Auth` service: authentication, users, roles and permissions.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate::Bytes;
use quorate_kv::api::ResponseHeader;
use quorate_kv::auth::{Access, AuthCommand, Permission, ROOT, RolePermission, UserRole};

use super::messages::{
    AuthStatusResponse, AuthenticateResponse, Empty, HeaderOnly, Name, NameAndPassword, RoleGetResponse,
    RoleGrantPermissionRequest, RoleName, RoleNames, RoleRevokePermissionRequest, UserAddRequest,
    UserChangePasswordRequest, UserGrantRoleRequest, UserNames, UserRevokeRoleRequest,
};
use super::routes::{ADMIN, GrpcRoutes};
use crate::service::{Authz, Error, NewPassword, RootLockout, Service};

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    let routes = routes
        .service("etcdserverpb.Auth")
        .unary("AuthStatus", &["auth/status"], Authz::Public, |store, Empty {}| async move {
            let (header, status) = store.auth_status().await?;
            // etcd counts from 1.
            let auth_revision = status.revision + 1;
            Ok(AuthStatusResponse { header: Some(header), enabled: status.is_required, auth_revision })
        })
        .unary("Authenticate", &["auth/authenticate"], Authz::Public, |store, request: NameAndPassword| async move {
            let token = store.login(&request.name, &request.password).await?;
            Ok(AuthenticateResponse { header: Some(store.current_header().await?), token })
        })
        .unary("AuthEnable", &["auth/enable"], ADMIN, |store, Empty {}| async move {
            Ok(header_only(store.set_auth_enabled(true, RootLockout::Warn).await?.0))
        })
        .unary("AuthDisable", &["auth/disable"], ADMIN, |store, Empty {}| async move {
            Ok(header_only(store.set_auth_enabled(false, RootLockout::Warn).await?.0))
        });
    add_roles(add_users(routes))
}

fn add_users(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .unary("UserAdd", &["auth/user/add"], ADMIN, |store, request: UserAddRequest| async move {
            let UserAddRequest { name, password, options, hashed } = request;
            let has_none = options.is_some_and(|options| options.no_password);
            let password = if has_none { NewPassword::None } else { new_password(password, &hashed) };
            store.add_user(name, password).await.map(header_only)
        })
        .unary("UserChangePassword", &["auth/user/changepw"], ADMIN, |store, request| async move {
            let UserChangePasswordRequest { name, password, hashed } = request;
            store.reset_password(name, new_password(password, &hashed)).await.map(header_only)
        })
        .unary("UserGet", &["auth/user/get"], Authz::Permission, |store, Name { name }| async move {
            store.user(&name).await.map(|(header, user)| RoleNames { header: Some(header), roles: user.roles })
        })
        .unary("UserList", &["auth/user/list"], ADMIN, |store, Empty {}| async move {
            store.users().await.map(|(header, users)| UserNames { header: Some(header), users: names(users) })
        })
        .unary("UserDelete", &["auth/user/delete"], ADMIN, |store, Name { name }| {
            edit(store, AuthCommand::DeleteUser(name))
        })
        .unary("UserGrantRole", &["auth/user/grant"], ADMIN, |store, UserGrantRoleRequest { user, role }| {
            edit(store, AuthCommand::GrantRole(UserRole { user, role }))
        })
        .unary("UserRevokeRole", &["auth/user/revoke"], ADMIN, |store, UserRevokeRoleRequest { name, role }| {
            edit(store, AuthCommand::RevokeRole(UserRole { user: name, role }))
        })
}

fn add_roles(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .unary("RoleAdd", &["auth/role/add"], ADMIN, |store, Name { name }| edit(store, AuthCommand::AddRole(name)))
        .unary("RoleGet", &["auth/role/get"], Authz::Permission, |store, RoleName { role: name }| async move {
            let (header, role) = store.role(&name).await?;
            let all = Permission { access: Access::ReadWrite.into(), key: Bytes::new(), range_end: "\0".into() };
            Ok(RoleGetResponse { header: Some(header), perm: if name == ROOT { vec![all] } else { role.permissions } })
        })
        .unary("RoleList", &["auth/role/list"], ADMIN, |store, Empty {}| async move {
            store.roles().await.map(|(header, roles)| RoleNames { header: Some(header), roles: names(roles) })
        })
        .unary("RoleDelete", &["auth/role/delete"], ADMIN, |store, RoleName { role }| {
            edit(store, AuthCommand::DeleteRole(role))
        })
        .unary("RoleGrantPermission", &["auth/role/grant"], ADMIN, |store, request: RoleGrantPermissionRequest| {
            edit(store, AuthCommand::GrantPermission(RolePermission { role: request.name, permission: request.perm }))
        })
        .unary("RoleRevokePermission", &["auth/role/revoke"], ADMIN, |store, request| {
            let RoleRevokePermissionRequest { role, key, range_end } = request;
            let permission = Some(Permission { key, range_end, ..Permission::default() });
            edit(store, AuthCommand::RevokePermission(RolePermission { role, permission }))
        })
}

async fn edit(store: Service, edit: AuthCommand) -> Result<HeaderOnly, Error> {
    store.edit_auth(edit).await.map(header_only)
}

/// `hashed` is in base64. An empty password disables password login.
fn new_password(plain: String, hashed: &str) -> NewPassword {
    match (plain.is_empty(), hashed.is_empty()) {
        (false, _) => NewPassword::Plain(plain),
        (true, true) => NewPassword::None,
        (true, false) => {
            NewPassword::Hashed(String::from_utf8_lossy(&STANDARD.decode(hashed).unwrap_or_default()).into())
        }
    }
}

fn names<T>(named: Vec<(String, T)>) -> Vec<String> {
    named.into_iter().map(|(name, _)| name).collect()
}

fn header_only(header: ResponseHeader) -> HeaderOnly {
    HeaderOnly { header: Some(header) }
}
