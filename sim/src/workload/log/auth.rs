//! Decodes a change of users or roles.

use bytes::Bytes;
use model::api::auth::{Access, AuthRequest, Change, Permission};
use model::api::{KeyRange, Rejection, Request};
use model::log::ModelCommand;
use quorate_kv::auth::{self, AuthAdminError, AuthCommand, AuthResponse, Password, RolePermission, UserRole};

use crate::workload::passwords;

/// `None` if no client sends such a command.
pub(super) fn decode(command: AuthCommand, response: &Bytes) -> Option<ModelCommand> {
    if matches!(command, AuthCommand::Nothing(())) {
        return Some(ModelCommand::Nothing);
    }
    let change = change(command)?;
    let rejection = match AuthResponse::from_response(response).ok()?.accepted() {
        Ok(_) => None,
        Err(error) => Some(decode_error(error)?),
    };
    Some(ModelCommand::Request(Request::Auth(AuthRequest::Change(change)), rejection))
}

/// `None` if no client requests such a change.
pub(super) fn change(command: AuthCommand) -> Option<Change> {
    Some(match command {
        AuthCommand::Require(is_enabled) => Change::Enable(is_enabled),
        AuthCommand::AddUser(Password { name, hash, secret: _ }) => Change::AddUser(name, passwords::decode(&hash)?),
        AuthCommand::DeleteUser(name) => Change::DeleteUser(name),
        AuthCommand::SetPassword(Password { name, hash, secret: _ }) => {
            Change::SetPassword(name, passwords::decode(&hash)?)
        }
        AuthCommand::EndTokens(Password { name, hash: _, secret: _ }) => Change::RevokeTokens(name),
        AuthCommand::GrantRole(UserRole { user, role }) => Change::GrantRole { user, role },
        AuthCommand::RevokeRole(UserRole { user, role }) => Change::RevokeRole { user, role },
        AuthCommand::AddRole(name) => Change::AddRole(name),
        AuthCommand::DeleteRole(name) => Change::DeleteRole(name),
        AuthCommand::GrantPermission(RolePermission { role, permission }) => {
            Change::GrantPermission(role, permission.map(decode_permission))
        }
        AuthCommand::RevokePermission(RolePermission { role, permission }) => {
            Change::RevokePermission(role, decode_permission(permission?).0)
        }
        _ => return None,
    })
}

fn decode_permission(permission: auth::Permission) -> Permission {
    let access = match permission.access() {
        auth::Access::Read => Access::Read,
        auth::Access::Write => Access::Write,
        auth::Access::ReadWrite => Access::ReadWrite,
    };
    let auth::Permission { access: _, key, range_end } = &permission;
    (KeyRange { key: key.into(), end: range_end.into() }, access)
}

fn decode_error(error: AuthAdminError) -> Option<Rejection> {
    Some(match error {
        AuthAdminError::RootIsNeeded | AuthAdminError::BadPermission => Rejection::InvalidAuthChange,
        AuthAdminError::NoPermission => Rejection::NoPermissionGiven,
        AuthAdminError::EmptyUser => Rejection::Unauthenticated,
        AuthAdminError::EmptyRole | AuthAdminError::BadName => Rejection::BadName,
        AuthAdminError::NoRootUser => Rejection::NoRootUser,
        AuthAdminError::NoRootRole => Rejection::NoRootRole,
        AuthAdminError::UserExists => Rejection::UserExists,
        AuthAdminError::UserNotFound => Rejection::UserNotFound,
        AuthAdminError::RoleExists => Rejection::RoleExists,
        AuthAdminError::RoleNotFound => Rejection::RoleNotFound,
        AuthAdminError::RoleNotGranted => Rejection::RoleNotGranted,
        AuthAdminError::PermissionNotGranted => Rejection::PermissionNotGranted,
        _ => return None,
    })
}
