//! The service `Auth`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate::Bytes;
use quorate::inside::Platform;
use quorate_kv::access::{Access, Edit, Pair, Permission, ROOT, RolePermission};
use quorate_kv::api::ResponseHeader;

use super::messages::{
    AuthStatusResponse, AuthenticateResponse, Empty, HeaderOnly, Name, NameAndPassword, RoleGetResponse,
    RoleGrantPermissionRequest, RoleName, RoleNames, RoleRevokePermissionRequest, UserAddRequest,
    UserChangePasswordRequest, UserGrantRoleRequest, UserNames, UserRevokeRoleRequest,
};
use super::routes::Routes;
use crate::service::{Check, Error, NewPassword, Right, Store};

const ADMIN: Right = Right::Root(Check::Service);

pub(super) fn add<P: Platform>(routes: Routes<P>) -> Routes<P> {
    let routes = routes
        .service("etcdserverpb.Auth")
        .unary("AuthStatus", &["auth/status"], Right::Open, |store, Empty {}| async move {
            let (header, login) = store.login().await?;
            // etcd counts from 1.
            Ok(AuthStatusResponse {
                header: Some(header),
                enabled: login.is_required,
                auth_revision: login.revision + 1,
            })
        })
        .unary(
            "Authenticate",
            &["auth/authenticate"],
            Right::Open,
            |store, NameAndPassword { name, password }| async move {
                let token = store.log_in(&name, &password).await?;
                Ok(AuthenticateResponse { header: Some(store.now().await?), token })
            },
        )
        .unary("AuthEnable", &["auth/enable"], ADMIN, |store, Empty {}| async move {
            Ok(done(store.require_login(true).await?.0))
        })
        .unary("AuthDisable", &["auth/disable"], ADMIN, |store, Empty {}| async move {
            Ok(done(store.require_login(false).await?.0))
        });
    add_roles(add_users(routes))
}

fn add_users<P: Platform>(routes: Routes<P>) -> Routes<P> {
    routes
        .unary(
            "UserAdd",
            &["auth/user/add"],
            ADMIN,
            |store, UserAddRequest { name, password, options, hashed }| async move {
                let has_none = options.is_some_and(|options| options.no_password);
                store
                    .add_user(name, if has_none { NewPassword::None } else { new_password(password, &hashed) })
                    .await
                    .map(done)
            },
        )
        .unary("UserChangePassword", &["auth/user/changepw"], ADMIN, change_password)
        .unary("UserGet", &["auth/user/get"], Right::Permission, |store, Name { name }| async move {
            store.user(&name).await.map(|(header, user)| RoleNames { header: Some(header), roles: user.roles })
        })
        .unary("UserList", &["auth/user/list"], ADMIN, |store, Empty {}| async move {
            store.users().await.map(|(header, users)| UserNames { header: Some(header), users: names(users) })
        })
        .unary("UserDelete", &["auth/user/delete"], ADMIN, |store, Name { name }| edit(store, Edit::DeleteUser(name)))
        .unary("UserGrantRole", &["auth/user/grant"], ADMIN, |store, UserGrantRoleRequest { user, role }| {
            edit(store, Edit::GrantRole(Pair { user, role }))
        })
        .unary("UserRevokeRole", &["auth/user/revoke"], ADMIN, |store, UserRevokeRoleRequest { name, role }| {
            edit(store, Edit::RevokeRole(Pair { user: name, role }))
        })
}

fn add_roles<P: Platform>(routes: Routes<P>) -> Routes<P> {
    routes
        .unary("RoleAdd", &["auth/role/add"], ADMIN, |store, Name { name }| edit(store, Edit::AddRole(name)))
        .unary("RoleGet", &["auth/role/get"], Right::Permission, |store, RoleName { role: name }| async move {
            let (header, role) = store.role(&name).await?;
            let all = Permission { access: Access::ReadWrite.into(), key: Bytes::new(), range_end: "\0".into() };
            Ok(RoleGetResponse { header: Some(header), perm: if name == ROOT { vec![all] } else { role.permissions } })
        })
        .unary("RoleList", &["auth/role/list"], ADMIN, |store, Empty {}| async move {
            store.roles().await.map(|(header, roles)| RoleNames { header: Some(header), roles: names(roles) })
        })
        .unary("RoleDelete", &["auth/role/delete"], ADMIN, |store, RoleName { role }| {
            edit(store, Edit::DeleteRole(role))
        })
        .unary(
            "RoleGrantPermission",
            &["auth/role/grant"],
            ADMIN,
            |store, RoleGrantPermissionRequest { name, perm }| {
                edit(store, Edit::GrantPermission(RolePermission { role: name, permission: perm }))
            },
        )
        .unary("RoleRevokePermission", &["auth/role/revoke"], ADMIN, |store, request| {
            let RoleRevokePermissionRequest { role, key, range_end } = request;
            let permission = Some(Permission { key, range_end, ..Permission::default() });
            edit(store, Edit::RevokePermission(RolePermission { role, permission }))
        })
}

async fn change_password<P: Platform>(
    store: Store<P>,
    request: UserChangePasswordRequest,
) -> Result<HeaderOnly, Error> {
    store.set_password(request.name, new_password(request.password, &request.hashed)).await.map(done)
}

async fn edit<P: Platform>(store: Store<P>, edit: Edit) -> Result<HeaderOnly, Error> {
    store.edit(edit).await.map(done)
}

/// A hash is in base64. Nobody logs in with an empty password.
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

fn done(header: ResponseHeader) -> HeaderOnly {
    HeaderOnly { header: Some(header) }
}
