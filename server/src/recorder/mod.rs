//! What the process sees of its clients: slow requests, how loud each client is, and who has made which revision.
//!
//! ```text
//! connection ─► Visit: counters ──────────────── once a second ─► clients
//!    request ─► Trace, local to its task ─────── if it is slow ─► slow: a list, a line of the log
//!      store ─► Witness: finds that Trace ─┬─► the parts of its time
//!                                          └─► writers
//! ```
//!
//! A request that is not slow allocates nothing here, and takes only locks that nobody else wants: that of its connection, and those of two
//! slots among thousands. All tables are bounded, and end with the process.

mod caller;
mod clients;
mod slow;
mod text;
mod trace;
mod writers;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::clients::{Visit, Visitor};
pub(crate) use self::trace::{Trace, body_arrived};

use self::clients::Loudness;
use self::slow::SlowLog;
use self::writers::Writers;
use crate::service::{Change, Client, Part, SlowRequest, Witness, Writer};

/// See the [module](self).
pub(crate) struct Recorder {
    /// The name of this node.
    node: String,
    slow: Arc<SlowLog>,
    loudness: Arc<Loudness>,
    writers: Writers,
}

impl Recorder {
    /// A request is slow from `slow_after` on; none if that is zero.
    pub(crate) fn new(node: &str, slow_after: Duration) -> Arc<Self> {
        let (slow, loudness) = (Arc::new(SlowLog::new(node, slow_after)), Arc::new(Loudness::new()));
        Arc::new(Self { node: node.to_owned(), slow, loudness, writers: Writers::default() })
    }

    /// A client has connected.
    pub(crate) fn visit(&self, address: SocketAddr) -> Visit {
        Visit::new(&self.loudness, address, self.slow.clone())
    }

    /// To be called about once a second.
    pub(crate) fn look(&self) {
        self.loudness.collect();
    }
}

impl Witness for Recorder {
    fn about(&self, key: &[u8]) {
        Trace::current(|trace| trace.about(key));
    }

    fn spent(&self, part: Part, time: Duration) {
        Trace::current(|trace| trace.spent(part, time));
    }

    fn forwarded(&self, log_index: u64) {
        Trace::current(|trace| trace.forwarded(log_index));
    }

    fn wrote(&self, change: Option<Change<'_>>) {
        Trace::current(|trace| {
            trace.caller().count_write();
            if let Some(change) = change {
                self.writers.note(change, trace.caller());
            }
        });
    }

    fn slow_after(&self) -> Duration {
        self.slow.after()
    }

    fn slow_requests(&self) -> Vec<SlowRequest> {
        self.slow.requests()
    }

    fn clients(&self) -> Vec<Client> {
        self.loudness.clients(&self.node)
    }

    fn writers(&self, revisions: &[u64]) -> Vec<Writer> {
        self.writers.of(revisions, &self.node)
    }
}

impl std::fmt::Debug for Recorder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Recorder({})", self.node)
    }
}
