//! What a route needs, and the check of that before the body of a request is read.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Consistency, View};
use quorate_kv::access::Barred;

use super::Visitor;
use super::identify::Credentials;
use super::token::Token;
use crate::origin::Origin;
use crate::service::{Error, Store};

/// So long a request waits for the first user.
const ROOT_WITHIN: Duration = Duration::from_secs(5);
const LOOKS_EVERY: Duration = Duration::from_millis(20);

/// Who may use a route, if the store requires a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    /// Everybody. Credentials are ignored.
    Open,
    /// Every user.
    Login,
    /// It depends on the request, so the service decides.
    Permission,
    /// Users with the role root.
    Root(Check),
}

/// Who has the last word on whether a caller is root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    /// The service, in the state that it reads or changes.
    Service,
    /// The gate, by the newest state that this node can get soon: the route also works without a quorum.
    Node,
    /// The gate, by a state that a quorum confirms.
    Quorum,
}

impl<P: Platform> Store<P> {
    /// The store for a request, unless its caller may not use a route that needs this right. The audit log calls the route `name`.
    pub(crate) async fn admit(
        &self,
        right: Right,
        name: &str,
        credentials: Option<Credentials>,
        origin: Origin,
    ) -> Result<Self, Error> {
        let mut store = self.serving(Visitor { origin, ..Visitor::default() });
        if right == Right::Open {
            return Ok(store);
        }
        if self.check_has_root().is_err() {
            Box::pin(self.wait_for_root()).await?;
        }
        // A proxy may pass on a token of its own. That needs no look at the state.
        let is_foreign = |it: &Credentials| matches!(it, Credentials::Token(text) if Token::parse(text).is_none());
        store.visitor.caller = match credentials.filter(|it| self.may_ask() || !is_foreign(it)) {
            Some(credentials) => Box::pin(store.identify(credentials)).await?,
            None => store.by_certificate(),
        };
        let may_be_asked = self.may_ask();
        if may_be_asked || !matches!(right, Right::Permission | Right::Root(Check::Service)) {
            let checked = Box::pin(store.check(right, may_be_asked)).await;
            if let (Right::Root(_), Err(refusal @ Error::Barred(Barred::NotPermitted))) = (right, &checked) {
                store.audit(store.caller().name(), name, "", Some(&refusal.to_string()));
            }
            checked?;
        }
        Ok(store)
    }

    async fn check(&self, right: Right, may_be_asked: bool) -> Result<(), Error> {
        let judge = |view: &View| match self.rights(view)? {
            rights if matches!(right, Right::Root(_)) => Ok(rights.root()?),
            _ => Ok(()),
        };
        if right == Right::Root(Check::Quorum) {
            return judge(&self.read_timed(Consistency::Linearizable).await?);
        }
        let own = match self.node.read(Consistency::Stale).await {
            Ok(view) => judge(&view),
            // A node that stops, or was removed, shows no state any more, but still says what it knows of its cluster.
            Err(error) => return if may_be_asked { Err(error.into()) } else { Ok(()) },
        };
        if own.is_ok() && right != Right::Root(Check::Node) {
            return Ok(());
        }
        let newest = self.newest().await?;
        let is_left_to_service =
            !newest.is_confirmed && matches!(right, Right::Permission | Right::Root(Check::Service));
        if is_left_to_service { Ok(()) } else { judge(&newest.view) }
    }

    /// Fails while this node is still to give root a password.
    pub(crate) fn check_has_root(&self) -> Result<(), Error> {
        let why = "this node has --root-password-file, and serves nobody until a quorum has given root that password; its log says more";
        if self.guard.awaits_root.load(Ordering::Acquire) { Err(Error::NotReady(why.to_owned())) } else { Ok(()) }
    }

    async fn wait_for_root(&self) -> Result<(), Error> {
        let made = async {
            while self.check_has_root().is_err() {
                P::Runtime::sleep(LOOKS_EVERY).await;
            }
        };
        drop(P::Runtime::timeout(ROOT_WITHIN, made).await);
        self.check_has_root()
    }
}
