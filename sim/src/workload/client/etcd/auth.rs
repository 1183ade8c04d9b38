//! etcd's `Auth` service.

use base64::prelude::{BASE64_STANDARD, Engine};
use model::api::KeyRange;
use model::api::auth::{Access, AuthRequest, AuthResponse, Change, Login, NewPassword, Permission, ROOT};
use model::call::{Outcome, Protocol};

use super::message::{Field, Fields, Message};
use super::transport::{Method, call};
use crate::workload::client::exchange::Exchange;
use crate::workload::passwords;

const ACCESSES: [Access; 3] = [Access::Read, Access::Write, Access::ReadWrite];
const ACCESS_NAMES: [&str; 3] = ["READ", "WRITE", "READWRITE"];
const NAME: Field = (1, "name");
const ROLE: Field = (1, "role");

pub(super) fn supports(request: &AuthRequest, _protocol: Protocol) -> bool {
    encode(request).is_some()
}

pub(super) async fn send(exchange: &Exchange, request: &AuthRequest) -> Result<AuthResponse, Outcome> {
    let (method, message) = encode(request).expect("the request is supported");
    let fields = call(exchange, method, message).await?;
    let mut response = AuthResponse { revision: Some(fields.revision()), ..AuthResponse::default() };
    match request {
        AuthRequest::Status => response.status = Some((fields.bool((2, "enabled")), fields.uint((3, "authRevision")))),
        // The header is read after the password is verified.
        AuthRequest::Login(_) => {
            response.revision = None;
            response.token = Some(fields.text((2, "token")));
        }
        AuthRequest::GetUser(_) => response.roles = Some(vec![fields.texts((2, "roles"))]),
        AuthRequest::ListUsers => response.names = Some(fields.texts((2, "users"))),
        AuthRequest::GetRole { name, .. } => {
            let permissions = fields.messages((2, "perm"));
            response.permissions = Some(vec![permissions.iter().map(|it| decode_permission(name, it)).collect()]);
        }
        AuthRequest::ListRoles { .. } => response.names = Some(fields.texts((2, "roles"))),
        AuthRequest::Me | AuthRequest::Change(_) => {}
    }
    Ok(response)
}

fn encode(request: &AuthRequest) -> Option<(Method, Message)> {
    let new = Message::new();
    Some(match request {
        AuthRequest::Status => (("etcdserverpb.Auth/AuthStatus", "auth/status"), new),
        AuthRequest::Login(Login { user, password }) => {
            let message = new.text(NAME, user).text((2, "password"), password);
            (("etcdserverpb.Auth/Authenticate", "auth/authenticate"), message)
        }
        AuthRequest::GetUser(name) => (("etcdserverpb.Auth/UserGet", "auth/user/get"), new.text(NAME, name)),
        AuthRequest::ListUsers => (("etcdserverpb.Auth/UserList", "auth/user/list"), new),
        AuthRequest::GetRole { name, with_root: false } => {
            (("etcdserverpb.Auth/RoleGet", "auth/role/get"), new.text(ROLE, name))
        }
        AuthRequest::ListRoles { with_root: false } => (("etcdserverpb.Auth/RoleList", "auth/role/list"), new),
        AuthRequest::Me | AuthRequest::GetRole { .. } | AuthRequest::ListRoles { .. } => return None,
        AuthRequest::Change(change) => return encode_change(change),
    })
}

fn encode_change(change: &Change) -> Option<(Method, Message)> {
    let new = Message::new();
    let with_password = |name, password, hash_number| {
        let (plain, hash) = passwords::encode(password);
        let message = Message::new().text(NAME, name).text((2, "password"), plain.unwrap_or_default());
        message.text((hash_number, "hashedPassword"), &BASE64_STANDARD.encode(hash.unwrap_or_default()))
    };
    let with_range =
        |message: Message, it: &KeyRange| message.bytes((2, "key"), &it.key).bytes((3, "range_end"), &it.end);
    Some(match change {
        Change::Enable(true) => (("etcdserverpb.Auth/AuthEnable", "auth/enable"), new),
        Change::Enable(false) => (("etcdserverpb.Auth/AuthDisable", "auth/disable"), new),
        Change::AddUser(name, password) => {
            let options = new.bool((1, "no_password"), *password == NewPassword::None);
            let message = with_password(name, *password, 4).message((3, "options"), options);
            (("etcdserverpb.Auth/UserAdd", "auth/user/add"), message)
        }
        Change::DeleteUser(name) => (("etcdserverpb.Auth/UserDelete", "auth/user/delete"), new.text(NAME, name)),
        Change::SetPassword(name, password) => {
            (("etcdserverpb.Auth/UserChangePassword", "auth/user/changepw"), with_password(name, *password, 3))
        }
        Change::RevokeTokens(_) => return None,
        Change::GrantRole { user, role } => (
            ("etcdserverpb.Auth/UserGrantRole", "auth/user/grant"),
            new.text((1, "user"), user).text((2, "role"), role),
        ),
        Change::RevokeRole { user, role } => {
            (("etcdserverpb.Auth/UserRevokeRole", "auth/user/revoke"), new.text(NAME, user).text((2, "role"), role))
        }
        Change::AddRole(name) => (("etcdserverpb.Auth/RoleAdd", "auth/role/add"), new.text(NAME, name)),
        Change::DeleteRole(name) => (("etcdserverpb.Auth/RoleDelete", "auth/role/delete"), new.text(ROLE, name)),
        Change::GrantPermission(role, permission) => {
            let message = permission.iter().fold(new.text(NAME, role), |message, (range, access)| {
                let access = Message::new().enumeration((1, "permType"), *access as usize, &ACCESS_NAMES);
                message.message((2, "perm"), with_range(access, range))
            });
            (("etcdserverpb.Auth/RoleGrantPermission", "auth/role/grant"), message)
        }
        Change::RevokePermission(role, range) => {
            (("etcdserverpb.Auth/RoleRevokePermission", "auth/role/revoke"), with_range(new.text(ROLE, role), range))
        }
    })
}

/// The permission of the role root starts at the empty key.
fn decode_permission(role: &str, fields: &Fields) -> Permission {
    let key = Some(fields.bytes((2, "key"))).filter(|key| role != ROOT || !key.is_empty());
    let range = KeyRange { key: key.unwrap_or(KeyRange::all().key), end: fields.bytes((3, "range_end")) };
    (range, ACCESSES[fields.enumeration((1, "permType"), &ACCESS_NAMES)])
}
