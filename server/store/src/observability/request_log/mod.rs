//! The request log: slow requests, the request rate of each client, and the writer of each revision.
//!
//! ```text
//! connection ─► TrackedConnection: counters ─────── once a second ─► clients
//!    request ─► RequestTrace, task-local ───────────────── if slow ─► slow: a list, and a log line
//!      store ─► RequestObserver: finds the RequestTrace ─┬─► the phases of its latency
//!                                                        └─► writers
//! ```
//!
//! A request that is not slow allocates nothing here, and takes only uncontended locks: that of its connection, and
//! those of two slots among thousands. All tables are bounded and kept only in memory.

mod clients;
mod identity;
mod slow;
mod text;
mod trace;
mod writers;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_kv::auth::Caller;

pub(crate) use self::clients::{ConnectionCounters, TrackedConnection};
pub(crate) use self::trace::{RequestTrace, body_arrived, body_awaited, memory_awaited};

use self::clients::ClientStats;
use self::slow::SlowLog;
use self::writers::WriterTable;
use crate::service::{ClientRates, RequestObserver, RequestPhase, RevisionWriter, SlowRequest, WriteEffect};

/// The [`RequestObserver`] of a real process.
pub(crate) struct RequestLog {
    /// The name of this node.
    node: String,
    slow: Arc<SlowLog>,
    stats: Arc<ClientStats>,
    writers: WriterTable,
}

impl RequestLog {
    /// A request is slow if it takes at least `slow_threshold`; zero disables the slow log.
    pub(crate) fn new(node: &str, slow_threshold: Duration) -> Arc<Self> {
        let slow = Arc::new(SlowLog::new(node, slow_threshold));
        let stats = Arc::new(ClientStats::new());
        Arc::new(Self { node: node.to_owned(), slow, stats, writers: WriterTable::default() })
    }

    /// Starts tracking a new connection.
    pub(crate) fn track_connection(&self, address: SocketAddr) -> TrackedConnection {
        TrackedConnection::new(&self.stats, address, self.slow.clone())
    }

    /// Must be called about once a second.
    pub(crate) fn collect(&self) {
        self.stats.collect();
    }
}

impl RequestObserver for RequestLog {
    fn record_key(&self, key: &[u8]) {
        RequestTrace::current(|trace| trace.record_key(key));
    }

    fn record_phase(&self, phase: RequestPhase, time: Duration) {
        RequestTrace::current(|trace| trace.times.add(phase, time));
    }

    fn record_forwarded(&self, log_index: u64) {
        RequestTrace::current(|trace| trace.times.log_index.set(Some(log_index)));
    }

    fn record_write(&self, change: Option<WriteEffect<'_>>, user: Option<&Arc<Caller>>) {
        RequestTrace::current(|trace| {
            trace.caller.writes.fetch_add(1, Relaxed);
            if let Some(change) = change {
                self.writers.record(change, &trace.caller, user);
            }
        });
    }

    fn slow_threshold(&self) -> Duration {
        self.slow.threshold
    }

    fn slow_requests(&self) -> Vec<SlowRequest> {
        self.slow.requests()
    }

    fn clients(&self) -> Vec<ClientRates> {
        self.stats.clients(&self.node)
    }

    fn writers(&self, revisions: &[u64]) -> Vec<RevisionWriter> {
        self.writers.of(revisions, &self.node)
    }
}
