//! One program on one connection. A connection from a proxy has one after the other.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::slow::SlowLog;
use super::text::printable;

/// So much of a `User-Agent` is kept.
const AGENT_BYTES_MAX: usize = 100;

/// See the [module](self).
pub(super) struct ClientIdentity {
    pub(super) address: SocketAddr,
    agent: Box<[u8]>,
    /// Here, so that a request need not touch a counter of references that all connections share.
    pub(super) slow: Arc<SlowLog>,
    /// Since they were taken.
    requests: AtomicU64,
    writes: AtomicU64,
}

impl ClientIdentity {
    pub(super) fn new(address: SocketAddr, agent: &[u8], slow: Arc<SlowLog>) -> Arc<Self> {
        Arc::new(Self { address, agent: truncated(agent).into(), slow, requests: 0.into(), writes: 0.into() })
    }

    pub(super) fn has_agent(&self, agent: &[u8]) -> bool {
        *self.agent == *truncated(agent)
    }

    pub(super) fn agent(&self) -> String {
        printable(&self.agent)
    }

    pub(super) fn count_request(&self) {
        self.requests.fetch_add(1, Relaxed);
    }

    pub(super) fn count_write(&self) {
        self.writes.fetch_add(1, Relaxed);
    }

    pub(super) fn take_requests(&self) -> u64 {
        self.requests.swap(0, Relaxed)
    }

    pub(super) fn take_writes(&self) -> u64 {
        self.writes.swap(0, Relaxed)
    }
}

fn truncated(agent: &[u8]) -> &[u8] {
    &agent[..agent.len().min(AGENT_BYTES_MAX)]
}
