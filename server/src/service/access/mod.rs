//! Who calls, and whether he may. The rules are in [`quorate_kv::access`].
//!
//! ```text
//! face ─► Store::admit(right, credentials) ─► a Store for this caller ─► writes: signed, judged in apply
//!           sessions ◄─ tokens, passwords ◄─ brakes                      reads: judged by their own view
//! ```
//!
//! Every route names the [`Right`] that it needs, and its handler gets no store but the one that `admit` returns. A store that has admitted
//! nobody is anonymous.

mod audit;
mod brakes;
mod gate;
mod identify;
mod password;
mod sessions;
mod token;
mod users;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Bytes, Consistency, View, Written};
use quorate_kv::Span;
use quorate_kv::access::{Barred, Caller, Login, Rights};

pub(crate) use self::audit::{Auditor, Event};
pub(crate) use self::gate::{Check, Right};
pub(crate) use self::identify::Credentials;
pub(crate) use self::password::NewPassword;
pub(crate) use self::users::RootPassword;

use self::brakes::Brakes;
use self::password::Hasher;
use self::sessions::Sessions;
use super::{Error, Store};
use crate::origin::Origin;

/// So long a node waits for the leader's word on the rights, before it goes by its own.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(1);

/// What a store keeps about logins.
pub(super) struct Guard<P: Platform> {
    /// Whether a login was required at the last look. It only saves work: no refusal depends on it.
    is_asked: AtomicBool,
    /// Whether this node is still to give root a password. Until then the store may be open to all.
    awaits_root: AtomicBool,
    sessions: Sessions<P>,
    brakes: Brakes<P>,
    hasher: Hasher,
    auditor: OnceLock<Box<dyn Auditor>>,
}

impl<P: Platform> Guard<P> {
    pub(super) fn new(token_idle: Duration) -> Self {
        let (is_asked, awaits_root, brakes, hasher, auditor) = Default::default();
        Self { is_asked, awaits_root, sessions: Sessions::new(token_idle), brakes, hasher, auditor }
    }
}

/// For whom a store works.
#[derive(Clone, Default)]
pub(super) struct Visitor {
    caller: Option<Arc<Caller>>,
    origin: Origin,
    /// Whether credentials were ignored for a state that no leader had confirmed.
    is_unsure: bool,
}

/// A view to judge by.
struct Newest {
    view: View,
    /// Whether the leader has said that there is no newer one.
    is_confirmed: bool,
}

impl<P: Platform> Store<P> {
    /// The same store, for what this node does by itself.
    pub(crate) fn as_node(&self) -> Self {
        self.serving(Visitor { caller: Some(Arc::new(Caller::Node)), ..Visitor::default() })
    }

    fn serving(&self, visitor: Visitor) -> Self {
        Self { shared: self.shared.clone(), visitor }
    }

    pub(crate) fn caller(&self) -> &Caller {
        const ANONYMOUS: &Caller = &Caller::Anonymous;
        self.visitor.caller.as_deref().unwrap_or(ANONYMOUS)
    }

    /// What the caller may do in this state.
    pub(crate) fn rights(&self, view: &View) -> Result<Rights, Error> {
        let rights = view.query(|state| Rights::of(state, self.caller()))?;
        self.note_login(rights.as_ref().map_or(true, Rights::is_asked));
        rights.map_err(|why| self.refusal(why))
    }

    /// Credentials that this node has not looked at may well be right.
    fn refusal(&self, why: Barred) -> Error {
        if self.visitor.is_unsure { identify::unconfirmed() } else { why.into() }
    }

    /// A state in which the caller may read these keys. It may have no history.
    pub(crate) async fn read_keys(&self, consistency: Consistency, span: &Span) -> Result<View, Error> {
        let view = self.read_timed(consistency).await?;
        self.rights(&view)?.read(span)?;
        Ok(view)
    }

    /// A state in which the caller is root.
    pub(super) async fn read_as_root(&self, consistency: Consistency) -> Result<View, Error> {
        let view = self.node.read(consistency).await?;
        self.rights(&view)?.root()?;
        Ok(view)
    }

    /// A question to other members in the name of the caller, if the store asks for that.
    pub(super) fn signed(&self, question: Bytes) -> Bytes {
        if self.may_ask() { self.caller().sign(question) } else { question }
    }

    /// Has a command committed in the name of the caller. It is signed only if the store asks: older programs know no signature.
    pub(super) async fn write(&self, command: Bytes) -> Result<Written, Error> {
        let mut signs = self.may_ask();
        loop {
            let written =
                self.write_timed(if signs { self.caller().sign(command.clone()) } else { command.clone() }).await?;
            let Some(barred) = Barred::from_response(&written.response) else { return Ok(written) };
            self.note_login(true);
            if signs || *self.caller() == Caller::Anonymous {
                return Err(self.refusal(barred));
            }
            signs = true;
        }
    }

    /// Whether this node's current state requires authentication; `false` if it cannot be read. A stale read never waits.
    pub(crate) fn requires_authentication(&self) -> bool {
        let Some(Ok(view)) = self.node.read(Consistency::Stale).now_or_never() else { return false };
        view.query(|state| Login::read(state).is_required).unwrap_or(false)
    }

    /// Whether a login was required at the last look.
    pub(super) fn may_ask(&self) -> bool {
        self.guard.is_asked.load(Ordering::Relaxed)
    }

    pub(super) fn note_login(&self, is_asked: bool) {
        // All threads read this at each request.
        if self.may_ask() != is_asked {
            self.guard.is_asked.store(is_asked, Ordering::Relaxed);
        }
    }

    /// Judges by a state that may be old, but refuses only by the newest one: a right may have been given at another node a moment ago.
    pub(super) async fn judge(&self, view: &View, check: impl Fn(Rights) -> Result<(), Barred>) -> Result<(), Error> {
        let judge = |view: &View| Ok(check(self.rights(view)?)?);
        match judge(view) {
            Err(Error::Barred(_)) => judge(&Box::pin(self.newest()).await?.view),
            judged => judged,
        }
    }

    /// An operator must get in when there is no quorum.
    async fn newest(&self) -> Result<Newest, Error> {
        if self.node.is_led()
            && let Ok(Ok(view)) =
                P::Runtime::timeout(CONFIRMED_WITHIN, self.read_timed(Consistency::Linearizable)).await
        {
            return Ok(Newest { view, is_confirmed: true });
        }
        Ok(Newest { view: self.node.read(Consistency::Stale).await?, is_confirmed: false })
    }
}
