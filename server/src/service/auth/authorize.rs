//! What a route needs, and the check of that before the body of a request is read.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Consistency, View};
use quorate_kv::auth::PermissionError;

use super::CallerContext;
use super::authenticate::Credentials;
use super::token::AuthToken;
use crate::service::origin::ClientOrigin;
use crate::service::{Error, Result, Store};

/// So long a request waits for the first user.
const ROOT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Who may use a route, if the store requires a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Authz {
    /// Everybody. Credentials are ignored.
    Public,
    /// Every user.
    User,
    /// It depends on the request, so the service decides.
    Permission,
    /// Users with the role root.
    Root(RootCheck),
}

/// Who has the last word on whether a caller is root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RootCheck {
    /// The service, in the state that it reads or changes.
    Service,
    /// The gate, by the newest state that this node can get soon: the route also works without a quorum.
    Node,
    /// The gate, by a state that a quorum confirms.
    Quorum,
}

impl<P: Platform> Store<P> {
    /// The store for a request, unless its caller may not use a route that needs this right. The audit log calls the route `name`.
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
        if self.check_has_root().is_err() {
            Box::pin(self.wait_for_root()).await?;
        }
        // A proxy may pass on a token of its own. That needs no look at the state.
        let is_foreign = |it: &Credentials| matches!(it, Credentials::Token(text) if AuthToken::parse(text).is_none());
        store.context.caller = match credentials.filter(|it| self.auth_enabled_hint() || !is_foreign(it)) {
            Some(credentials) => Box::pin(store.authenticate(credentials)).await?,
            None => store.by_certificate(),
        };
        let auth_enabled = self.auth_enabled_hint();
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
            // A node that stops, or was removed, shows no state any more, but still says what it knows of its cluster.
            Err(error) => return if auth_enabled { Err(error.into()) } else { Ok(()) },
        };
        if local.is_ok() && authz != Authz::Root(RootCheck::Node) {
            return Ok(());
        }
        let newest = self.auth_view().await?;
        let is_left_to_service =
            !newest.is_confirmed && matches!(authz, Authz::Permission | Authz::Root(RootCheck::Service));
        if is_left_to_service { Ok(()) } else { check(&newest.view) }
    }

    /// Fails while this node is still to give root a password.
    pub(crate) fn check_has_root(&self) -> Result<()> {
        let why = "this node has --root-password-file, and serves nobody until a quorum has given root that password; its log says more";
        if self.auth.awaits_root.load(Ordering::Acquire) { Err(Error::NotReady(why.to_owned())) } else { Ok(()) }
    }

    async fn wait_for_root(&self) -> Result<()> {
        let made = async {
            while self.check_has_root().is_err() {
                P::Runtime::sleep(POLL_INTERVAL).await;
            }
        };
        drop(P::Runtime::timeout(ROOT_TIMEOUT, made).await);
        self.check_has_root()
    }
}
