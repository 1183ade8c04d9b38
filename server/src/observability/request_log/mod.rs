//! What the process sees of its clients: slow requests, how loud each client is, and who has made which revision.
//!
//! ```text
//! connection ─► TrackedConnection: counters ──────────────── once a second ─► clients
//!    request ─► RequestTrace, local to its task ─────── if it is slow ─► slow: a list, a line of the log
//!      store ─► RequestObserver: finds that RequestTrace ─┬─► the parts of its time
//!                                          └─► writers
//! ```
//!
//! A request that is not slow allocates nothing here, and takes only locks that nobody else wants: that of its connection, and those of two
//! slots among thousands. All tables are bounded, and end with the process.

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

pub(crate) use self::clients::{ConnectionCounters, TrackedConnection};
pub(crate) use self::trace::{RequestTrace, body_arrived};

use self::clients::ClientStats;
use self::slow::SlowLog;
use self::writers::WriterTable;
use crate::service::{ClientRates, RequestObserver, RequestPhase, RevisionWriter, SlowRequest, WriteEffect};

/// See the [module](self).
pub(crate) struct RequestLog {
    /// The name of this node.
    node: String,
    slow: Arc<SlowLog>,
    stats: Arc<ClientStats>,
    writers: WriterTable,
}

impl RequestLog {
    /// A request is slow from `slow_threshold` on; none if that is zero.
    pub(crate) fn new(node: &str, slow_threshold: Duration) -> Arc<Self> {
        let (slow, stats) = (Arc::new(SlowLog::new(node, slow_threshold)), Arc::new(ClientStats::new()));
        Arc::new(Self { node: node.to_owned(), slow, stats, writers: WriterTable::default() })
    }

    /// A client has connected.
    pub(crate) fn track_connection(&self, address: SocketAddr) -> TrackedConnection {
        TrackedConnection::new(&self.stats, address, self.slow.clone())
    }

    /// To be called about once a second.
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

    fn record_write(&self, change: Option<WriteEffect<'_>>) {
        RequestTrace::current(|trace| {
            trace.caller.writes.fetch_add(1, Relaxed);
            if let Some(change) = change {
                self.writers.record(change, &trace.caller);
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
