//! `/metrics` in Prometheus's text format, with our own names and those that etcd's dashboards and alerts use.
//!
//! ```text
//! requests ─► layer ─► atomics ──┐
//! entries ─► machine ─► atomics ─┼─► on scrape: one collector ─► prometheus-client ─► text
//! node, store, key_count, /proc ─┘
//! ```
//!
//! Hot counters are plain atomics, because prometheus-client's families and histograms lock on every update. The rest
//! is read on scrape, which needs no leader and writes nothing. `docs/src/how-to/monitoring.md` lists the names.

mod archive;
#[cfg(feature = "api")]
mod durations;
mod health;
mod key_count;
mod machine;
mod memory;
mod node;
mod page;
mod process;
mod requests;
mod sampler;
mod store;
#[cfg(feature = "api")]
#[cfg(test)]
mod tests;

use std::fmt;
use std::io;
use std::sync::{Arc, Mutex};

use openraft_rt::AsyncRuntime;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, prometheus_text};
use prometheus_client::registry::Registry;
use quorate::inside::Runtime;

pub(crate) use self::machine::CountingKv;
#[cfg(feature = "api")]
pub(crate) use self::requests::{CountLayer, RouteSet};

use self::key_count::KeyCounter;
use self::page::MetricsPage;
use self::requests::RequestMetrics;
use self::sampler::MetricReading;
use crate::service::Service;

/// A node's metrics, for all its listeners. Clones share them.
#[derive(Clone)]
pub(crate) struct MetricsExporter {
    sources: Arc<MetricSources>,
    registry: Arc<Registry>,
}

struct MetricSources {
    store: Service,
    machine: Option<Arc<CountingKv>>,
    requests: Arc<RequestMetrics>,
    key_counter: KeyCounter,
    last_reading: Mutex<Option<MetricReading>>,
}

impl MetricsExporter {
    /// `machine` is the state machine of the store's node. Without it, the counts of applied operations are omitted.
    pub(crate) fn new(store: Service, machine: Option<Arc<CountingKv>>) -> Self {
        let key_counter = KeyCounter::new(store.node().clone());
        let requests = Arc::new(RequestMetrics::new());
        let sources = Arc::new(MetricSources { store, machine, requests, key_counter, last_reading: Mutex::default() });
        let mut registry = Registry::default();
        registry.register_collector(Box::new(sources.clone()));
        Self { sources, registry: Arc::new(registry) }
    }

    pub(crate) fn store(&self) -> &Service {
        &self.sources.store
    }

    /// Counts the requests of a router.
    #[cfg(feature = "api")]
    pub(crate) fn layer(&self, paths: RouteSet) -> CountLayer {
        CountLayer::new(self.sources.requests.clone(), paths)
    }

    /// Renders the current metrics.
    pub(crate) async fn scrape(&self) -> io::Result<String> {
        self.sources.key_counter.refresh().await;
        let registry = self.registry.clone();
        // Encoding reads files: the state, and a directory with an entry for each connection.
        Runtime::spawn_blocking(move || {
            let mut text = String::new();
            prometheus_text::encode(&mut text, &registry).map_err(io::Error::other)?;
            Ok(text)
        })
        .await?
    }
}

impl Collector for MetricSources {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let page = &mut MetricsPage::new(encoder);
        node::write(page, self.store.node())?;
        store::write(page, &self.store)?;
        memory::write(page, self.store.memory().pool())?;
        health::write(page, &self.store)?;
        archive::write(page, self.store.node())?;
        self.key_counter.write(page)?;
        if let Some(machine) = &self.machine {
            machine.write(page, self.requests.reads())?;
        }
        self.requests.write(page)?;
        #[cfg(feature = "api")]
        durations::write(page, self.store.request_durations())?;
        process::write(page)
    }
}

impl fmt::Debug for MetricSources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MetricSources({:?})", self.store.node())
    }
}
