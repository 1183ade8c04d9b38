//! How loud each client is. A connection counts for itself, and its counts are collected once a second and at its end.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::{HeaderValue, Request, header};

use super::caller::Caller;
use super::slow::SlowLog;
use super::trace::Trace;
use crate::service::{CLIENTS_WINDOW, Client};

/// The window moves in so many steps.
const STEPS: u64 = 6;
const STEP_S: u64 = CLIENTS_WINDOW.as_secs() / STEPS;
/// When the table has so many clients, the quieter half is added to one row of [`OTHERS`].
const CLIENTS_MAX: usize = 2048;
const SHOWN_MAX: usize = 200;
const OTHERS: &str = "others";

/// See the [module](self).
pub(super) struct Loudness {
    begun: Instant,
    numbers: AtomicU64,
    visitors: Mutex<BTreeMap<u64, Arc<Visitor>>>,
    table: Mutex<Table>,
}

/// A connection, until this is dropped.
pub(crate) struct Visit {
    number: u64,
    visitor: Arc<Visitor>,
    slow: Arc<SlowLog>,
    loudness: Arc<Loudness>,
}

/// The counts of a connection.
pub(crate) struct Visitor {
    address: SocketAddr,
    /// In both directions, since they were collected.
    bytes: AtomicU64,
    /// That of the latest request.
    caller: Mutex<Option<Arc<Caller>>>,
}

/// A host and a user agent; `None` for [`OTHERS`].
type Name = Option<(IpAddr, String)>;

#[derive(Default)]
struct Table {
    step: u64,
    /// The counts of step `n` are at `n % STEPS`.
    rows: BTreeMap<Name, [Counts; STEPS as usize]>,
}

/// The order is that of loudness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Counts {
    requests: u64,
    bytes: u64,
    writes: u64,
}

impl Visit {
    pub(super) fn new(loudness: &Arc<Loudness>, address: SocketAddr, slow: Arc<SlowLog>) -> Self {
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let visitor = Arc::new(Visitor { address, bytes: 0.into(), caller: Mutex::default() });
        let number = loudness.numbers.fetch_add(1, Relaxed);
        lock(&loudness.visitors).insert(number, visitor.clone());
        Self { number, visitor, slow, loudness: loudness.clone() }
    }

    pub(crate) fn visitor(&self) -> Arc<Visitor> {
        self.visitor.clone()
    }

    /// The head of a request has arrived. One that `lasts` as long as its client wants is never slow.
    pub(crate) fn request<B>(&self, request: &Request<B>, has_body: bool, lasts: bool) -> Trace {
        let agent = request.headers().get(header::USER_AGENT).map_or(&[][..], HeaderValue::as_bytes);
        let known = lock(&self.visitor.caller).as_ref().filter(|caller| caller.has_agent(agent)).cloned();
        let caller = known.unwrap_or_else(|| {
            self.loudness.collect_from(&self.visitor);
            lock(&self.visitor.caller).insert(Caller::new(self.visitor.address, agent, self.slow.clone())).clone()
        });
        caller.count_request();
        Trace::new(caller, (!lasts).then(|| (request.method().clone(), request.uri().clone())), has_body)
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        lock(&self.loudness.visitors).remove(&self.number);
        self.loudness.collect_from(&self.visitor);
    }
}

impl Visitor {
    /// Bytes were received or sent.
    pub(crate) fn moved(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    fn caller(&self) -> Option<Arc<Caller>> {
        lock(&self.caller).clone()
    }
}

impl std::fmt::Debug for Visitor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Visitor({})", self.address)
    }
}

impl Loudness {
    pub(super) fn new() -> Self {
        Self { begun: Instant::now(), numbers: 0.into(), visitors: Mutex::default(), table: Mutex::default() }
    }

    pub(super) fn collect(&self) {
        self.visitors().iter().for_each(|visitor| self.collect_from(visitor));
    }

    /// The loudest, and a row for all others. A client that is connected and silent is among them.
    pub(super) fn clients(&self, node: &str) -> Vec<Client> {
        self.collect();
        let age = self.begun.elapsed();
        let mut all: BTreeMap<Name, (Counts, u64)> = {
            let mut table = lock(&self.table);
            table.move_to(age);
            table.rows.iter().map(|(name, steps)| (name.clone(), (sum(*steps), 0))).collect()
        };
        for caller in self.visitors().iter().filter_map(|visitor| visitor.caller()) {
            all.entry(name_of(&caller)).or_default().1 += 1;
        }
        let mut others = all.remove(&None);
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|(_, row)| Reverse(*row));
        for (_, (counts, connections)) in all.drain(SHOWN_MAX.min(all.len())..) {
            let others = others.get_or_insert_default();
            *others = (sum([others.0, counts]), others.1 + connections);
        }
        let first_step = (age.as_secs() / STEP_S).saturating_sub(STEPS - 1);
        let seconds = (age - Duration::from_secs(first_step * STEP_S)).as_secs_f64().max(1.0);
        let rate = |count: u64| (count as f64 / seconds * 100.0).round() / 100.0;
        let client = |(name, (counts, connections)): (Name, (Counts, u64))| Client {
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

    /// A copy, so that no new connection waits for a pass over all.
    fn visitors(&self) -> Vec<Arc<Visitor>> {
        lock(&self.visitors).values().cloned().collect()
    }

    fn collect_from(&self, visitor: &Visitor) {
        let Some(caller) = visitor.caller() else { return };
        let bytes = visitor.bytes.swap(0, Relaxed);
        let counts = Counts { requests: caller.take_requests(), bytes, writes: caller.take_writes() };
        if counts != Counts::default() {
            let name = name_of(&caller);
            lock(&self.table).add(name, counts, self.begun.elapsed());
        }
    }
}

impl Table {
    fn add(&mut self, name: Name, counts: Counts, age: Duration) {
        self.move_to(age);
        let now = &mut self.rows.entry(name).or_default()[(self.step % STEPS) as usize];
        *now = sum([*now, counts]);
        if self.rows.len() >= CLIENTS_MAX {
            self.make_room();
        }
    }

    /// Forgets what has left the window.
    fn move_to(&mut self, age: Duration) {
        let step = age.as_secs() / STEP_S;
        for new in (self.step + 1..=step).take(STEPS as usize) {
            self.rows.retain(|_, steps| {
                steps[(new % STEPS) as usize] = Counts::default();
                sum(*steps) != Counts::default()
            });
        }
        self.step = self.step.max(step);
    }

    fn make_room(&mut self) {
        let mut others = self.rows.remove(&None).unwrap_or_default();
        let mut rows = Vec::from_iter(std::mem::take(&mut self.rows));
        rows.sort_by_cached_key(|(_, steps)| Reverse(sum(*steps)));
        for (_, steps) in rows.drain(CLIENTS_MAX / 2..) {
            others = std::array::from_fn(|step| sum([others[step], steps[step]]));
        }
        self.rows = rows.into_iter().chain([(None, others)]).collect();
    }
}

fn name_of(caller: &Caller) -> Name {
    Some((caller.address.ip(), caller.agent()))
}

fn sum(all: impl IntoIterator<Item = Counts>) -> Counts {
    all.into_iter().fold(Counts::default(), |a, b| Counts {
        requests: a.requests + b.requests,
        bytes: a.bytes + b.bytes,
        writes: a.writes + b.writes,
    })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(agent: impl ToString) -> Name {
        Some(([10, 0, 0, 7].into(), agent.to_string()))
    }

    #[test]
    fn counts_leave_the_window() {
        let (mut table, at) = (Table::default(), Duration::from_secs);
        table.add(name("a"), Counts { requests: 5, ..Counts::default() }, at(3));
        table.add(name("a"), Counts { requests: 2, ..Counts::default() }, at(35));
        let requests = [59, 60, 89, 90].map(|age| {
            table.move_to(at(age));
            table.rows.get(&name("a")).map(|steps| sum(*steps).requests)
        });
        assert_eq!(requests, [Some(7), Some(2), Some(2), None]);
    }

    #[test]
    fn many_agents_on_one_connection_neither_fill_the_memory_nor_hide_a_loud_one() {
        let (loudness, slow) = (Arc::new(Loudness::new()), Arc::new(SlowLog::new("n1", Duration::ZERO)));
        let visit = Visit::new(&loudness, "[::ffff:10.0.0.7]:4000".parse().expect("an address"), slow);
        for number in 0..3 * CLIENTS_MAX {
            let agent = if number % 100 == 99 { "loud".to_owned() } else { number.to_string() };
            visit.request(&Request::get("/").header("user-agent", agent).body(()).expect("a request"), false, false);
            assert!(lock(&loudness.table).rows.len() < CLIENTS_MAX);
        }
        let clients = loudness.clients("n1");
        assert_eq!((&*clients[0].address, &*clients[0].agent), ("10.0.0.7", "loud"));
        assert_eq!((clients.len(), &*clients[SHOWN_MAX].address), (SHOWN_MAX + 1, OTHERS));
        assert_eq!(clients.iter().map(|client| client.connections).sum::<u64>(), 1);
        assert_eq!(sum(lock(&loudness.table).rows.values().flatten().copied()).requests, 3 * CLIENTS_MAX as u64);
        drop(visit);
        assert!(loudness.visitors().is_empty());
    }
}
