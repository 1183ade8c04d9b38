//! Authorization: a caller's permissions in one state, and the permissions that each request requires.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, StateRef};

use super::caller::{Caller, Proof};
use super::role_keys::{KeyUnion, NoCache, RoleCache, RoleKeys};
use super::users::{AuthStatus, ROOT, User};
use crate::api::{Request, TxnRequest};
use crate::key_range_set::RangeEnd;
use crate::{IdempotentCommand, KeyRange, KvCommand, PutCommand, V4_WORK_BUDGET, each_attached};

/// The first bytes of the response to an unauthorized command: field 20, which no other response has.
const TAG: [u8; 2] = [0xa0, 0x01];

/// Why a request is unauthorized. Nothing was changed. The texts are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, prost::Enumeration)]
#[non_exhaustive]
pub enum PermissionError {
    /// The user lacks a permission, or the role root.
    #[error("permission denied")]
    NotPermitted = 1,
    /// The caller is not authenticated.
    #[error("user name is empty")]
    Anonymous = 2,
    /// The caller's [`Proof`] is no longer valid.
    #[error("invalid auth token")]
    Revoked = 3,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ErrorMessage {
    #[prost(enumeration = "PermissionError", optional, tag = "20")]
    error: Option<i32>,
}

impl PermissionError {
    pub(super) fn into_response(self) -> Bytes {
        ErrorMessage { error: Some(self.into()) }.encode_to_vec().into()
    }

    /// The permission error in the response to any command, if there is one.
    pub fn from_response(bytes: &Bytes) -> Option<Self> {
        bytes.starts_with(&TAG).then(|| ErrorMessage::decode(bytes.clone()).unwrap_or_default().error())
    }
}

/// A caller's permissions. Each check fails with [`PermissionError::NotPermitted`].
#[derive(Clone, Debug)]
pub struct Permissions {
    is_auth_enabled: bool,
    /// `None` for all permissions.
    grants: Option<Box<Grants>>,
}

#[derive(Clone, Debug)]
struct Grants {
    name: String,
    proof: Proof,
    user: User,
    readable: KeyUnion,
    writable: KeyUnion,
}

impl Permissions {
    /// Looks up a caller's permissions.
    ///
    /// # Errors
    /// Authentication is enabled, and the caller is not a valid user.
    pub fn of(state: &(impl StateRef + ?Sized), caller: &Caller) -> Result<Self, PermissionError> {
        Self::cached(state, caller, &NoCache)
    }

    /// As [`of`](Self::of), but reads only the roles that are not in the cache.
    ///
    /// # Errors
    /// As [`of`](Self::of).
    #[doc(hidden)]
    pub fn cached(
        state: &(impl StateRef + ?Sized),
        caller: &Caller,
        cache: &dyn RoleCache,
    ) -> Result<Self, PermissionError> {
        let AuthStatus { is_required: is_auth_enabled, revision } = AuthStatus::read(state);
        let (name, proof) = match caller {
            Caller::User { name, proof } if is_auth_enabled => (name, *proof),
            Caller::Anonymous if is_auth_enabled => return Err(PermissionError::Anonymous),
            _ => return Ok(Self { is_auth_enabled, grants: None }),
        };
        let user = User::read(state, name);
        let user = match proof {
            Proof::Certificate(()) => user.ok_or(PermissionError::NotPermitted),
            Proof::Password(at) => user.filter(|user| user.password_revision == at).ok_or(PermissionError::Revoked),
            Proof::Token(at) => user.filter(|user| user.secret_revision == at).ok_or(PermissionError::Revoked),
        }?;
        if user.has(ROOT) {
            return Ok(Self { is_auth_enabled, grants: None });
        }
        let keys_of = |role: &String| cache.get_or_read(revision, role, &|| RoleKeys::read(state, role));
        let roles: Vec<_> = user.roles.iter().map(keys_of).collect();
        let readable = KeyUnion::readable(&roles);
        let writable = KeyUnion::writable(&roles);
        let grants = Grants { name: name.clone(), proof, user, readable, writable };
        Ok(Self { is_auth_enabled, grants: Some(Box::new(grants)) })
    }

    /// Whether authentication is enabled.
    pub fn is_auth_enabled(&self) -> bool {
        self.is_auth_enabled
    }

    /// Requires the role root.
    pub fn root(&self) -> Result<(), PermissionError> {
        self.unless_root(|_| false)
    }

    /// Authorizes an operation on a user's own account.
    pub fn user(&self, name: &str) -> Result<(), PermissionError> {
        self.unless_root(|grants| grants.name == name)
    }

    /// Authorizes reading a role.
    pub fn role(&self, role: &str) -> Result<(), PermissionError> {
        self.unless_root(|grants| grants.user.has(role))
    }

    /// Authorizes a password change. Users need their old password: otherwise a token could become a password.
    pub fn password_of(&self, name: &str) -> Result<(), PermissionError> {
        self.unless_root(|grants| grants.name == name && matches!(grants.proof, Proof::Password(_)))
    }

    /// Authorizes a read of these keys.
    pub fn read(&self, range: &KeyRange) -> Result<(), PermissionError> {
        self.unless_root(|grants| grants.readable.covers(range))
    }

    /// Authorizes a transaction. All branches are checked, so that a rejection reveals nothing about the keys.
    pub fn txn(&self, state: &(impl StateRef + ?Sized), txn: &TxnRequest) -> Result<(), PermissionError> {
        self.unless_root(|grants| {
            let mut leases = BTreeSet::new();
            grants.allow_txn(txn, &mut leases) && leases.into_iter().all(|id| grants.allow_lease(state, id))
        })
    }

    /// Authorizes listing a lease or its keys.
    pub fn read_lease(&self, state: &(impl StateRef + ?Sized), id: i64) -> Result<(), PermissionError> {
        self.unless_root(|grants| has_keys_of(&grants.readable, state, id))
    }

    /// Authorizes renewing or revoking a lease.
    pub fn write_lease(&self, state: &(impl StateRef + ?Sized), id: i64) -> Result<(), PermissionError> {
        self.unless_root(|grants| grants.allow_lease(state, id))
    }

    /// The user name, unless the caller has all permissions.
    pub(super) fn limited_user(&self) -> Option<&str> {
        self.grants.as_ref().map(|grants| &*grants.name)
    }

    /// Authorizes an encoded [`KvCommand`] or [`IdempotentCommand`] under a machine version.
    pub(super) fn command(&self, version: u32, state: &dyn StateMut, command: &Bytes) -> Result<(), PermissionError> {
        let Some(grants) = &self.grants else { return Ok(()) };
        let idempotent =
            IdempotentCommand::matches(command).then(|| IdempotentCommand::from_command(command).ok()).flatten();
        let write = idempotent.as_ref().map_or(command, |idempotent| &idempotent.write);
        let changes = |key: &Bytes, reads| grants.allow_change(&KeyRange::Key(key.clone()), reads);
        let is_allowed = match KvCommand::decode_in(version, write) {
            Ok(KvCommand::Put(PutCommand { request: put, condition, .. })) => {
                changes(&put.key, put.prev_kv || condition.is_some()) && grants.allow_lease(state, put.lease)
            }
            Ok(KvCommand::Delete { key, condition }) => changes(&key, condition.is_some()),
            Ok(KvCommand::Txn(txn)) => return self.txn(state, &txn),
            Ok(KvCommand::LeaseRenew { ids }) if version >= V4_WORK_BUDGET => {
                BTreeSet::from_iter(ids).into_iter().all(|id| grants.allow_lease(state, id))
            }
            Ok(KvCommand::LeaseGrant { .. } | KvCommand::LeaseRenew { .. }) => true,
            Ok(KvCommand::LeaseRevoke { id }) => grants.allow_lease(state, id),
            _ => false,
        };
        is_allowed.then_some(()).ok_or(PermissionError::NotPermitted)
    }

    fn unless_root(&self, allows: impl FnOnce(&Grants) -> bool) -> Result<(), PermissionError> {
        self.grants.as_deref().is_none_or(allows).then_some(()).ok_or(PermissionError::NotPermitted)
    }
}

impl Grants {
    /// Also collects the leases that the transaction would attach keys to.
    fn allow_txn(&self, txn: &TxnRequest, leases: &mut BTreeSet<i64>) -> bool {
        let compares = txn.compare.iter().all(|one| self.readable.covers(&KeyRange::new(&one.key, &one.range_end)));
        let mut requests = txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref());
        compares
            && requests.all(|request| match request {
                Request::Range(range) => self.readable.covers(&range.key_range()),
                Request::Put(put) => {
                    leases.insert(put.lease);
                    self.allow_change(&KeyRange::Key(put.key.clone()), put.prev_kv)
                }
                Request::DeleteRange(delete) => self.allow_change(&delete.key_range(), delete.prev_kv),
                Request::Txn(inner) => self.allow_txn(inner, leases),
            })
    }

    fn allow_change(&self, range: &KeyRange, also_reads: bool) -> bool {
        self.writable.covers(range) && (!also_reads || self.readable.covers(range))
    }

    /// Revoking a lease deletes its keys, renewing it keeps them, and attaching a key could lock its owner out of both.
    fn allow_lease(&self, state: &(impl StateRef + ?Sized), id: i64) -> bool {
        id == 0 || has_keys_of(&self.writable, state, id)
    }
}

/// Whether all keys of a lease are in a set. Visits at most one key per range of the set.
fn has_keys_of(set: &KeyUnion, state: &(impl StateRef + ?Sized), lease: i64) -> bool {
    let mut from = Bytes::new();
    loop {
        let mut next = None;
        each_attached(state, lease, &from, &mut |key| {
            next = Some(key);
            false
        });
        match next.map(|key| set.end_of(&key)) {
            None | Some(Some(RangeEnd::Open)) => return true,
            Some(Some(RangeEnd::Before(end))) => from = end.clone(),
            Some(None) => return false,
        }
    }
}
