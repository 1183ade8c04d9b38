//! Auth administration: the commands that change users, roles and permissions.

use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, probe};

use super::permissions::{PermissionError, Permissions};
use super::users::{AuthStatus, Permission, ROOT, Role, User};
use crate::Malformed;

/// The maximum length of a user or role name.
pub const NAME_BYTES_MAX: usize = 255;

/// The first bytes of an auth command: field 21, which no other command has.
const TAG: [u8; 2] = [0xaa, 0x01];

/// A change of the users and roles. A released tag is never reused.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
#[non_exhaustive]
pub enum AuthCommand {
    /// Enables or disables authentication. Enabling requires the user root with the role root, and protects both.
    #[prost(bool, tag = "1")]
    Require(bool),
    /// Adds a user without roles.
    #[prost(message, tag = "2")]
    AddUser(Password),
    /// Deletes a user.
    #[prost(string, tag = "3")]
    DeleteUser(String),
    /// Changes a user's password, and revokes the user's tokens.
    #[prost(message, tag = "4")]
    SetPassword(Password),
    /// Revokes a user's tokens. The hash is ignored.
    #[prost(message, tag = "5")]
    EndTokens(Password),
    /// Grants a role to a user.
    #[prost(message, tag = "6")]
    GrantRole(UserRole),
    /// Revokes a role from a user.
    #[prost(message, tag = "7")]
    RevokeRole(UserRole),
    /// Adds a role without permissions.
    #[prost(string, tag = "8")]
    AddRole(String),
    /// Deletes a role, and revokes it from all users.
    #[prost(string, tag = "9")]
    DeleteRole(String),
    /// Grants a permission to a role, replacing any permission for the same range.
    #[prost(message, tag = "10")]
    GrantPermission(RolePermission),
    /// Revokes a role's permission for exactly this range, regardless of its access.
    #[prost(message, tag = "11")]
    RevokePermission(RolePermission),
    /// As [`ResetRoot`](Self::ResetRoot), but only if the auth state has never changed.
    #[prost(message, tag = "12")]
    BeginWithRoot(Password),
    /// Creates or resets the user root with the role root, and enables authentication. The name is ignored.
    #[prost(message, tag = "13")]
    ResetRoot(Password),
    /// A no-op. Like every command, it makes the cluster time durable.
    #[prost(message, tag = "14")]
    Nothing(()),
}

/// A user's credentials. `Debug` shows only the name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct Password {
    /// The user name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// See [`User::password_hash`].
    #[prost(string, tag = "2")]
    pub hash: String,
    /// See [`User::secret`]: new random bytes.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret: Bytes,
}

/// A user and a role.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UserRole {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The name of the role.
    #[prost(string, tag = "2")]
    pub role: String,
}

/// A role and a permission.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RolePermission {
    /// The name of the role.
    #[prost(string, tag = "1")]
    pub role: String,
    /// The permission.
    #[prost(message, optional, tag = "2")]
    pub permission: Option<Permission>,
}

/// Why an [`AuthCommand`] was rejected. The texts are etcd's, where it has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, prost::Enumeration)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the error texts document the variants")]
pub enum AuthAdminError {
    /// Root cannot be removed while authentication is enabled.
    #[error("invalid auth management")]
    RootIsNeeded = 1,
    /// An empty range, or an unknown access.
    #[error("invalid auth management")]
    BadPermission = 2,
    #[error("permission not given")]
    NoPermission = 3,
    #[error("user name is empty")]
    EmptyUser = 4,
    #[error("role name is empty")]
    EmptyRole = 5,
    #[error("a name may have {NAME_BYTES_MAX} bytes at most, and no control characters")]
    BadName = 6,
    #[error("root user does not exist")]
    NoRootUser = 7,
    #[error("root user does not have root role")]
    NoRootRole = 8,
    #[error("user name already exists")]
    UserExists = 9,
    #[error("user name not found")]
    UserNotFound = 10,
    #[error("role name already exists")]
    RoleExists = 11,
    #[error("role name not found")]
    RoleNotFound = 12,
    #[error("role is not granted to the user")]
    RoleNotGranted = 13,
    #[error("permission is not granted to the role")]
    PermissionNotGranted = 14,
}

/// The response to an [`AuthCommand`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AuthResponse {
    /// The store's revision, which auth commands do not change.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// The auth status after the command.
    #[prost(message, required, tag = "2")]
    pub login: AuthStatus,
    /// An [`AuthAdminError`].
    #[prost(enumeration = "AuthAdminError", optional, tag = "3")]
    pub rejection: Option<i32>,
    /// Whether the command changed anything.
    #[prost(bool, tag = "4")]
    pub has_changed: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AnyCommand {
    #[prost(oneof = "AuthCommand", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14")]
    command: Option<AuthCommand>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CommandMessage {
    #[prost(message, optional, tag = "21")]
    any: Option<AnyCommand>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResponseMessage {
    #[prost(message, optional, tag = "21")]
    response: Option<AuthResponse>,
}

impl AuthCommand {
    pub(crate) fn matches(bytes: &Bytes) -> bool {
        bytes.starts_with(&TAG)
    }

    /// The bytes to [sign](super::Caller::sign) and propose.
    pub fn into_command(self) -> Bytes {
        CommandMessage { any: Some(AnyCommand { command: Some(self) }) }.encode_to_vec().into()
    }

    /// The inverse of [`into_command`](Self::into_command). An unknown field makes the command malformed.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn from_command(bytes: &Bytes) -> Result<Self, Malformed> {
        let message = CommandMessage::decode(bytes.clone()).ok().filter(|message| message.encoded_len() == bytes.len());
        message.and_then(|message| message.any?.command).ok_or(Malformed("not an edit that this version knows"))
    }

    pub(super) fn check(&self, permissions: &Permissions) -> Result<(), PermissionError> {
        match self {
            Self::SetPassword(password) => permissions.password_of(&password.name),
            Self::EndTokens(password) => permissions.user(&password.name),
            _ => permissions.root(),
        }
    }

    pub(super) fn apply(self, state: &mut dyn StateMut) -> AuthResponse {
        let before = AuthStatus::read(state);
        let mut next = AuthStatus { revision: before.revision + 1, ..before };
        let outcome = self.execute(state, &mut next);
        let has_changed = outcome == Ok(true);
        if has_changed {
            next.write(state);
        }
        let login = if has_changed { next } else { before };
        AuthResponse { revision: crate::revision(state), login, rejection: outcome.err().map(Into::into), has_changed }
    }

    /// Returns whether the command changed anything; only then is `next` stored.
    fn execute(self, state: &mut dyn StateMut, next: &mut AuthStatus) -> Result<bool, AuthAdminError> {
        let protect_root =
            |is_root: bool| if next.is_required && is_root { Err(AuthAdminError::RootIsNeeded) } else { Ok(()) };
        let user = |state: &dyn StateMut, name: &str| User::read(state, name).ok_or(AuthAdminError::UserNotFound);
        let role = |state: &dyn StateMut, name: &str| Role::read(state, name).ok_or(AuthAdminError::RoleNotFound);
        match self {
            Self::Nothing(()) => return Ok(false),
            Self::Require(is_required) if is_required == next.is_required => return Ok(false),
            Self::Require(is_required) => {
                if is_required && !User::read(state, ROOT).ok_or(AuthAdminError::NoRootUser)?.has(ROOT) {
                    return Err(AuthAdminError::NoRootRole);
                }
                next.is_required = is_required;
            }
            Self::BeginWithRoot(_) if next.revision > 1 => return Ok(false),
            Self::BeginWithRoot(password) | Self::ResetRoot(password) => {
                let mut root = password.set_on(User::read(state, ROOT).unwrap_or_default(), next.revision);
                grant(&mut root, ROOT.to_owned());
                root.write(state, ROOT);
                next.is_required = true;
            }
            Self::AddUser(password) => {
                check_name(&password.name, AuthAdminError::EmptyUser)?;
                if user(state, &password.name).is_ok() {
                    return Err(AuthAdminError::UserExists);
                }
                password.set_on(User::default(), next.revision).write(state, &password.name);
            }
            Self::DeleteUser(name) => {
                protect_root(name == ROOT)?;
                user(state, &name)?;
                User::delete(state, &name);
            }
            Self::SetPassword(password) => {
                protect_root(password.name == ROOT && password.hash.is_empty())?;
                password.set_on(user(state, &password.name)?, next.revision).write(state, &password.name);
            }
            Self::EndTokens(Password { name, secret, .. }) => {
                User { secret, secret_revision: next.revision, ..user(state, &name)? }.write(state, &name);
            }
            Self::GrantRole(pair) => {
                let mut user = user(state, &pair.user)?;
                if pair.role != ROOT {
                    role(state, &pair.role)?;
                }
                if !grant(&mut user, pair.role) {
                    return Ok(false);
                }
                user.write(state, &pair.user);
            }
            Self::RevokeRole(pair) => {
                protect_root(pair.user == ROOT && pair.role == ROOT)?;
                let mut user = user(state, &pair.user)?;
                user.roles.remove(user.roles.binary_search(&pair.role).map_err(|_| AuthAdminError::RoleNotGranted)?);
                user.write(state, &pair.user);
            }
            Self::AddRole(name) => {
                check_name(&name, AuthAdminError::EmptyRole)?;
                if role(state, &name).is_ok() {
                    return Err(AuthAdminError::RoleExists);
                }
                Role::default().write(state, &name);
            }
            Self::DeleteRole(name) => {
                protect_root(name == ROOT)?;
                role(state, &name)?;
                Role::delete(state, &name);
                for (holder, mut user) in User::all(state).into_iter().filter(|(_, user)| user.has(&name)) {
                    user.roles.retain(|own| *own != name);
                    user.write(state, &holder);
                }
            }
            Self::GrantPermission(RolePermission { role: name, permission }) => {
                let permission = permission.ok_or(AuthAdminError::NoPermission)?;
                if !permission.is_valid() {
                    return Err(AuthAdminError::BadPermission);
                }
                let mut role = role(state, &name)?;
                match position(&role, &permission) {
                    Ok(at) => role.permissions[at] = permission,
                    Err(at) => role.permissions.insert(at, permission),
                }
                role.write(state, &name);
            }
            Self::RevokePermission(RolePermission { role: name, permission }) => {
                let mut role = role(state, &name)?;
                let at = position(&role, &permission.unwrap_or_default())
                    .map_err(|_| AuthAdminError::PermissionNotGranted)?;
                role.permissions.remove(at);
                role.write(state, &name);
            }
        }
        Ok(true)
    }
}

impl Password {
    fn set_on(&self, user: User, revision: u64) -> User {
        User {
            password_hash: self.hash.clone(),
            password_revision: revision,
            secret: self.secret.clone(),
            secret_revision: revision,
            ..user
        }
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Password").field("name", &self.name).finish_non_exhaustive()
    }
}

impl AuthResponse {
    pub(super) fn into_response(self) -> Bytes {
        ResponseMessage { response: Some(self) }.encode_to_vec().into()
    }

    /// Decodes the response to an auth command that passed the permission check.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn from_response(bytes: &Bytes) -> Result<Self, Malformed> {
        let message = ResponseMessage::decode(bytes.clone()).ok();
        message.and_then(|message| message.response).ok_or(Malformed("not a response to an auth command"))
    }

    /// Converts a rejection into an error.
    ///
    /// # Errors
    /// The reason for the rejection.
    pub fn accepted(self) -> Result<Self, AuthAdminError> {
        if self.rejection.is_some() { Err(self.rejection()) } else { Ok(self) }
    }
}

/// Returns whether the user did not have the role yet.
fn grant(user: &mut User, role: String) -> bool {
    user.roles.binary_search(&role).map_err(|at| user.roles.insert(at, role)).is_err()
}

/// The index of the permission for this range, or the index at which to insert it.
fn position(role: &Role, wanted: &Permission) -> Result<usize, usize> {
    role.permissions.binary_search_by(|one| (&one.key, &one.range_end).cmp(&(&wanted.key, &wanted.range_end)))
}

fn check_name(name: &str, if_empty: AuthAdminError) -> Result<(), AuthAdminError> {
    probe!("limit: a user or role name has the maximum length", name.len() == NAME_BYTES_MAX);
    probe!("limit: a user or role name is above the maximum length", name.len() > NAME_BYTES_MAX);
    match name {
        "" => Err(if_empty),
        _ if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) => Err(AuthAdminError::BadName),
        _ => Ok(()),
    }
}
