//! The observer that the store reports its work to. Only the process knows the clients and the wall-clock time.

use std::sync::Arc;
use std::time::Duration;

use quorate_kv::auth::Caller;
use serde::{Deserialize, Serialize};

use super::phase::{PhaseTime, RequestPhase};

/// Writers are remembered for this many recent revisions, and for the last change of up to this many keys.
pub(crate) const WRITERS_MAX: usize = 1 << 15;
/// The window over which client rates are measured.
pub(crate) const CLIENTS_WINDOW: Duration = Duration::from_secs(60);

/// Attributes the store's work to requests. The `record_*` methods run in the request's task, and must be cheap.
pub(crate) trait RequestObserver: Send + Sync {
    /// The request concerns this key, or a range that starts at it.
    fn record_key(&self, key: &[u8]);
    /// The request spent `time` in `phase`.
    fn record_phase(&self, phase: RequestPhase, time: Duration);
    /// The request waited for the leader to commit this entry.
    fn record_forwarded(&self, log_index: u64);
    /// A write of the request was applied. `user` is the authenticated caller, if there is one.
    fn record_write(&self, change: Option<WriteEffect<'_>>, user: Option<&Arc<Caller>>);

    /// The duration from which a request is slow; zero disables the slow log.
    fn slow_threshold(&self) -> Duration;
    fn slow_requests(&self) -> Vec<SlowRequest>;
    fn clients(&self) -> Vec<ClientRates>;
    fn writers(&self, revisions: &[u64]) -> Vec<RevisionWriter>;
}

/// A write's effect on the keys.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteEffect<'a> {
    /// The write created this revision. `key` is the first key that it changed.
    Modified { revision: u64, key: &'a [u8] },
    /// The write revoked a lease, which created this revision if the lease had keys.
    Revoked { revision: u64, lease: i64 },
}

/// An entry of the slow log.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct SlowRequest {
    /// When the request ended.
    pub time: String,
    pub node: String,
    pub request: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    pub client: String,
    pub agent: String,
    /// Whether the request ended without a response.
    pub abandoned: bool,
    pub total_ms: f64,
    /// Longest first.
    pub parts: Vec<PhaseTime>,
    pub why: String,
    /// Set for a forwarded write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_leader: Option<LeaderPhases>,
}

/// What a forwarded write waited for at the leader.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct LeaderPhases {
    pub node: String,
    pub parts: Vec<PhaseTime>,
}

/// The load that one user agent on one host puts on one node.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ClientRates {
    pub address: String,
    pub agent: String,
    pub node: String,
    pub connections: u64,
    pub requests_per_second: f64,
    pub writes_per_second: f64,
    pub bytes_per_second: f64,
}

/// The client that wrote a revision.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct RevisionWriter {
    pub revision: u64,
    pub time: String,
    pub node: String,
    pub client: String,
    pub agent: String,
    /// `None` if the client was not authenticated, or if its node runs a version that does not record users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The lease that the client revoked, if that was its request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoked: Option<String>,
}

impl ClientRates {
    /// Sorts the busiest first.
    pub(crate) fn sort(clients: &mut [Self]) {
        clients.sort_by(|a, b| {
            let by_requests = b.requests_per_second.total_cmp(&a.requests_per_second);
            by_requests.then(b.bytes_per_second.total_cmp(&a.bytes_per_second))
        });
    }
}
