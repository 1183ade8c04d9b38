//! Users, roles and permissions, as etcd has them. They are a part of the state, so every replica judges a request alike.
//!
//! ```text
//! write ─► Caller::sign ─► log ─► apply: Rights::of(state, caller) ─► the write, or Barred
//! read  ─► a view ───────────────► Rights::of(view, caller) ────────► the read, or Barred
//! ```
//!
//! Both are judged by the state that they use: so nothing is served after the change that took its right. The machine trusts the [`Caller`] in a
//! command. The node that proposes it has checked the password, the token or the certificate. A command that is not signed is anonymous.
//!
//! [`Edit`]s change the users. They have a [revision of their own](Login::revision), and let no history begin.

mod caller;
mod directory;
mod edit;
mod rights;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use quorate_core::StateMut;

pub use self::caller::{Caller, Proof};
pub use self::directory::{Access, Login, Permission, ROOT, Role, User};
pub use self::edit::{Edit, Edited, NAME_BYTES_MAX, Pair, Password, Rejection, RolePermission};
pub use self::rights::{Barred, Rights};
use crate::{Response, revision};

/// The first version of the machine that knows all this.
pub const VERSION: u32 = 3;

/// Has `carry_out` apply a command, if its caller may do that. It is told the user, unless the caller may do everything.
pub(crate) fn apply(
    version: u32,
    command: &Bytes,
    state: &mut dyn StateMut,
    carry_out: impl FnOnce(Option<&str>, &Bytes, &mut dyn StateMut) -> Bytes,
) -> Bytes {
    let (caller, command) = match Caller::of(command) {
        Ok(signed) => signed,
        Err(malformed) => return Response::invalid(revision(state), malformed.0).encode(),
    };
    let answer = Rights::of(state, &caller).and_then(|rights| {
        if !Edit::begins(&command) {
            return rights
                .command(version, state, &command)
                .map(|()| carry_out(rights.limited_user(), &command, state));
        }
        match Edit::from_command(&command) {
            Ok(edit) => edit.check(&rights).map(|()| edit.apply(state).into_response()),
            Err(malformed) => Ok(Response::invalid(revision(state), malformed.0).encode()),
        }
    });
    answer.unwrap_or_else(Barred::into_response)
}
