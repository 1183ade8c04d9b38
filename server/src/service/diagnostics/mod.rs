//! What an operator asks about the use of the store: what was slow, who is loud, who wrote this, and what grows.
//!
//! Each node keeps what it has seen of its own clients, in memory. A question goes to all members, and the answers are put together.

mod growth;
mod observer;
mod phase;
mod slow;
mod timed;
mod writers;

use std::sync::{Arc, OnceLock};

use quorate::inside::Platform;

pub(crate) use self::observer::{
    CLIENTS_WINDOW, ClientRates, RequestObserver, RevisionWriter, SlowRequest, WRITERS_MAX, WriteEffect,
};
pub(crate) use self::phase::{PhaseTime, RequestPhase};
pub(crate) use self::writers::UnknownWriter;

use self::growth::RevisionSamples;
use self::observer::FanoutResult;
use super::Store;

const CLIENTS_TOPIC: &str = "clients";

/// What a store keeps for these questions.
pub(super) struct Diagnostics<P: Platform> {
    observer: OnceLock<Arc<dyn RequestObserver>>,
    samples: RevisionSamples<P>,
}

impl<P: Platform> Default for Diagnostics<P> {
    fn default() -> Self {
        Self { observer: OnceLock::new(), samples: RevisionSamples::default() }
    }
}

impl<P: Platform> Store<P> {
    /// From now on the store tells this witness of its work. A store without one knows of no clients.
    pub(crate) fn set_observer(&self, observer: Arc<dyn RequestObserver>) {
        self.diagnostics.observer.get_or_init(|| observer);
        if let Some(from) = self.breakdown_threshold() {
            self.node.slow_forwarded().set_threshold(from);
        }
    }

    /// Lets this node answer the questions of all members.
    pub(crate) fn register_diagnostics(&self) {
        let clients =
            |store: Self, (): ()| async move { store.observer().map(RequestObserver::clients).unwrap_or_default() };
        self.register_root_query(CLIENTS_TOPIC, clients);
        self.register_slow_log();
        self.register_writers();
    }

    /// The loudest first.
    pub(crate) async fn clients(&self) -> FanoutResult<ClientRates> {
        let mut all = FanoutResult { items: Vec::new(), missing: Vec::new() };
        for member in self.fan_out::<Vec<ClientRates>>(CLIENTS_TOPIC, ()).await {
            match member.result {
                Ok(clients) => all.items.extend(clients),
                Err(_) => all.missing.push(member.name),
            }
        }
        ClientRates::sort(&mut all.items);
        all
    }

    fn observer(&self) -> Option<&dyn RequestObserver> {
        self.diagnostics.observer.get().map(|observer| &**observer)
    }
}
