//! The messages of etcd's `Auth` service, written from its documentation.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use quorate_check::auth::request::{Access, Change};

use super::fixtures::hash;
use crate::grpc::frame;

/// Most requests consist of a few strings. Empty ones are not encoded.
#[derive(Clone, PartialEq, prost::Message)]
struct StringFields {
    #[prost(string, tag = "1")]
    first: String,
    #[prost(string, tag = "2")]
    second: String,
    #[prost(string, tag = "3")]
    third: String,
    #[prost(string, tag = "4")]
    fourth: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct GrantPermission {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(message, optional, tag = "2")]
    permission: Option<Permission>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Permission {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(string, tag = "2")]
    key: String,
    #[prost(string, tag = "3")]
    range_end: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    pub(super) token: String,
}

/// The method and the request of a login.
pub(super) fn login(user: &str, password: &str) -> (&'static str, Bytes) {
    ("Auth/Authenticate", strings(&[user, password]))
}

/// The method and the request of a change; `None` if etcd has no equivalent.
pub(super) fn change(change: &Change) -> Option<(&'static str, Bytes)> {
    let hashed = |password| STANDARD.encode(hash(password));
    Some(match *change {
        Change::Switch(true) => ("Auth/AuthEnable", strings(&[])),
        Change::Switch(false) => ("Auth/AuthDisable", strings(&[])),
        Change::AddUser(name, password) => ("Auth/UserAdd", strings(&[name, "", "", &hashed(password)])),
        Change::DeleteUser(name) => ("Auth/UserDelete", strings(&[name])),
        Change::SetPassword(name, password) => ("Auth/UserChangePassword", strings(&[name, "", &hashed(password)])),
        Change::EndTokens(_) => return None,
        Change::AddRole(name) => ("Auth/RoleAdd", strings(&[name])),
        Change::DeleteRole(name) => ("Auth/RoleDelete", strings(&[name])),
        Change::Assign(user, role, true) => ("Auth/UserGrantRole", strings(&[user, role])),
        Change::Assign(user, role, false) => ("Auth/UserRevokeRole", strings(&[user, role])),
        Change::Permit(role, ref span, None) => ("Auth/RoleRevokePermission", strings(&[role, &span.first, &span.end])),
        Change::Permit(role, ref span, Some(access)) => {
            let kind = match access {
                Access::Read => 0,
                Access::Write => 1,
                Access::Both => 2,
            };
            let permission = Some(Permission { kind, key: span.first.clone(), range_end: span.end.clone() });
            ("Auth/RoleGrantPermission", frame(&GrantPermission { role: role.to_owned(), permission }))
        }
    })
}

fn strings(all: &[&str]) -> Bytes {
    let [first, second, third, fourth] = [0, 1, 2, 3].map(|at| all.get(at).copied().unwrap_or_default().to_owned());
    frame(&StringFields { first, second, third, fourth })
}
