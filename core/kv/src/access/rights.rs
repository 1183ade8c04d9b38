//! What a caller may do in one state, and what each request needs.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;

use quorate_core::StateRef;

use super::caller::{Caller, Proof};
use super::directory::{Access, Login, Permission, ROOT, Role, User};
use crate::api::{Request, TxnRequest};
use crate::span_set::{End, SpanSet};
use crate::{Action, BOUNDED, Command, Once, Span, each_attached};

/// The first bytes of the answer to a command that is barred: field 20, which no other answer has.
const TAG: [u8; 2] = [0xa0, 0x01];

/// Why a caller is refused. Nothing was changed. The texts are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, prost::Enumeration)]
#[non_exhaustive]
pub enum Barred {
    /// He lacks a permission, or the role root.
    #[error("permission denied")]
    NotPermitted = 1,
    /// He has not logged in.
    #[error("user name is empty")]
    Anonymous = 2,
    /// His [`Proof`] has ended.
    #[error("invalid auth token")]
    Revoked = 3,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BarredMessage {
    #[prost(enumeration = "Barred", optional, tag = "20")]
    barred: Option<i32>,
}

impl Barred {
    pub(super) fn into_response(self) -> Bytes {
        BarredMessage { barred: Some(self.into()) }.encode_to_vec().into()
    }

    /// The refusal in the machine's answer to any command, if that is one.
    pub fn from_response(bytes: &Bytes) -> Option<Self> {
        bytes.starts_with(&TAG).then(|| BarredMessage::decode(bytes.clone()).unwrap_or_default().barred())
    }
}

/// What a caller may do.
#[derive(Clone, Debug)]
pub struct Rights {
    is_asked: bool,
    /// `None`: everything.
    limits: Option<Box<Limits>>,
}

#[derive(Clone, Debug)]
struct Limits {
    name: String,
    proof: Proof,
    user: User,
    readable: SpanSet,
    writable: SpanSet,
}

impl Rights {
    /// # Errors
    /// The store asks for a login, and the caller is none of its users.
    pub fn of(state: &(impl StateRef + ?Sized), caller: &Caller) -> Result<Self, Barred> {
        let is_asked = Login::read(state).is_required;
        let (name, proof) = match caller {
            Caller::User { name, proof } if is_asked => (name, *proof),
            Caller::Anonymous if is_asked => return Err(Barred::Anonymous),
            _ => return Ok(Self { is_asked, limits: None }),
        };
        let user = match proof {
            Proof::Certificate(()) => User::read(state, name).ok_or(Barred::NotPermitted),
            Proof::Password(at) => {
                User::read(state, name).filter(|user| user.password_revision == at).ok_or(Barred::Revoked)
            }
            Proof::Token(at) => {
                User::read(state, name).filter(|user| user.secret_revision == at).ok_or(Barred::Revoked)
            }
        }?;
        if user.has(ROOT) {
            return Ok(Self { is_asked, limits: None });
        }
        let roles = user.roles.iter().filter_map(|role| Role::read(state, role));
        let permissions: Vec<_> = roles.flat_map(|role| role.permissions).collect();
        let all_but =
            |only: Access| permissions.iter().filter(|one| one.access() != only).map(Permission::span).collect();
        let (readable, writable) = (all_but(Access::Write), all_but(Access::Read));
        Ok(Self { is_asked, limits: Some(Box::new(Limits { name: name.clone(), proof, user, readable, writable })) })
    }

    /// Whether the store has asked who calls.
    pub fn is_asked(&self) -> bool {
        self.is_asked
    }

    /// For what needs the role root.
    ///
    /// # Errors
    /// He lacks that right. So it is with all checks here.
    pub fn root(&self) -> Result<(), Barred> {
        self.unless_root(|_| false)
    }

    /// For what a user may do with himself.
    pub fn user(&self, name: &str) -> Result<(), Barred> {
        self.unless_root(|limits| limits.name == name)
    }

    /// For a look at a role.
    pub fn role(&self, role: &str) -> Result<(), Barred> {
        self.unless_root(|limits| limits.user.has(role))
    }

    /// For a new password. A user can set his own only with the old one: else a token would become a password.
    pub fn password_of(&self, name: &str) -> Result<(), Barred> {
        self.unless_root(|limits| limits.name == name && matches!(limits.proof, Proof::Password(_)))
    }

    /// For a read of these keys.
    pub fn read(&self, span: &Span) -> Result<(), Barred> {
        self.unless_root(|limits| limits.readable.covers(span))
    }

    /// For a transaction. It needs the rights of all its ways, so that a refusal tells nothing about the keys.
    pub fn txn(&self, state: &(impl StateRef + ?Sized), txn: &TxnRequest) -> Result<(), Barred> {
        self.unless_root(|limits| {
            let mut leases = BTreeSet::new();
            limits.allow_txn(txn, &mut leases) && leases.into_iter().all(|id| limits.allow_lease(state, id))
        })
    }

    /// For listing a lease, or its keys.
    pub fn read_lease(&self, state: &(impl StateRef + ?Sized), id: i64) -> Result<(), Barred> {
        self.unless_root(|limits| has_keys_of(&limits.readable, state, id))
    }

    /// For renewing or revoking a lease.
    pub fn write_lease(&self, state: &(impl StateRef + ?Sized), id: i64) -> Result<(), Barred> {
        self.unless_root(|limits| limits.allow_lease(state, id))
    }

    /// The user's name, unless the caller may do everything.
    pub(super) fn limited_user(&self) -> Option<&str> {
        self.limits.as_ref().map(|limits| &*limits.name)
    }

    /// For an encoded [`Command`], [`Action`] or [`Once`], in a version of the machine.
    pub(super) fn command(
        &self,
        version: u32,
        state: &(impl StateRef + ?Sized),
        command: &Bytes,
    ) -> Result<(), Barred> {
        let Some(limits) = &self.limits else { return Ok(()) };
        let once = Once::begins(command).then(|| Once::from_command(command).ok()).flatten();
        let write = once.as_ref().map_or(command, |once| &once.write);
        let changes = |key: &Bytes, has_condition| limits.allow_change(&Span::Key(key.clone()), has_condition);
        let is_allowed = match Action::begins(write).then(|| Action::decode(write)) {
            None => Command::decode(write).is_ok_and(|one| changes(one.key(), one.condition().is_some())),
            Some(Ok(Action::Txn(txn))) => return self.txn(state, &txn),
            Some(Ok(Action::Renew { ids })) if version >= BOUNDED => {
                BTreeSet::from_iter(ids).into_iter().all(|id| limits.allow_lease(state, id))
            }
            Some(Ok(Action::Put(put))) => {
                changes(&put.key, put.condition.is_some()) && limits.allow_lease(state, put.lease)
            }
            Some(Ok(Action::Grant { .. } | Action::Renew { .. })) => true,
            Some(Ok(Action::Revoke { id })) => limits.allow_lease(state, id),
            Some(_) => false,
        };
        is_allowed.then_some(()).ok_or(Barred::NotPermitted)
    }

    fn unless_root(&self, allows: impl FnOnce(&Limits) -> bool) -> Result<(), Barred> {
        self.limits.as_deref().is_none_or(allows).then_some(()).ok_or(Barred::NotPermitted)
    }
}

impl Limits {
    /// Also collects the leases that it would attach keys to.
    fn allow_txn(&self, txn: &TxnRequest, leases: &mut BTreeSet<i64>) -> bool {
        let compares = txn.compare.iter().all(|one| self.readable.covers(&Span::new(&one.key, &one.range_end)));
        let mut requests = txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref());
        compares
            && requests.all(|request| match request {
                Request::Range(range) => self.readable.covers(&range.span()),
                Request::Put(put) => {
                    leases.insert(put.lease);
                    self.allow_change(&Span::Key(put.key.clone()), put.prev_kv)
                }
                Request::DeleteRange(delete) => self.allow_change(&delete.span(), delete.prev_kv),
                Request::Txn(inner) => self.allow_txn(inner, leases),
            })
    }

    fn allow_change(&self, span: &Span, also_reads: bool) -> bool {
        self.writable.covers(span) && (!also_reads || self.readable.covers(span))
    }

    /// Who ends a lease deletes its keys, who renews it keeps them, and who adds a key to it could keep its owner from doing either.
    fn allow_lease(&self, state: &(impl StateRef + ?Sized), id: i64) -> bool {
        id == 0 || has_keys_of(&self.writable, state, id)
    }
}

/// Whether all keys of a lease are in a set. It visits one key for each range of the set at most, however many the lease has.
fn has_keys_of(set: &SpanSet, state: &(impl StateRef + ?Sized), lease: i64) -> bool {
    let mut from = Bytes::new();
    loop {
        let mut next = None;
        each_attached(state, lease, &from, &mut |key| {
            next = Some(key);
            false
        });
        match next.map(|key| set.end_of(&key)) {
            None | Some(Some(End::Open)) => return true,
            Some(Some(End::Before(end))) => from = end.clone(),
            Some(None) => return false,
        }
    }
}
