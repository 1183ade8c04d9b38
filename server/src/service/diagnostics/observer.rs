//! What the store tells of its work, and to whom. The store knows neither clients nor the time of day: the process that serves it does.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::phase::{PhaseTime, RequestPhase};

/// So many of the latest revisions have their writer remembered, and up to so many keys the writer of their last change.
pub(crate) const WRITERS_MAX: usize = 1 << 15;
/// Clients are compared by what they did in this time.
pub(crate) const CLIENTS_WINDOW: Duration = Duration::from_secs(60);

/// Knows for which request the store is working. The first four methods are called in the task of that request, and must be cheap.
pub(crate) trait RequestObserver: Send + Sync {
    /// The request is about this key, or the keys from it on.
    fn record_key(&self, key: &[u8]);
    /// It has waited for something.
    fn record_phase(&self, phase: RequestPhase, time: Duration);
    /// It has waited for the leader to commit this entry.
    fn record_forwarded(&self, log_index: u64);
    /// A write of it was applied.
    fn record_write(&self, change: Option<WriteEffect<'_>>);

    /// From this time on a request is slow; zero if none is.
    fn slow_threshold(&self) -> Duration;
    fn slow_requests(&self) -> Vec<SlowRequest>;
    fn clients(&self) -> Vec<ClientRates>;
    fn writers(&self, revisions: &[u64]) -> Vec<RevisionWriter>;
}

/// What a write has done to the keys.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteEffect<'a> {
    /// It has made this revision. Of several keys, this is the first.
    Modified { revision: u64, key: &'a [u8] },
    /// It has revoked a lease, and so made this revision if the lease had keys.
    Revoked { revision: u64, lease: i64 },
}

/// A request that took long.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct SlowRequest {
    /// When it ended.
    pub(crate) time: String,
    pub(crate) node: String,
    pub(crate) request: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    pub(crate) client: String,
    pub(crate) agent: String,
    /// Whether it ended without an answer.
    pub(crate) abandoned: bool,
    pub(crate) total_ms: f64,
    /// The longest first.
    pub(crate) parts: Vec<PhaseTime>,
    pub(crate) why: String,
    /// Of a write that was forwarded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) at_leader: Option<LeaderPhases>,
}

/// What a forwarded write waited for at the leader.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct LeaderPhases {
    pub(crate) node: String,
    pub(crate) parts: Vec<PhaseTime>,
}

/// What one program on one host asks of one node.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct ClientRates {
    pub(crate) address: String,
    pub(crate) agent: String,
    pub(crate) node: String,
    pub(crate) connections: u64,
    pub(crate) requests_per_second: f64,
    pub(crate) writes_per_second: f64,
    pub(crate) bytes_per_second: f64,
}

/// Who has made a revision.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct RevisionWriter {
    pub(crate) revision: u64,
    pub(crate) time: String,
    pub(crate) node: String,
    pub(crate) client: String,
    pub(crate) agent: String,
    /// The lease that the client revoked, if that was its request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) revoked: Option<String>,
}

impl ClientRates {
    /// Puts the loudest first.
    pub(crate) fn sort(clients: &mut [Self]) {
        clients.sort_by(|a, b| {
            let by_requests = b.requests_per_second.total_cmp(&a.requests_per_second);
            by_requests.then(b.bytes_per_second.total_cmp(&a.bytes_per_second))
        });
    }
}
