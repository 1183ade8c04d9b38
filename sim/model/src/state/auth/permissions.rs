//! Who may make which request while authentication is enabled.

use super::{Auth, Caller, User, require};
use crate::api::auth::{Access, AuthRequest, Change, ROOT};
use crate::api::kv::{Delete, KvRequest, Put, Txn, TxnOp};
use crate::api::lease::LeaseRequest;
use crate::api::lock::{LockRequest, queue_range};
use crate::api::settings::SettingsRequest;
use crate::api::{ByteString, KeyRange, Rejection, Request, cluster};
use crate::state::{Context, State};

/// What a route requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    Nothing,
    /// Any user. So that operators need no quorum, the node may judge by its own state.
    User,
    /// A user with the permissions for what the request touches.
    Permissions,
    Root,
}

impl Requirement {
    pub fn of(request: &Request) -> Self {
        match request {
            Request::Kv(KvRequest::Compact { .. }) => Self::Root,
            Request::Kv(_) | Request::Watch(_) | Request::Lease(_) | Request::Lock(_) => Self::Permissions,
            Request::Auth(request) => match request {
                AuthRequest::Status | AuthRequest::Login(_) => Self::Nothing,
                AuthRequest::Me
                | AuthRequest::GetUser(_)
                | AuthRequest::GetRole { .. }
                | AuthRequest::Change(Change::SetPassword(..) | Change::RevokeTokens(_)) => Self::Permissions,
                AuthRequest::ListUsers | AuthRequest::ListRoles { .. } | AuthRequest::Change(_) => Self::Root,
            },
            Request::Settings(SettingsRequest::GetLimits | SettingsRequest::GetHistory) => Self::User,
            Request::Settings(SettingsRequest::SetLimits { .. } | SettingsRequest::SetRetention { .. }) => Self::Root,
            Request::Cluster(request) => match request.access() {
                cluster::Access::Public => Self::Nothing,
                cluster::Access::User => Self::User,
                cluster::Access::Root => Self::Root,
            },
        }
    }
}

/// A user without the role root, in one state.
struct Grants<'a> {
    state: &'a State,
    caller: &'a Caller,
    user: &'a User,
}

impl State {
    /// Checks that the caller is authenticated, and has the permissions for the request.
    ///
    /// # Errors
    /// `Unauthenticated` or `PermissionDenied`.
    pub fn authorize(&self, _context: &Context, caller: &Caller, request: &Request) -> Result<(), Rejection> {
        match Requirement::of(request) {
            Requirement::Nothing => Ok(()),
            Requirement::User => self.unless_root(caller, |_| true),
            Requirement::Permissions => self.unless_root(caller, |grants| grants.allow(request)),
            Requirement::Root => self.authorize_root(caller),
        }
    }

    pub(crate) fn authorize_root(&self, caller: &Caller) -> Result<(), Rejection> {
        self.unless_root(caller, |_| false)
    }

    /// Checks that the caller may read or watch a range.
    ///
    /// # Errors
    /// `Unauthenticated` or `PermissionDenied`.
    pub fn authorize_read(&self, caller: &Caller, range: &KeyRange) -> Result<(), Rejection> {
        self.unless_root(caller, |grants| grants.cover(Access::Read, range))
    }

    fn unless_root(&self, caller: &Caller, allows: impl FnOnce(Grants<'_>) -> bool) -> Result<(), Rejection> {
        if !self.auth.is_enabled || *caller == Caller::Node {
            return Ok(());
        }
        let user = self.auth.user_of(caller).ok_or(Rejection::Unauthenticated)?;
        require(user.roles.contains(ROOT) || allows(Grants { state: self, caller, user }), Rejection::PermissionDenied)
    }
}

impl Auth {
    fn user_of(&self, caller: &Caller) -> Option<&User> {
        let name = caller.user()?;
        let is_valid = |it: &&User| {
            [Caller::Password(name, it.password_since), Caller::Token(name, it.tokens_since)].contains(caller)
        };
        self.users.get(name).filter(is_valid)
    }
}

impl Grants<'_> {
    fn allow(&self, request: &Request) -> bool {
        match request {
            Request::Kv(request) => self.allow_txn(&request.as_txn()),
            Request::Lease(request) => match *request {
                LeaseRequest::Renew { id } | LeaseRequest::Revoke { id } => self.cover_lease(Access::Write, id),
                LeaseRequest::TimeToLive { id, keys } => !keys || self.cover_lease(Access::Read, id),
                LeaseRequest::List => self.state.leases.iter().all(|lease| self.cover_lease(Access::Read, lease.id)),
                LeaseRequest::Grant { .. } | LeaseRequest::KeepAlive { .. } | LeaseRequest::Page { .. } => true,
            },
            Request::Lock(LockRequest::Acquire(acquire)) => {
                self.allow_change(&queue_range(&acquire.name), true) && self.cover_lease(Access::Write, acquire.lease)
            }
            Request::Lock(LockRequest::Observe { name }) => self.cover(Access::Read, &queue_range(name)),
            // They consist of parts that are authorized one by one: requests of the KV service, or watchers.
            Request::Lock(_) | Request::Watch(_) => true,
            Request::Auth(request) => self.allow_auth(request),
            Request::Settings(_) | Request::Cluster(_) => false,
        }
    }

    /// Users may see and change their own account. A new password requires the old one, or a token could become one.
    fn allow_auth(&self, request: &AuthRequest) -> bool {
        let is_own = |name: &str| self.caller.user() == Some(name);
        match request {
            AuthRequest::GetUser(name) | AuthRequest::Change(Change::RevokeTokens(name)) => is_own(name),
            AuthRequest::Change(Change::SetPassword(name, _)) => {
                is_own(name) && matches!(self.caller, Caller::Password(..))
            }
            AuthRequest::GetRole { name, .. } => self.user.roles.contains(name),
            other => *other == AuthRequest::Me,
        }
    }

    /// Both branches count, so that a rejection reveals nothing about the keys.
    fn allow_txn(&self, txn: &Txn) -> bool {
        txn.compare.iter().all(|compare| self.cover(Access::Read, &compare.range))
            && txn.success.iter().chain(&txn.failure).all(|op| match op {
                TxnOp::Range(range) => self.cover(Access::Read, &range.range),
                TxnOp::Put(put) => self.allow_put(put),
                TxnOp::Delete(Delete { range, prev_kv }) => self.allow_change(range, *prev_kv),
                TxnOp::Txn(txn) => self.allow_txn(txn),
            })
    }

    fn allow_put(&self, put: &Put) -> bool {
        self.allow_change(&KeyRange::key(put.key.clone()), put.prev_kv) && self.cover_lease(Access::Write, put.lease)
    }

    fn allow_change(&self, range: &KeyRange, also_reads: bool) -> bool {
        self.cover(Access::Write, range) && (!also_reads || self.cover(Access::Read, range))
    }

    fn cover_lease(&self, access: Access, id: i64) -> bool {
        self.state.lease_keys(id).all(|key| self.cover(access, &KeyRange::key(key.clone())))
    }

    /// Whether the user has a permission for every key that the range can have. The first key without one would be
    /// the start of the range, or follow a permission. An empty range counts as its start.
    fn cover(&self, access: Access, range: &KeyRange) -> bool {
        let granted = || {
            let permissions = self.user.roles.iter().filter_map(|role| self.state.auth.roles.get(role)).flatten();
            permissions.filter(move |(_, it)| [access, Access::ReadWrite].contains(it)).map(|(range, _)| range)
        };
        let after = |it: &KeyRange| -> ByteString {
            if it.is_single_key() { [&it.key[..], &[0]].concat().into() } else { it.end.clone() }
        };
        let mut suspects = granted().map(after).filter(|key| range.contains(key)).chain([range.key.clone()]);
        suspects.all(|key| granted().any(|it| it.contains(&key)))
    }
}
