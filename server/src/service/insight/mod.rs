//! What an operator asks about the use of the store: what was slow, who is loud, who wrote this, and what grows.
//!
//! Each node keeps what it has seen of its own clients, in memory. A question goes to all members, and the answers are put together.

mod growth;
mod timed;
mod witness;
mod writers;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate::inside::Platform;
use serde::de::DeserializeOwned;

pub(crate) use self::witness::{
    CLIENTS_WINDOW, Change, Client, Part, SlowRequest, Spent, WRITERS_KEPT, Witness, Writer,
};

use self::growth::Samples;
use super::Store;

const SLOW: &str = "slow";
const CLIENTS: &str = "clients";

/// What a store keeps for these questions.
pub(super) struct Insight<P: Platform> {
    witness: OnceLock<Arc<dyn Witness>>,
    samples: Samples<P>,
}

impl<P: Platform> Default for Insight<P> {
    fn default() -> Self {
        Self { witness: OnceLock::new(), samples: Samples::default() }
    }
}

/// What the members have said.
pub(crate) struct Gathered<T> {
    pub(crate) items: Vec<T>,
    /// The names of those that have not answered.
    pub(crate) missing: Vec<String>,
}

impl<P: Platform> Store<P> {
    /// From now on the store tells this witness of its work. A store without one knows of no clients.
    pub(crate) fn set_witness(&self, witness: Arc<dyn Witness>) {
        self.insight.witness.get_or_init(|| witness);
    }

    /// Lets this node answer the questions of all members.
    pub(crate) fn answer_insight(&self) {
        self.answer(SLOW, |store: Self, (): ()| async move {
            store.witness().map(Witness::slow_requests).unwrap_or_default()
        });
        self.answer(
            CLIENTS,
            |store: Self, (): ()| async move { store.witness().map(Witness::clients).unwrap_or_default() },
        );
        self.answer_writers();
    }

    /// From this time on a request to this node is slow; zero if none is.
    pub(crate) fn slow_after(&self) -> Duration {
        self.witness().map_or(Duration::ZERO, Witness::slow_after)
    }

    /// The newest first.
    pub(crate) async fn slow_requests(&self) -> Gathered<SlowRequest> {
        let mut all = self.gather::<SlowRequest>(SLOW).await;
        all.items.sort_by(|a, b| b.time.cmp(&a.time));
        all
    }

    /// The loudest first.
    pub(crate) async fn clients(&self) -> Gathered<Client> {
        let mut all = self.gather(CLIENTS).await;
        Client::sort(&mut all.items);
        all
    }

    async fn gather<T: DeserializeOwned>(&self, topic: &'static str) -> Gathered<T> {
        let mut all = Gathered { items: Vec::new(), missing: Vec::new() };
        for heard in self.ask_all::<Vec<T>>(topic, ()).await {
            match heard.answer {
                Ok(items) => all.items.extend(items),
                Err(_) => all.missing.push(heard.name),
            }
        }
        all
    }

    fn witness(&self) -> Option<&dyn Witness> {
        self.insight.witness.get().map(|witness| &**witness)
    }
}
