//! The service `Auth`. There are no users: clients that bring a password go on without it when they hear that.

use quorate::inside::Platform;

use super::messages::{AuthStatusResponse, Empty, HeaderOnly};
use super::routes::Routes;
use crate::service::Denial;

const NOT_ENABLED: [(&str, &str); 15] = [
    ("AuthEnable", "auth/enable"),
    ("Authenticate", "auth/authenticate"),
    ("UserAdd", "auth/user/add"),
    ("UserGet", "auth/user/get"),
    ("UserList", "auth/user/list"),
    ("UserDelete", "auth/user/delete"),
    ("UserChangePassword", "auth/user/changepw"),
    ("UserGrantRole", "auth/user/grant"),
    ("UserRevokeRole", "auth/user/revoke"),
    ("RoleAdd", "auth/role/add"),
    ("RoleGet", "auth/role/get"),
    ("RoleList", "auth/role/list"),
    ("RoleDelete", "auth/role/delete"),
    ("RoleGrantPermission", "auth/role/grant"),
    ("RoleRevokePermission", "auth/role/revoke"),
];

pub(super) fn add<P: Platform>(routes: Routes<P>) -> Routes<P> {
    let routes = routes
        .service("etcdserverpb.Auth")
        .unary("AuthStatus", &["auth/status"], |store, Empty {}| async move {
            Ok(AuthStatusResponse { header: Some(store.now().await?), enabled: false, auth_revision: 1 })
        })
        .unary("AuthDisable", &["auth/disable"], |store, Empty {}| async move {
            Ok(HeaderOnly { header: Some(store.now().await?) })
        });
    NOT_ENABLED.into_iter().fold(routes, |routes, (name, path)| {
        routes.unary(name, &[path], |_, Empty {}| async { Err::<Empty, _>(Denial::AuthNotEnabled.into()) })
    })
}
