//! Users, roles and credentials.

use std::fmt::{self, Display, Formatter};

use super::{joined, list, or_none, quoted, when};
use crate::api::auth::{Access, AuthRequest, AuthResponse, Change, Credential, Login, NewPassword, Permission};
use crate::state::auth::Caller;

impl Display for Credential {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("no credential"),
            Self::Password(Login { user, password }) => write!(f, "the password {password:?} of {user:?}"),
            Self::Token(_) => f.write_str("a token"),
        }
    }
}

impl Display for Caller {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node => f.write_str("a member"),
            Self::Anonymous => f.write_str("an anonymous client"),
            Self::Password(user, since) => write!(f, "{user:?} with a password of auth revision {since}"),
            Self::Token(user, since) => write!(f, "{user:?} with a token of auth revision {since}"),
        }
    }
}

impl Display for AuthRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status => f.write_str("get the authentication status"),
            Self::Login(Login { user, password }) => write!(f, "authenticate {user:?} with the password {password:?}"),
            Self::Me => f.write_str("get the caller's user"),
            Self::GetUser(user) => write!(f, "get the user {user:?}"),
            Self::ListUsers => f.write_str("list the users"),
            Self::GetRole { name, with_root: _ } => write!(f, "get the role {name:?}"),
            Self::ListRoles { with_root: _ } => f.write_str("list the roles"),
            Self::Change(change) => change.fmt(f),
        }
    }
}

impl Display for Change {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Enable(true) => f.write_str("enable authentication"),
            Self::Enable(false) => f.write_str("disable authentication"),
            Self::AddUser(user, password) => write!(f, "add the user {user:?} with {password}"),
            Self::DeleteUser(user) => write!(f, "delete the user {user:?}"),
            Self::SetPassword(user, password) => write!(f, "give the user {user:?} {password}"),
            Self::RevokeTokens(user) => write!(f, "revoke the tokens of {user:?}"),
            Self::GrantRole { user, role } => write!(f, "grant the role {role:?} to {user:?}"),
            Self::RevokeRole { user, role } => write!(f, "revoke the role {role:?} from {user:?}"),
            Self::AddRole(role) => write!(f, "add the role {role:?}"),
            Self::DeleteRole(role) => write!(f, "delete the role {role:?}"),
            Self::GrantPermission(role, granted) => {
                write!(f, "grant the role {role:?} the permission {}", or_none(granted.as_ref().map(permission)))
            }
            Self::RevokePermission(role, range) => write!(f, "revoke the permission of the role {role:?} for {range}"),
        }
    }
}

impl Display for NewPassword {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("no password"),
            Self::Plain(password) => write!(f, "the password {password:?}"),
            Self::Hashed(password) => write!(f, "a hash of the password {password:?}"),
            Self::BadHash(hash) => write!(f, "the invalid hash {hash:?}"),
        }
    }
}

impl Display for AuthResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { revision, status, token, names, roles, has_password, permissions } = self;
        let mut parts = Vec::new();
        parts.extend(revision.map(|revision| format!("revision {revision}")));
        if let Some((is_enabled, revision)) = status {
            parts.push(format!("authentication {}enabled at auth revision {revision}", when(!is_enabled, "not ")));
        }
        parts.extend(token.as_ref().map(|_| "a token".to_owned()));
        parts.extend(names.as_ref().map(|names| format!("names ({})", list(names.iter().map(|name| quoted(name))))));
        if let Some(roles) = roles {
            let of_user = |roles: &Vec<String>| list(roles.iter().map(|role| quoted(role)));
            parts.push(format!("roles ({})", joined(roles.iter().map(of_user), "; ")));
        }
        if let Some(has_password) = has_password {
            let passwords = has_password.iter().map(|is_set| if *is_set { "set" } else { "not set" });
            parts.push(format!("passwords ({})", joined(passwords, "; ")));
        }
        if let Some(permissions) = permissions {
            let of_role = |permissions: &Vec<Permission>| list(permissions.iter().map(permission));
            parts.push(format!("permissions ({})", joined(permissions.iter().map(of_role), "; ")));
        }
        if parts.is_empty() { f.write_str("success") } else { f.write_str(&parts.join(", ")) }
    }
}

fn permission((range, access): &Permission) -> String {
    match access {
        Access::Read => format!("to read {range}"),
        Access::Write => format!("to write {range}"),
        Access::ReadWrite => format!("to read and write {range}"),
    }
}
