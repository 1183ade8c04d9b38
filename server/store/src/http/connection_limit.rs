//! The connection limit, and eviction when it is reached.
//!
//! One address may use all idle capacity. At the limit, each new connection evicts one from the address that has the
//! most. It takes a spare permit instead of waiting for the eviction: otherwise the listen backlog would fill with one
//! address's connections, and lock out all others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate::inside::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::connection::{CloseMode, ConnState};
use super::memory_budget::GlobalBudget;
use super::per_ip::IpTable;

/// The most spare permits, for evicted connections that have not closed yet.
const SPARE_MAX: usize = 64;
/// How long an evicted connection may take to close once the spare permits are exhausted.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(20);
/// One search through all connections selects this fraction of them for eviction.
const EVICTION_BATCH_DIVISOR: usize = 128;

/// The listener's id, and the connection's increasing id.
type ConnKey = (u64, u64);

#[derive(Debug)]
pub(super) struct ConnectionLimit {
    capacity: usize,
    /// Includes the spare permits.
    free: Arc<Semaphore>,
    /// The sum of all connections' memory budgets.
    pub(super) budget: Arc<GlobalBudget>,
    connections: Mutex<BTreeMap<ConnKey, Arc<ConnState>>>,
    /// The candidates from the last search; the next one is last.
    eviction_queue: Mutex<Vec<ConnKey>>,
    per_ip: IpTable,
    last_id: AtomicU64,
}

impl ConnectionLimit {
    pub(super) fn new(capacity: usize, budget: GlobalBudget) -> Arc<Self> {
        Arc::new(Self {
            capacity,
            free: Arc::new(Semaphore::new(capacity + (capacity / 8).clamp(1, SPARE_MAX))),
            budget: Arc::new(budget),
            connections: Mutex::default(),
            eviction_queue: Mutex::default(),
            per_ip: IpTable::default(),
            last_id: AtomicU64::default(),
        })
    }

    /// Gets a permit. Only requests that the node is processing can delay this, so a probe always gets through.
    pub(super) async fn acquire(self: &Arc<Self>, listener: u64, address: SocketAddr) -> ConnectionPermit {
        if self.connections().len() >= self.capacity {
            self.evict_one();
        }
        let permit = loop {
            if let Ok(permit) = timeout(EVICTION_TIMEOUT, self.free.clone().acquire_owned()).await {
                break permit.expect("the semaphore is never closed");
            }
            for connection in self.connections().values() {
                connection.force_evict();
            }
            self.evict_one();
        };
        let connection = Arc::new(ConnState::new(self.budget.clone(), self.per_ip.add(address.ip())));
        let key = (listener, self.next_id());
        self.connections().insert(key, connection.clone());
        ConnectionPermit { limit: self.clone(), key, address, connection, _permit: permit }
    }

    /// Called once a second.
    pub(super) fn tick(&self) {
        for connection in self.connections().values() {
            connection.tick();
        }
        lock(&self.eviction_queue).clear();
    }

    pub(super) fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed)
    }

    pub(super) fn connections(&self) -> MutexGuard<'_, BTreeMap<ConnKey, Arc<ConnState>>> {
        lock(&self.connections)
    }

    /// Evicts the most [idle](ConnState::idleness) connection of the address that has the most connections.
    fn evict_one(&self) {
        let connections = self.connections();
        let mut next = lock(&self.eviction_queue);
        let stays = |connection: &ConnState| connection.close_mode() < CloseMode::Graceful;
        next.retain(|key| connections.get(key).is_some_and(|connection| stays(connection)));
        if next.is_empty() {
            let staying = connections.iter().filter(|(_, one)| stays(one));
            let mut ranks: Vec<_> =
                staying.map(|(key, one)| (Reverse((one.per_ip().connections(), one.idleness())), *key)).collect();
            let found = ranks.len() / EVICTION_BATCH_DIVISOR + 1;
            if found < ranks.len() {
                ranks.select_nth_unstable(found);
                ranks.truncate(found);
            }
            ranks.sort_unstable();
            next.extend(ranks.into_iter().rev().map(|(_, key)| key));
        }
        if let Some(connection) = next.pop().and_then(|key| connections.get(&key)) {
            connection.evict();
        }
    }
}

/// Held for the lifetime of a connection.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    limit: Arc<ConnectionLimit>,
    key: ConnKey,
    pub(super) address: SocketAddr,
    pub(super) connection: Arc<ConnState>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.limit.connections().remove(&self.key);
        self.limit.per_ip.remove(self.address.ip());
        self.connection.release();
    }
}
