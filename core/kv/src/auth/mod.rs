//! Users, roles and permissions, as etcd has them. They are a part of the state, so every replica judges a request alike.
//!
//! ```text
//! write ─► Caller::sign ─► log ─► apply: Permissions::of(state, caller) ─► the write, or PermissionError
//! read  ─► a view ───────────────► Permissions::of(view, caller) ────────► the read, or PermissionError
//! ```
//!
//! Both are judged by the state that they use: so nothing is served after the change that took its right. The machine trusts the [`Caller`] in a
//! command. The node that proposes it has checked the password, the token or the certificate. A command that is not signed is anonymous.
//!
//! [`AuthCommand`]s change the users. They have a [revision of their own](AuthStatus::revision), and let no history begin.

mod caller;
mod command;
mod permissions;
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
pub use self::users::{Access, AuthStatus, Permission, ROOT, Role, User};
use crate::command::legacy;
use crate::revision;

/// The first version of the machine that knows all this.
pub const VERSION: u32 = 3;

/// Has `carry_out` apply a command, if its caller may do that. It is told the user, unless the caller may do everything.
pub(crate) fn apply(
    version: u32,
    command: &Bytes,
    state: &mut dyn StateMut,
    execute: impl FnOnce(Option<&str>, &Bytes, &mut dyn StateMut) -> Bytes,
) -> Bytes {
    let (caller, command) = match Caller::of(command) {
        Ok(signed) => signed,
        Err(malformed) => return legacy::invalid(revision(state), malformed.0),
    };
    let response = Permissions::of(state, &caller).and_then(|permissions| {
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
