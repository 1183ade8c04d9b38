//! The state that all connections from one IP address share, for fairness in handshakes and evictions.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use quorate::inside::lock;
use tokio::sync::Semaphore;

use crate::service::origin::network_of;

/// The concurrent handshakes guaranteed to each address.
const HANDSHAKES_PER_IP: usize = 8;
/// How many of an address's handshakes may be in the shared queue for the CPU.
const CPU_PERMITS_PER_IP: usize = 2;

#[derive(Debug)]
pub(super) struct IpState {
    connections: AtomicUsize,
    pub(super) handshakes: Semaphore,
    pub(super) cpu_permits: Semaphore,
}

impl Default for IpState {
    fn default() -> Self {
        let handshakes = Semaphore::new(HANDSHAKES_PER_IP);
        let cpu_permits = Semaphore::new(CPU_PERMITS_PER_IP);
        Self { connections: AtomicUsize::default(), handshakes, cpu_permits }
    }
}

impl IpState {
    pub(super) fn connections(&self) -> usize {
        self.connections.load(Relaxed)
    }
}

/// The addresses that have a connection.
#[derive(Debug, Default)]
pub(super) struct IpTable(Mutex<BTreeMap<IpAddr, Arc<IpState>>>);

impl IpTable {
    /// Counts a connection, until [`IpTable::remove`].
    pub(super) fn add(&self, address: IpAddr) -> Arc<IpState> {
        let mut all = lock(&self.0);
        let state = all.entry(network_of(address)).or_default();
        state.connections.fetch_add(1, Relaxed);
        state.clone()
    }

    pub(super) fn remove(&self, address: IpAddr) {
        let mut all = lock(&self.0);
        let network = network_of(address);
        if all.get(&network).is_some_and(|state| state.connections.fetch_sub(1, Relaxed) == 1) {
            all.remove(&network);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ip_state_is_shared_per_host_and_dropped_with_last_connection() {
        let sources = IpTable::default();
        let addresses = ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "2001:db8::1", "2001:db8::2:1", "2001:db8:0:1::1"];
        let addresses = addresses.map(|address| address.parse().expect(address));
        assert_eq!(addresses.map(|address| sources.add(address).connections()), [1, 2, 1, 1, 2, 1]);
        for address in addresses {
            sources.remove(address);
        }
        assert!(lock(&sources.0).is_empty());
    }
}
