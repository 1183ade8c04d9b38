//! The connection limit, and eviction when it is reached.
//!
//! File descriptors and memory limit the connections. One address may use all of that capacity. At the limit, each new
//! connection evicts one from the address that has the most. It takes a spare permit instead of waiting for the
//! eviction: otherwise the listen backlog would fill with one address's connections, and lock out all others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::{Runtime, lock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connection::{CloseMode, ConnState};
use super::memory::ConnMemory;
use super::per_ip::IpTable;
use crate::service::memory::{MemoryKind, MemoryPool, Reservation, Shortage};

/// The memory of a connection's buffers, and of one request.
const CONNECTION_BYTES: usize = 40 << 10;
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
    pub(super) pool: MemoryPool,
    message_bytes_max: usize,
    connections: Mutex<BTreeMap<ConnKey, Arc<ConnState>>>,
    /// The candidates from the last search; the next one is last.
    eviction_queue: Mutex<Vec<ConnKey>>,
    per_ip: IpTable,
    last_id: AtomicU64,
}

impl ConnectionLimit {
    pub(super) fn new(capacity: usize, pool: MemoryPool, message_bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            capacity,
            free: Arc::new(Semaphore::new(capacity + (capacity / 8).clamp(1, SPARE_MAX))),
            pool,
            message_bytes_max,
            connections: Mutex::default(),
            eviction_queue: Mutex::default(),
            per_ip: IpTable::default(),
            last_id: AtomicU64::default(),
        })
    }

    /// Gets a permit. Only requests that the node is processing can delay this, so a probe always gets through.
    pub(super) async fn acquire(self: &Arc<Self>, listener: u64, address: SocketAddr) -> ConnectionPermit {
        let account = self.pool.account();
        let mut reservation = account.empty(MemoryKind::Connections);
        if !reservation.try_grow(CONNECTION_BYTES) {
            self.evict_for_memory().await;
            reservation.force(CONNECTION_BYTES);
        } else if self.connections().len() >= self.capacity {
            self.evict_one();
        }
        let permit = loop {
            if let Ok(permit) = Runtime::timeout(EVICTION_TIMEOUT, self.free.clone().acquire_owned()).await {
                break permit.expect("the semaphore is never closed");
            }
            self.abort_evicted();
            self.evict_one();
        };
        let memory = ConnMemory::new(account, self.message_bytes_max);
        let connection = Arc::new(ConnState::new(memory, self.per_ip.add(address.ip())));
        let key = (listener, self.next_id());
        self.connections().insert(key, connection.clone());
        ConnectionPermit { limit: self.clone(), key, address, connection, _permit: permit, _reservation: reservation }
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

    /// As with spare permits, a few new connections exceed the limit while the evicted ones close.
    async fn evict_for_memory(&self) {
        self.pool.record(MemoryKind::Connections, Shortage::Evicted);
        self.evict_one();
        let stats = self.pool.stats(MemoryKind::Connections);
        if stats.used_bytes > stats.limit_bytes + SPARE_MAX * CONNECTION_BYTES {
            Runtime::sleep(EVICTION_TIMEOUT).await;
            self.abort_evicted();
        }
    }

    fn abort_evicted(&self) {
        for connection in self.connections().values() {
            connection.force_evict();
        }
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
    _reservation: Reservation,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.limit.connections().remove(&self.key);
        self.limit.per_ip.remove(self.address.ip());
    }
}
