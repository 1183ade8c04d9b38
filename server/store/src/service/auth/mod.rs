//! Authentication and authorization (RBAC) of requests. The rules are in [`quorate_kv::auth`].
//!
//! ```text
//! API ─► Service::authorize(authz, credentials) ─► a Service for the caller ─► writes: signed, authorized in apply
//!        sessions ◄─ tokens, passwords ◄─ login throttle                       reads: authorized in their own view
//! ```
//!
//! Every route declares its [`Authz`], and its handler gets only the service that [`Service::authorize`] returns. Any
//! other service is anonymous.

mod audit;
mod authenticate;
mod authorize;
mod login_throttle;
mod password;
mod role_cache;
mod root_password;
mod sessions;
mod token;
mod users;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Bytes, Consistency, View, Written};
use quorate_core::probe;
use quorate_kv::KeyRange;
use quorate_kv::auth::{AuthStatus, Caller, PermissionError, Permissions};

pub use self::audit::{AuditEvent, Auditor};
pub(crate) use self::authenticate::Credentials;
pub(crate) use self::authorize::{Authz, RootCheck};
pub(crate) use self::password::NewPassword;
pub use self::role_cache::CachingKv;
pub use self::root_password::RootPassword;
pub(crate) use self::users::RootLockout;

use self::login_throttle::LoginThrottle;
use self::password::PasswordPool;
use self::role_cache::NewestRoles;
use self::sessions::SessionCache;
use super::memory::MemoryAccount;
use super::origin::ClientOrigin;
use super::{Error, Result, Service, require_data};
use crate::tuning::REJECTION;

/// A store's authentication state.
pub(super) struct Authenticator {
    /// Whether authentication was enabled at the last check. Only an optimization: no rejection depends on it.
    is_enabled: AtomicBool,
    /// Whether this node has yet to set root's password. Until then the store may be unprotected.
    awaits_root: AtomicBool,
    /// Whether this node serves clients only while authentication is enabled: see [`root_password`].
    is_mandatory: AtomicBool,
    sessions: SessionCache,
    roles: NewestRoles,
    throttle: LoginThrottle,
    hasher: PasswordPool,
    auditor: OnceLock<Box<dyn Auditor>>,
}

impl Authenticator {
    pub(super) fn new(token_ttl: Duration) -> Self {
        let sessions = SessionCache::new(token_ttl);
        let throttle = LoginThrottle::new(password::RUNNING_MAX);
        let hasher = PasswordPool::new();
        Self {
            is_enabled: AtomicBool::new(false),
            awaits_root: AtomicBool::new(false),
            is_mandatory: AtomicBool::new(false),
            sessions,
            roles: NewestRoles::default(),
            throttle,
            hasher,
            auditor: OnceLock::new(),
        }
    }

    fn is_mandatory(&self) -> bool {
        self.is_mandatory.load(Ordering::Acquire)
    }
}

/// The caller that a store acts for.
#[derive(Clone, Default)]
pub(super) struct CallerContext {
    caller: Option<Arc<Caller>>,
    origin: ClientOrigin,
    /// Whether credentials were ignored based on a state that no leader had confirmed.
    is_unconfirmed: bool,
    /// The user whose credentials were ignored, because authentication is disabled.
    unverified_user: Option<Arc<str>>,
    /// Whether the caller is the program that embeds the store: it has the node's authority, but is a client.
    is_application: bool,
}

impl CallerContext {
    pub(super) fn user(&self) -> Option<&str> {
        self.caller.as_ref()?.name()
    }

    pub(super) fn unverified_user(&self) -> Option<&str> {
        self.unverified_user.as_deref()
    }

    pub(super) fn memory(&self) -> Option<&MemoryAccount> {
        self.origin.memory.as_ref()
    }

    /// Whether both are authorized alike, wherever they connect from.
    pub(super) fn has_same_authorization(&self, other: &Self) -> bool {
        (&self.caller, self.is_unconfirmed, self.is_application)
            == (&other.caller, other.is_unconfirmed, other.is_application)
    }
}

/// The view that a request is authorized against.
struct AuthView {
    view: View,
    /// Whether the leader confirmed that the view is current.
    is_confirmed: bool,
}

impl Service {
    /// The same store, for the node's own operations.
    pub(super) fn as_node(&self) -> Self {
        self.with_context(CallerContext { caller: Some(Arc::new(Caller::Node)), ..CallerContext::default() })
    }

    /// The same store, for the program that embeds it. That program owns the data directory, so it may do anything.
    pub(crate) fn as_application(&self) -> Self {
        self.with_context(CallerContext { is_application: true, ..self.as_node().context })
    }

    /// The same store, for a caller without credentials.
    pub(crate) fn anonymous(&self) -> Self {
        self.with_context(CallerContext::default())
    }

    pub(super) fn with_context(&self, context: CallerContext) -> Self {
        Self { shared: self.shared.clone(), context }
    }

    pub(crate) fn caller(&self) -> &Caller {
        const ANONYMOUS: &Caller = &Caller::Anonymous;
        self.context.caller.as_deref().unwrap_or(ANONYMOUS)
    }

    /// The caller, for a record that outlives the request. `None` for an anonymous one.
    pub(super) fn shared_caller(&self) -> Option<&Arc<Caller>> {
        self.context.caller.as_ref()
    }

    /// The caller's permissions in this state.
    pub(crate) fn permissions(&self, view: &View) -> Result<Permissions> {
        let permissions = view.query(|state| Permissions::cached(state, self.caller(), &self.auth.roles))?;
        let is_enabled = permissions.as_ref().map_or(true, Permissions::is_auth_enabled);
        self.set_auth_hint(is_enabled);
        if !is_enabled && self.auth.is_mandatory() && *self.caller() != Caller::Node {
            return Err(open_store_error());
        }
        permissions.map_err(|why| self.permission_error(why))
    }

    /// Credentials that this node ignored may be valid.
    fn permission_error(&self, why: PermissionError) -> Error {
        if self.context.is_unconfirmed { authenticate::unconfirmed_error() } else { why.into() }
    }

    /// Reads a state in which the caller may read `range`. It may have no history.
    pub(crate) async fn read_keys(&self, consistency: Consistency, range: &KeyRange) -> Result<View> {
        let view = self.read_timed(consistency).await?;
        self.permissions(&view)?.read(range)?;
        Ok(view)
    }

    /// Reads a state in which the caller is root.
    pub(super) async fn read_as_root(&self, consistency: Consistency) -> Result<View> {
        let view = self.node.read(consistency).await?;
        require_data(&view)?;
        self.permissions(&view)?.root()?;
        Ok(view)
    }

    /// Signs a fanout query with the caller's identity, if authentication is enabled.
    pub(super) fn signed(&self, query: Bytes) -> Bytes {
        if self.auth_enabled_hint() { self.caller().sign(query) } else { query }
    }

    /// Commits a command as the caller. It is signed only if authentication is enabled: older versions reject that.
    pub(super) async fn write(&self, command: Bytes) -> Result<Written> {
        if !self.is_cut_over() && (*self.caller() != Caller::Node || self.context.is_application) {
            self.boxed_cutover().await?;
        }
        let mut signs = self.auth_enabled_hint();
        loop {
            let proposal = if signs { self.caller().sign(command.clone()) } else { command.clone() };
            let written = self.write_timed(proposal).await?;
            let Some(error) = PermissionError::from_response(&written.response) else { return Ok(written) };
            self.set_auth_hint(true);
            if signs || *self.caller() == Caller::Anonymous {
                return Err(self.permission_error(error));
            }
            probe!("auth: an unsigned write finds authentication enabled and is proposed again");
            signs = true;
        }
    }

    /// Whether this node or its state requires authentication; `false` if that is unreadable. A stale read never waits.
    pub(crate) fn requires_authentication(&self) -> bool {
        self.auth.is_mandatory() || self.is_auth_enabled_here()
    }

    /// As [`Self::requires_authentication`], but `None` instead of `false` if this node's state may be outdated.
    pub(crate) fn is_known_to_be_protected(&self) -> Option<bool> {
        let is_required = self.requires_authentication();
        (is_required || self.node.health().ready.is_ok()).then_some(is_required)
    }

    fn is_auth_enabled_here(&self) -> bool {
        let Some(Ok(view)) = self.node.read(Consistency::Stale).now_or_never() else { return false };
        view.query(|state| AuthStatus::read(state).is_required).unwrap_or(false)
    }

    /// Whether authentication was enabled at the last check. It may be stale, so no permission may depend on it.
    pub(super) fn auth_enabled_hint(&self) -> bool {
        self.auth.is_enabled.load(Ordering::Relaxed)
    }

    pub(super) fn set_auth_hint(&self, is_enabled: bool) {
        // Avoid the write: all threads read this on every request.
        if self.auth_enabled_hint() != is_enabled {
            self.auth.is_enabled.store(is_enabled, Ordering::Relaxed);
        }
    }

    /// Allows based on a stale view, but denies only based on the newest: a permission may just have been granted.
    pub(super) async fn check_permission(
        &self,
        view: &View,
        check: impl Fn(Permissions) -> Result<(), PermissionError>,
    ) -> Result<()> {
        let check_in = |view: &View| Ok(check(self.permissions(view)?)?);
        match check_in(view) {
            Err(Error::Permission(_)) => check_in(&Box::pin(self.auth_view()).await?.view),
            result => result,
        }
    }

    /// The newest available view. An operator must be able to authenticate without a quorum.
    async fn auth_view(&self) -> Result<AuthView> {
        // A new node has no users to fall back on, and usually finds its leader within a moment.
        if self.node.has_leader() || !self.has_local_state().await {
            let read =
                Runtime::timeout(REJECTION.confirm_timeout.get(), self.read_timed(Consistency::Linearizable)).await;
            REJECTION.confirm_timeout.record(read.is_err());
            if let Ok(Ok(view)) = read {
                return Ok(AuthView { view, is_confirmed: true });
            }
        }
        Ok(AuthView { view: self.node.read(Consistency::Stale).await?, is_confirmed: false })
    }

    async fn has_local_state(&self) -> bool {
        self.node.read(Consistency::Stale).await.is_ok_and(|view| view.applied().is_some())
    }
}

fn open_store_error() -> Error {
    let why = "authentication is disabled in the cluster, and this node has --root-password-file, so it serves no \
               clients; run `quorate auth enable` at another node, or restart this one, without the flag if the \
               cluster is to stay open";
    Error::NotReady(why.to_owned())
}
