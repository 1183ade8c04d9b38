//! Per-client request rates. Each connection has its own counters, collected once a second and when it closes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::{HeaderValue, Request, header};
use quorate::inside::lock;

use super::identity::ClientIdentity;
use super::slow::SlowLog;
use super::trace::RequestTrace;
use crate::service::{CLIENTS_WINDOW, ClientRates};

/// The number of buckets in the sliding window.
const BUCKETS: u64 = 6;
const BUCKET_S: u64 = CLIENTS_WINDOW.as_secs() / BUCKETS;
/// When the table has this many clients, the less busy half is merged into one row, [`OTHERS`].
const CLIENTS_MAX: usize = 2048;
const REPORTED_MAX: usize = 200;
const OTHERS: &str = "others";

pub(super) struct ClientStats {
    started: Instant,
    next_id: AtomicU64,
    connections: Mutex<BTreeMap<u64, Arc<ConnectionCounters>>>,
    table: Mutex<RateTable>,
}

/// Tracks a connection until it is dropped.
pub(crate) struct TrackedConnection {
    id: u64,
    counters: Arc<ConnectionCounters>,
    slow: Arc<SlowLog>,
    stats: Arc<ClientStats>,
}

pub(crate) struct ConnectionCounters {
    address: SocketAddr,
    /// In both directions, since the last collection.
    bytes: AtomicU64,
    /// The client of the latest request.
    caller: Mutex<Option<Arc<ClientIdentity>>>,
}

/// A host and a user agent; `None` for [`OTHERS`].
type ClientKey = Option<(IpAddr, String)>;

#[derive(Default)]
struct RateTable {
    bucket: u64,
    /// The counts of bucket `n` are at `n % BUCKETS`.
    rows: BTreeMap<ClientKey, [ClientCounts; BUCKETS as usize]>,
}

/// The derived order ranks clients by load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ClientCounts {
    requests: u64,
    bytes: u64,
    writes: u64,
}

impl TrackedConnection {
    pub(super) fn new(stats: &Arc<ClientStats>, address: SocketAddr, slow: Arc<SlowLog>) -> Self {
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let counters = Arc::new(ConnectionCounters { address, bytes: 0.into(), caller: Mutex::default() });
        let id = stats.next_id.fetch_add(1, Relaxed);
        lock(&stats.connections).insert(id, counters.clone());
        Self { id, counters, slow, stats: stats.clone() }
    }

    pub(crate) fn counters(&self) -> Arc<ConnectionCounters> {
        self.counters.clone()
    }

    /// Called when a request head has arrived. A long-lived request (`is_stream`) is never slow.
    pub(crate) fn start_request<B>(&self, request: &Request<B>, is_stream: bool) -> RequestTrace {
        let agent = request.headers().get(header::USER_AGENT).map_or(&[][..], HeaderValue::as_bytes);
        let known = lock(&self.counters.caller).as_ref().filter(|caller| caller.has_agent(agent)).cloned();
        let caller = known.unwrap_or_else(|| {
            self.stats.collect_from(&self.counters);
            let caller = ClientIdentity::new(self.counters.address, agent, self.slow.clone());
            lock(&self.counters.caller).insert(caller).clone()
        });
        caller.requests.fetch_add(1, Relaxed);
        RequestTrace::new(caller, (!is_stream).then(|| (request.method().clone(), request.uri().clone())))
    }
}

impl Drop for TrackedConnection {
    fn drop(&mut self) {
        lock(&self.stats.connections).remove(&self.id);
        self.stats.collect_from(&self.counters);
    }
}

impl ConnectionCounters {
    /// Counts received or sent bytes.
    pub(crate) fn record_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    fn caller(&self) -> Option<Arc<ClientIdentity>> {
        lock(&self.caller).clone()
    }
}

impl ClientStats {
    pub(super) fn new() -> Self {
        Self { started: Instant::now(), next_id: 0.into(), connections: Mutex::default(), table: Mutex::default() }
    }

    pub(super) fn collect(&self) {
        for counters in &self.connections() {
            self.collect_from(counters);
        }
    }

    /// The busiest clients, including connected idle ones, and one row for all others.
    pub(super) fn clients(&self, node: &str) -> Vec<ClientRates> {
        self.collect();
        let age = self.started.elapsed();
        let mut all: BTreeMap<ClientKey, (ClientCounts, u64)> = {
            let mut table = lock(&self.table);
            table.advance_to(age);
            table.rows.iter().map(|(name, buckets)| (name.clone(), (sum(*buckets), 0))).collect()
        };
        for caller in self.connections().iter().filter_map(|counters| counters.caller()) {
            all.entry(key_of(&caller)).or_default().1 += 1;
        }
        let mut others = all.remove(&None);
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|(_, row)| Reverse(*row));
        for (_, (counts, connections)) in all.drain(REPORTED_MAX.min(all.len())..) {
            let others = others.get_or_insert_default();
            *others = (sum([others.0, counts]), others.1 + connections);
        }
        let first_bucket = (age.as_secs() / BUCKET_S).saturating_sub(BUCKETS - 1);
        let seconds = (age - Duration::from_secs(first_bucket * BUCKET_S)).as_secs_f64().max(1.0);
        let rate = |count: u64| (count as f64 / seconds * 100.0).round() / 100.0;
        let client = |(name, (counts, connections)): (ClientKey, (ClientCounts, u64))| ClientRates {
            address: name.as_ref().map_or_else(|| OTHERS.to_owned(), |(address, _)| address.to_string()),
            agent: name.map(|(_, agent)| agent).unwrap_or_default(),
            node: node.to_owned(),
            connections,
            requests_per_second: rate(counts.requests),
            writes_per_second: rate(counts.writes),
            bytes_per_second: rate(counts.bytes),
        };
        all.into_iter().chain(others.map(|others| (None, others))).map(client).collect()
    }

    /// Returns a copy, so that new connections do not wait for a pass over all.
    fn connections(&self) -> Vec<Arc<ConnectionCounters>> {
        lock(&self.connections).values().cloned().collect()
    }

    fn collect_from(&self, counters: &ConnectionCounters) {
        let Some(caller) = counters.caller() else { return };
        let [bytes, requests, writes] =
            [&counters.bytes, &caller.requests, &caller.writes].map(|it| it.swap(0, Relaxed));
        let counts = ClientCounts { requests, bytes, writes };
        if counts != ClientCounts::default() {
            let name = key_of(&caller);
            lock(&self.table).add(name, counts, self.started.elapsed());
        }
    }
}

impl RateTable {
    fn add(&mut self, name: ClientKey, counts: ClientCounts, age: Duration) {
        self.advance_to(age);
        let now = &mut self.rows.entry(name).or_default()[(self.bucket % BUCKETS) as usize];
        *now = sum([*now, counts]);
        if self.rows.len() >= CLIENTS_MAX {
            self.evict();
        }
    }

    /// Drops the buckets that have left the window.
    fn advance_to(&mut self, age: Duration) {
        let bucket = age.as_secs() / BUCKET_S;
        for new in (self.bucket + 1..=bucket).take(BUCKETS as usize) {
            self.rows.retain(|_, buckets| {
                buckets[(new % BUCKETS) as usize] = ClientCounts::default();
                sum(*buckets) != ClientCounts::default()
            });
        }
        self.bucket = self.bucket.max(bucket);
    }

    fn evict(&mut self) {
        let mut others = self.rows.remove(&None).unwrap_or_default();
        let mut rows = Vec::from_iter(std::mem::take(&mut self.rows));
        rows.sort_by_cached_key(|(_, buckets)| Reverse(sum(*buckets)));
        for (_, buckets) in rows.drain(CLIENTS_MAX / 2..) {
            others = std::array::from_fn(|bucket| sum([others[bucket], buckets[bucket]]));
        }
        self.rows = rows.into_iter().chain([(None, others)]).collect();
    }
}

fn key_of(caller: &ClientIdentity) -> ClientKey {
    Some((caller.address.ip(), caller.agent()))
}

fn sum(all: impl IntoIterator<Item = ClientCounts>) -> ClientCounts {
    all.into_iter().fold(ClientCounts::default(), |a, b| ClientCounts {
        requests: a.requests + b.requests,
        bytes: a.bytes + b.bytes,
        writes: a.writes + b.writes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(agent: impl ToString) -> ClientKey {
        Some(([10, 0, 0, 7].into(), agent.to_string()))
    }

    #[test]
    fn counts_expire_with_the_window() {
        let mut table = RateTable::default();
        let at = Duration::from_secs;
        table.add(name("a"), ClientCounts { requests: 5, ..ClientCounts::default() }, at(3));
        table.add(name("a"), ClientCounts { requests: 2, ..ClientCounts::default() }, at(35));
        let requests = [59, 60, 89, 90].map(|age| {
            table.advance_to(at(age));
            table.rows.get(&name("a")).map(|buckets| sum(*buckets).requests)
        });
        assert_eq!(requests, [Some(7), Some(2), Some(2), None]);
    }

    #[test]
    fn many_user_agents_stay_bounded_and_do_not_hide_the_busiest() {
        let stats = Arc::new(ClientStats::new());
        let slow = Arc::new(SlowLog::new("n1", Duration::ZERO));
        let connection = TrackedConnection::new(&stats, "[::ffff:10.0.0.7]:4000".parse().expect("an address"), slow);
        for number in 0..3 * CLIENTS_MAX {
            let agent = if number % 100 == 99 { "busy".to_owned() } else { number.to_string() };
            connection
                .start_request(&Request::get("/").header("user-agent", agent).body(()).expect("a request"), false);
            assert!(lock(&stats.table).rows.len() < CLIENTS_MAX);
        }
        let clients = stats.clients("n1");
        assert_eq!((&*clients[0].address, &*clients[0].agent), ("10.0.0.7", "busy"));
        assert_eq!((clients.len(), &*clients[REPORTED_MAX].address), (REPORTED_MAX + 1, OTHERS));
        assert_eq!(clients.iter().map(|client| client.connections).sum::<u64>(), 1);
        assert_eq!(sum(lock(&stats.table).rows.values().flatten().copied()).requests, 3 * CLIENTS_MAX as u64);
        drop(connection);
        assert!(stats.connections().is_empty());
    }
}
