//! The stored users and roles, and whether authentication is enabled.
//!
//! ```text
//! 'm' "login"   an AuthStatus, as protobuf; missing until the first auth command
//! 'u' <name>    a User
//! 'r' <name>    a Role
//! ```

use std::fmt;
use std::ops::Bound;

use bytes::Bytes;
use prost::Message;
use quorate_core::{StateMut, StateRef};

use crate::KeyRange;
use crate::rows::row;

/// The role that has all permissions, even if it was never added; also the user who must have it.
pub const ROOT: &str = "root";

pub(crate) const AUTH_STATUS: &[u8] = b"mlogin";
pub(crate) const USER: u8 = b'u';
pub(crate) const ROLE: u8 = b'r';

/// Whether authentication is enabled, and the auth revision.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AuthStatus {
    /// Whether authentication is enabled. If not, every caller has all permissions.
    #[prost(bool, tag = "1")]
    pub is_required: bool,
    /// The number of auth commands that changed something.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
}

/// A user. `Debug` hides the credentials.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct User {
    /// The user's role names, sorted.
    #[prost(string, repeated, tag = "1")]
    pub roles: Vec<String>,
    /// A PHC string. Empty if the user can only authenticate with a certificate.
    #[prost(string, tag = "2")]
    pub password_hash: String,
    /// The auth revision that set the password.
    #[prost(uint64, tag = "3")]
    pub password_revision: u64,
    /// The key that signs the user's tokens.
    #[prost(bytes = "bytes", tag = "4")]
    pub secret: Bytes,
    /// The auth revision that set the secret.
    #[prost(uint64, tag = "5")]
    pub secret_revision: u64,
}

/// A role.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Role {
    /// One permission per range, sorted by range.
    #[prost(message, repeated, tag = "1")]
    pub permissions: Vec<Permission>,
}

/// A permission on a key range: etcd's `Permission` message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Permission {
    /// An [`Access`].
    #[prost(enumeration = "Access", tag = "1")]
    pub access: i32,
    /// The first key.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// See [`KeyRange`].
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}

/// What a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Access {
    /// Read, compare and watch.
    Read = 0,
    /// Put and delete.
    Write = 1,
    /// Read and write.
    ReadWrite = 2,
}

impl AuthStatus {
    /// Reads the status. A corrupt row fails closed: authentication counts as enabled.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Self {
        state.get(AUTH_STATUS).map_or_else(Self::default, Self::from_stored)
    }

    /// The status, if this is its row.
    #[doc(hidden)]
    pub fn of_row(row: &[u8], value: &Bytes) -> Option<Self> {
        (row == AUTH_STATUS).then(|| Self::from_stored(value.clone()))
    }

    /// The row that enables authentication in a copy of a state with this status, even if it has no users.
    #[doc(hidden)]
    pub fn enabling_row(self) -> (Bytes, Bytes) {
        let enabled = Self { is_required: true, revision: self.revision.saturating_add(1) };
        (Bytes::from_static(AUTH_STATUS), enabled.encode_to_vec().into())
    }

    fn from_stored(stored: Bytes) -> Self {
        Self::decode(stored).unwrap_or(Self { is_required: true, revision: 0 })
    }

    pub(crate) fn write(self, state: &mut dyn StateMut) {
        state.put(Bytes::from_static(AUTH_STATUS), self.encode_to_vec().into());
    }
}

impl User {
    /// The user of this name, if there is one.
    pub fn read(state: &(impl StateRef + ?Sized), name: &str) -> Option<Self> {
        Self::decode(state.get(&row(USER, name.as_bytes()))?).ok()
    }

    /// All users, sorted by name.
    pub fn all(state: &(impl StateRef + ?Sized)) -> Vec<(String, Self)> {
        all(state, USER)
    }

    /// Whether the user has this role.
    pub fn has(&self, role: &str) -> bool {
        self.roles.iter().any(|own| own == role)
    }

    pub(crate) fn write(&self, state: &mut dyn StateMut, name: &str) {
        state.put(row(USER, name.as_bytes()).into(), self.encode_to_vec().into());
    }

    pub(super) fn delete(state: &mut dyn StateMut, name: &str) {
        state.delete(&row(USER, name.as_bytes()));
    }
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("roles", &self.roles).finish_non_exhaustive()
    }
}

impl Role {
    /// The role of this name, if there is one.
    pub fn read(state: &(impl StateRef + ?Sized), name: &str) -> Option<Self> {
        Self::decode(state.get(&row(ROLE, name.as_bytes()))?).ok()
    }

    /// All roles, sorted by name.
    pub fn all(state: &(impl StateRef + ?Sized)) -> Vec<(String, Self)> {
        all(state, ROLE)
    }

    pub(crate) fn write(&self, state: &mut dyn StateMut, name: &str) {
        state.put(row(ROLE, name.as_bytes()).into(), self.encode_to_vec().into());
    }

    pub(super) fn delete(state: &mut dyn StateMut, name: &str) {
        state.delete(&row(ROLE, name.as_bytes()));
    }
}

impl Permission {
    /// The keys that the permission covers.
    pub fn key_range(&self) -> KeyRange {
        KeyRange::new(&self.key, &self.range_end)
    }

    /// Whether it has a key, a range that is not empty, and a known access.
    pub(crate) fn is_valid(&self) -> bool {
        let is_empty = matches!(self.key_range(), KeyRange::Between(first, end) if first >= end);
        !self.key.is_empty() && !is_empty && Access::try_from(self.access).is_ok()
    }
}

/// Whether the user root exists and has the role root, so that somebody can administer a protected store.
#[doc(hidden)]
pub fn has_root(state: &dyn StateRef) -> bool {
    User::read(state, ROOT).is_some_and(|root| root.has(ROOT))
}

fn all<T: Message + Default>(state: &(impl StateRef + ?Sized), kind: u8) -> Vec<(String, T)> {
    let mut all = Vec::new();
    state.range(Bound::Included(&[kind]), Bound::Excluded(&[kind + 1]), &mut |row, stored| {
        all.extend(T::decode(stored.clone()).ok().map(|one| (String::from_utf8_lossy(&row[1..]).into_owned(), one)));
        true
    });
    all
}
