//! Users, roles and permissions, and the credentials with which clients authenticate.

use super::{KeyRange, Semantics};

/// The role that has all permissions, and the user who must have it.
pub const ROOT: &str = "root";

/// What a client presents to authenticate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Credential {
    #[default]
    None,
    Password(Login),
    Token(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Login {
    pub user: &'static str,
    pub password: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthRequest {
    Status,
    Login(Login),
    /// The caller's own user.
    Me,
    GetUser(String),
    ListUsers,
    /// With `with_root`, as in the REST API, the role root exists even if it was never added.
    GetRole {
        name: String,
        with_root: bool,
    },
    ListRoles {
        with_root: bool,
    },
    Change(Change),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Enable(bool),
    AddUser(String, NewPassword),
    DeleteUser(String),
    SetPassword(String, NewPassword),
    RevokeTokens(String),
    GrantRole { user: String, role: String },
    RevokeRole { user: String, role: String },
    AddRole(String),
    DeleteRole(String),
    GrantPermission(String, Option<Permission>),
    RevokePermission(String, KeyRange),
}

/// A password, and how it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewPassword {
    None,
    Plain(&'static str),
    Hashed(&'static str),
    /// A hash that is malformed, or too expensive to verify.
    BadHash(&'static str),
}

pub type Permission = (KeyRange, Access);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
    ReadWrite,
}

/// Each API reports only some fields. The others are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthResponse {
    /// The store's revision.
    pub revision: Option<i64>,
    /// Whether authentication is enabled, and the auth revision.
    pub status: Option<(bool, u64)>,
    pub token: Option<String>,
    /// The users or the roles that were requested, sorted. The next fields have one item for each.
    pub names: Option<Vec<String>>,
    pub roles: Option<Vec<Vec<String>>>,
    pub has_password: Option<Vec<bool>>,
    pub permissions: Option<Vec<Vec<Permission>>>,
}

impl AuthRequest {
    pub(super) fn semantics(&self) -> Semantics {
        match self {
            // Without a leader, a node judges by the users that it knows.
            Self::Status | Self::Login(_) | Self::Me => Semantics::StaleRead,
            Self::GetUser(_) | Self::ListUsers | Self::GetRole { .. } | Self::ListRoles { .. } => Semantics::Read,
            Self::Change(_) => Semantics::Write,
        }
    }
}

impl AuthResponse {
    /// A token is opaque.
    pub(super) fn allows(&self, received: &Self) -> bool {
        fn agrees<T: PartialEq>(expected: &Option<T>, received: &Option<T>) -> bool {
            received.is_none() || received == expected
        }
        let Self { revision, status, token: _, names, roles, has_password, permissions } = received;
        agrees(&self.revision, revision)
            && agrees(&self.status, status)
            && agrees(&self.names, names)
            && agrees(&self.roles, roles)
            && agrees(&self.has_password, has_password)
            && agrees(&self.permissions, permissions)
    }
}
