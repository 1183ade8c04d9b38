//! Authentication state and role-based access control (RBAC), as in etcd. Users, roles and permissions are replicated,
//! so every replica authorizes a request alike.
//!
//! ```text
//! write ─► Caller::sign ─► log ─► apply: Permissions::of(state, caller) ─► the write, or PermissionError
//! read  ─► a view ───────────────► Permissions::of(view, caller) ────────► the read, or PermissionError
//! ```
//!
//! A request is authorized against the state that it uses, so nothing is served after its permission is revoked. The
//! state machine trusts the [`Caller`] in a command: the proposing node has verified the password, token or
//! certificate. An unsigned command is anonymous.
//!
//! [`AuthCommand`]s change users and roles. They have [their own revision](AuthStatus::revision), and start no history.

mod caller;
mod command;
mod permissions;
mod role_keys;
#[cfg(test)]
mod tests;
mod users;

use bytes::Bytes;
use quorate_core::StateMut;

pub use self::caller::{Caller, Proof};
pub use self::command::{
    AuthAdminError, AuthCommand, AuthResponse, NAME_BYTES_MAX, Password, RolePermission, UserRole,
};
pub use self::permissions::{PermissionError, Permissions};
pub(crate) use self::role_keys::NoCache;
// For our own crates: they may change in any release.
#[doc(hidden)]
pub use self::role_keys::{RoleCache, RoleKeys};
#[doc(hidden)]
pub use self::users::has_root;
pub(crate) use self::users::{AUTH_STATUS, ROLE, USER};
pub use self::users::{Access, AuthStatus, Permission, ROOT, Role, User};
use crate::command::legacy;
use crate::revision;

/// The machine version that an [`AuthCommand`] needs.
pub const VERSION: u32 = crate::V3_AUTH;

/// Whether a command in the log enables authentication, or is signed, as it is only while authentication is enabled.
#[doc(hidden)]
pub fn shows_auth_enabled(command: &Bytes) -> bool {
    let is_signed = !matches!(Caller::of(command), Ok((Caller::Anonymous, _)));
    is_signed
        || (AuthCommand::matches(command)
            && matches!(
                AuthCommand::from_command(command),
                Ok(AuthCommand::Require(true) | AuthCommand::BeginWithRoot(_) | AuthCommand::ResetRoot(_))
            ))
}

/// Authorizes a command and calls `execute`, with the user name unless the caller has all permissions.
pub(crate) fn apply(
    version: u32,
    roles: &dyn RoleCache,
    command: &Bytes,
    state: &mut dyn StateMut,
    execute: impl FnOnce(Option<&str>, &Bytes, &mut dyn StateMut) -> Bytes,
) -> Bytes {
    let (caller, command) = match Caller::of(command) {
        Ok(signed) => signed,
        Err(malformed) => return legacy::invalid(revision(state), malformed.0),
    };
    let response = Permissions::cached(state, &caller, roles).and_then(|permissions| {
        if !AuthCommand::matches(&command) {
            permissions.command(version, state, &command)?;
            return Ok(execute(permissions.limited_user(), &command, state));
        }
        match AuthCommand::from_command(&command) {
            Ok(command) => command.check(&permissions).map(|()| command.apply(state).into_response()),
            Err(malformed) => Ok(legacy::invalid(revision(state), malformed.0)),
        }
    });
    response.unwrap_or_else(PermissionError::into_response)
}
