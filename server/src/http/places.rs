//! The places for connections, and who loses one when there are too few.
//!
//! An address may have all places that nobody else needs. When they are taken, each newcomer displaces a connection of the address that
//! has most. It does not wait for that one to leave, but takes a spare place: otherwise the system's queue would fill with the connections
//! of one address, and keep out all others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::account::Totals;
use super::connection::{Connection, Instruction};
use super::source::Sources;

/// Most places for connections that were asked to leave, and have not yet.
const SPARE_MAX: usize = 64;
/// How long they may take if those places are taken, too.
const LEAVES_WITHIN: Duration = Duration::from_millis(20);
/// One search through all connections finds this part of them to displace.
const SEARCH_FINDS_ONE_OF: usize = 128;

/// The number of the listener, and the number of the connection, which grows.
type Key = (u64, u64);

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Places {
    count: usize,
    /// The spare ones, too.
    free: Arc<Semaphore>,
    /// The sum of all accounts.
    pub(super) totals: Arc<Totals>,
    connections: Mutex<BTreeMap<Key, Arc<Connection>>>,
    /// Those that the last search has found, the next one last.
    next_to_leave: Mutex<Vec<Key>>,
    sources: Sources,
    numbers: AtomicU64,
}

impl Places {
    pub(super) fn new(count: usize, totals: Totals) -> Arc<Self> {
        Arc::new(Self {
            count,
            free: Arc::new(Semaphore::new(count + (count / 8).clamp(1, SPARE_MAX))),
            totals: Arc::new(totals),
            connections: Mutex::default(),
            next_to_leave: Mutex::default(),
            sources: Sources::default(),
            numbers: AtomicU64::default(),
        })
    }

    /// A place for a connection. Only requests that the node itself is working on can delay it, so a probe always gets one.
    pub(super) async fn take(self: &Arc<Self>, listener: u64, address: SocketAddr) -> Place {
        if self.connections().len() >= self.count {
            self.displace();
        }
        let permit = loop {
            if let Ok(permit) = timeout(LEAVES_WITHIN, self.free.clone().acquire_owned()).await {
                break permit.expect("the semaphore is never closed");
            }
            self.connections().values().for_each(|connection| connection.hurry());
            self.displace();
        };
        let connection = Arc::new(Connection::new(self.totals.clone(), self.sources.enter(address.ip())));
        let key = (listener, self.number());
        self.connections().insert(key, connection.clone());
        Place { places: self.clone(), key, address, connection, _permit: permit }
    }

    /// Called once a second.
    pub(super) fn look(&self) {
        self.connections().values().for_each(|connection| connection.look());
        lock(&self.next_to_leave).clear();
    }

    pub(super) fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Relaxed)
    }

    pub(super) fn connections(&self) -> MutexGuard<'_, BTreeMap<Key, Arc<Connection>>> {
        lock(&self.connections)
    }

    /// Asks one connection to leave: of the address that has most, the one that is most [idle](Connection::idleness).
    fn displace(&self) {
        let (connections, mut next) = (self.connections(), lock(&self.next_to_leave));
        let stays = |connection: &Connection| connection.instruction() < Instruction::Finish;
        next.retain(|key| connections.get(key).is_some_and(|connection| stays(connection)));
        if next.is_empty() {
            let staying = connections.iter().filter(|(_, one)| stays(one));
            let mut ranks: Vec<_> =
                staying.map(|(key, one)| (Reverse((one.source().connections(), one.idleness())), *key)).collect();
            let found = ranks.len() / SEARCH_FINDS_ONE_OF + 1;
            if found < ranks.len() {
                ranks.select_nth_unstable(found);
                ranks.truncate(found);
            }
            ranks.sort_unstable();
            next.extend(ranks.into_iter().rev().map(|(_, key)| key));
        }
        if let Some(connection) = next.pop().and_then(|key| connections.get(&key)) {
            connection.leave();
        }
    }
}

/// The place of a connection, as long as the connection lasts.
#[derive(Debug)]
pub(super) struct Place {
    places: Arc<Places>,
    key: Key,
    pub(super) address: SocketAddr,
    pub(super) connection: Arc<Connection>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.places.connections().remove(&self.key);
        self.places.sources.leave(self.address.ip());
        self.connection.release();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
