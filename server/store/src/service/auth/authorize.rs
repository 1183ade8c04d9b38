//! Authorization of routes, which runs before the request body is read.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, View};
use quorate_kv::auth::{AuthStatus, PermissionError};

use super::authenticate::Credentials;
use super::token::AuthToken;
use super::{CallerContext, open_store_error};
use crate::service::origin::ClientOrigin;
use crate::service::{Error, Result, Service};

/// How long a request waits for the root user to be created.
const ROOT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Who may use a route when authentication is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Authz {
    /// Anyone. Credentials are ignored.
    Public,
    /// Any authenticated user.
    User,
    /// Depends on the request, so the operation checks it.
    Permission,
    /// Users with the role root.
    Root(RootCheck),
}

/// Where the final check for the root role happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RootCheck {
    /// In the operation, against the state that it reads or changes.
    Service,
    /// In [`Service::authorize`], against the newest state quickly available: the route works without a quorum.
    Node,
    /// In [`Service::authorize`], against a state that a quorum confirms.
    Quorum,
}

impl Service {
    /// Returns the store for a request whose caller satisfies `authz`. The audit log calls the route `name`.
    pub(crate) async fn authorize(
        &self,
        authz: Authz,
        name: &str,
        credentials: Option<Credentials>,
        origin: ClientOrigin,
    ) -> Result<Self> {
        let mut store = self.with_context(CallerContext { origin, ..CallerContext::default() });
        if authz == Authz::Public {
            return Ok(store);
        }
        let is_mandatory = self.auth.is_mandatory();
        if is_mandatory && self.check_has_root().is_err() {
            Box::pin(self.wait_for_root()).await?;
        }
        // A proxy may forward its own token. Ignoring that needs no read.
        let is_foreign = |it: &Credentials| matches!(it, Credentials::Token(text) if AuthToken::parse(text).is_none());
        store.context.caller =
            match credentials.filter(|it| is_mandatory || self.auth_enabled_hint() || !is_foreign(it)) {
                Some(credentials) => Box::pin(store.authenticate(credentials)).await?,
                None => store.by_certificate(),
            };
        // This node may not know yet that authentication was disabled, and the leader would then apply any write.
        if is_mandatory && store.context.caller.is_none() {
            return Err(store.permission_error(PermissionError::Anonymous));
        }
        let auth_enabled = is_mandatory || self.auth_enabled_hint();
        if auth_enabled || !matches!(authz, Authz::Permission | Authz::Root(RootCheck::Service)) {
            let checked = Box::pin(store.check_authz(authz, auth_enabled)).await;
            if let (Authz::Root(_), Err(error @ Error::Permission(PermissionError::NotPermitted))) = (authz, &checked) {
                store.audit(store.caller().name(), name, "", Some(&error.to_string()));
            }
            checked?;
        }
        Ok(store)
    }

    async fn check_authz(&self, authz: Authz, auth_enabled: bool) -> Result<()> {
        let check = |view: &View| match self.permissions(view)? {
            permissions if matches!(authz, Authz::Root(_)) => Ok(permissions.root()?),
            _ => Ok(()),
        };
        if authz == Authz::Root(RootCheck::Quorum) {
            return check(&self.read_timed(Consistency::Linearizable).await?);
        }
        let local = match self.node.read(Consistency::Stale).await {
            Ok(view) => check(&view),
            // A stopping or removed node has no readable state, but still reports on its cluster.
            Err(error) => return if auth_enabled || self.was_protected(authz) { Err(error.into()) } else { Ok(()) },
        };
        if local.is_ok() && authz != Authz::Root(RootCheck::Node) {
            return Ok(());
        }
        let newest = self.auth_view().await?;
        let is_left_to_service =
            !newest.is_confirmed && matches!(authz, Authz::Permission | Authz::Root(RootCheck::Service));
        if is_left_to_service { Ok(()) } else { check(&newest.view) }
    }

    /// Whether the last state of a node that serves no reads required authentication. If even that is unknown, only
    /// the routes of root count as protected.
    fn was_protected(&self, authz: Authz) -> bool {
        let is_required = self.node.store().view().query(|state| AuthStatus::read(state).is_required);
        is_required.unwrap_or(matches!(authz, Authz::Root(_)))
    }

    /// On a node with a root password, fails until that is set, and whenever authentication is disabled.
    pub(crate) fn check_has_root(&self) -> Result<()> {
        if self.awaits_root() {
            let why = "this node has --root-password-file, and serves no clients until a quorum has set root's \
                       password; see its log";
            return Err(Error::NotReady(why.to_owned()));
        }
        let is_open = self.auth.is_mandatory() && !self.auth_enabled_hint() && !self.was_protected(Authz::User);
        if is_open { Err(open_store_error()) } else { Ok(()) }
    }

    fn awaits_root(&self) -> bool {
        self.auth.awaits_root.load(Ordering::Acquire)
    }

    async fn wait_for_root(&self) -> Result<()> {
        let made = async {
            while self.awaits_root() {
                Runtime::sleep(POLL_INTERVAL).await;
            }
        };
        let _ = Runtime::timeout(ROOT_TIMEOUT, made).await;
        self.check_has_root()
    }
}
