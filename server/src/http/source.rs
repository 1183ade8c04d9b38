//! What all connections from one address have in common.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Semaphore;

use super::account::Held;
use crate::origin::network_of;

/// So many handshakes of an address may be under way whatever the others do.
const HANDSHAKES_GRANTED: usize = 8;
/// So many of them may stand in the common queue for the processor.
const TURNS_MAX: usize = 2;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Source {
    connections: AtomicUsize,
    /// The sum of their accounts.
    pub(super) held: Arc<Held>,
    pub(super) handshakes: Semaphore,
    pub(super) turns: Semaphore,
}

impl Default for Source {
    fn default() -> Self {
        Self {
            connections: AtomicUsize::default(),
            held: Arc::default(),
            handshakes: Semaphore::new(HANDSHAKES_GRANTED),
            turns: Semaphore::new(TURNS_MAX),
        }
    }
}

impl Source {
    pub(super) fn connections(&self) -> usize {
        self.connections.load(Relaxed)
    }
}

/// The addresses that have a connection.
#[derive(Debug, Default)]
pub(super) struct Sources(Mutex<BTreeMap<IpAddr, Arc<Source>>>);

impl Sources {
    /// Counts a connection, until [`Sources::leave`].
    pub(super) fn enter(&self, address: IpAddr) -> Arc<Source> {
        let mut all = self.all();
        let source = all.entry(network_of(address)).or_default();
        source.connections.fetch_add(1, Relaxed);
        source.clone()
    }

    pub(super) fn leave(&self, address: IpAddr) {
        let (mut all, network) = (self.all(), network_of(address));
        if all.get(&network).is_some_and(|source| source.connections.fetch_sub(1, Relaxed) == 1) {
            all.remove(&network);
        }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<IpAddr, Arc<Source>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_counts_once_and_is_forgotten_with_its_last_connection() {
        let sources = Sources::default();
        let addresses = ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "2001:db8::1", "2001:db8::2:1", "2001:db8:0:1::1"];
        let addresses = addresses.map(|address| address.parse().expect(address));
        assert_eq!(addresses.map(|address| sources.enter(address).connections()), [1, 2, 1, 1, 2, 1]);
        addresses.into_iter().for_each(|address| sources.leave(address));
        assert!(sources.all().is_empty());
    }
}
