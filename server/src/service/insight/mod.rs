//! What an operator asks about the use of the store: what was slow, who is loud, who wrote this, and what grows.
//!
//! Each node keeps what it has seen of its own clients, in memory. A question goes to all members, and the answers are put together.

mod growth;
mod part;
mod slow;
mod timed;
mod witness;
mod writers;

use std::sync::{Arc, OnceLock};

use quorate::inside::Platform;

pub(crate) use self::part::{Part, Spent};
pub(crate) use self::witness::{CLIENTS_WINDOW, Change, Client, SlowRequest, WRITERS_KEPT, Witness, Writer};
pub(crate) use self::writers::Unknown;

use self::growth::Samples;
use self::witness::Gathered;
use super::Store;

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

impl<P: Platform> Store<P> {
    /// From now on the store tells this witness of its work. A store without one knows of no clients.
    pub(crate) fn set_witness(&self, witness: Arc<dyn Witness>) {
        self.insight.witness.get_or_init(|| witness);
        if let Some(from) = self.taken_apart_from() {
            self.node.slow_forwarded().keep_from(from);
        }
    }

    /// Lets this node answer the questions of all members.
    pub(crate) fn answer_insight(&self) {
        let clients = |store: Self, (): ()| async move { store.witness().map(Witness::clients).unwrap_or_default() };
        self.answer_root(CLIENTS, clients);
        self.answer_slow();
        self.answer_writers();
    }

    /// The loudest first.
    pub(crate) async fn clients(&self) -> Gathered<Client> {
        let mut all = Gathered { items: Vec::new(), missing: Vec::new() };
        for heard in self.ask_all::<Vec<Client>>(CLIENTS, ()).await {
            match heard.answer {
                Ok(clients) => all.items.extend(clients),
                Err(_) => all.missing.push(heard.name),
            }
        }
        Client::sort(&mut all.items);
        all
    }

    fn witness(&self) -> Option<&dyn Witness> {
        self.insight.witness.get().map(|witness| &**witness)
    }
}
