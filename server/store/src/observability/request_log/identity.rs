//! Identifies a client for the request log: one user agent on one connection. A proxy's connection has several.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::slow::SlowLog;
use super::text::printable;

/// A `User-Agent` is truncated to this length.
const AGENT_BYTES_MAX: usize = 100;

pub(super) struct ClientIdentity {
    pub(super) address: SocketAddr,
    agent: Box<[u8]>,
    /// Held here, so that a request need not touch a reference count that all connections share.
    pub(super) slow: Arc<SlowLog>,
    /// Since the last collection.
    pub(super) requests: AtomicU64,
    pub(super) writes: AtomicU64,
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
}

fn truncated(agent: &[u8]) -> &[u8] {
    &agent[..agent.len().min(AGENT_BYTES_MAX)]
}
