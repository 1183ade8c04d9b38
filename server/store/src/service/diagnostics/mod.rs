//! Diagnostics for operators: slow requests, the busiest clients, the writer of a revision, growth by prefix, and
//! recent metrics.
//!
//! Each node keeps data about its own clients in memory. A fanout query collects and merges it.

mod growth;
mod observer;
mod phase;
mod samples;
mod slow;
mod timed;
mod writers;

use std::sync::Arc;

pub(super) use self::growth::RevisionSamples;
pub(crate) use self::observer::{CLIENTS_WINDOW, RequestObserver, WRITERS_MAX, WriteEffect};
pub use self::observer::{ClientRates, RevisionWriter, SlowRequest};
pub use self::phase::PhaseTime;
pub(crate) use self::phase::RequestPhase;
pub(super) use self::samples::SampleRing;
pub(crate) use self::samples::{METRIC_SAMPLE_INTERVAL, MetricSample, SampleColumns};
pub use self::writers::UnknownWriter;
use super::Service;
use super::cluster::{FanoutResult, FanoutTopic};

const CLIENTS_TOPIC: FanoutTopic = FanoutTopic { name: "clients", needs_root: true };

impl Service {
    /// Sets the observer that the store reports its work to. Without one, the store knows nothing about clients.
    pub(crate) fn set_observer(&self, observer: Arc<dyn RequestObserver>) {
        self.observer.get_or_init(|| observer);
        if let Some(from) = self.breakdown_threshold() {
            self.node.slow_forwarded().set_threshold(from);
        }
    }

    /// Registers this node's handlers for the diagnostic fanout queries.
    pub(crate) fn register_diagnostics(&self) {
        let clients =
            |store: Self, (): ()| async move { store.observer().map(RequestObserver::clients).unwrap_or_default() };
        self.register_query(CLIENTS_TOPIC, clients);
        self.register_metric_samples();
        self.register_slow_log();
        self.register_writers();
    }

    /// The clients of all members, busiest first.
    pub(crate) async fn clients(&self) -> FanoutResult<ClientRates> {
        let all = FanoutResult::of(self.fan_out::<Vec<ClientRates>>(CLIENTS_TOPIC, ()).await);
        let mut items = Vec::from_iter(all.items.into_iter().flat_map(|(_, clients)| clients));
        ClientRates::sort(&mut items);
        FanoutResult { items, missing: all.missing }
    }

    fn observer(&self) -> Option<&dyn RequestObserver> {
        self.observer.get().map(|observer| &**observer)
    }
}
