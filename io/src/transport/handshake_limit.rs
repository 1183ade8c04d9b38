//! Limits what unauthenticated connections can cost: a concurrency limit for handshakes, and a rate limit for logging.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::Instant;

use crate::sync::lock;

/// One host gets at most a quarter of the permits.
const HOST_SHARE: usize = 4;
/// How many distinct rejections are logged per interval.
const LINES_MAX: usize = 16;
const LINES_EVERY: Duration = Duration::from_secs(60);

/// Limits the number of concurrent handshakes.
pub(super) struct HandshakeLimit {
    count_max: usize,
    evicts: bool,
    table: Arc<Mutex<HandshakeTable>>,
}

#[derive(Default)]
struct HandshakeTable {
    number_last: u64,
    /// The oldest first.
    holders: BTreeMap<u64, HandshakeEntry>,
}

struct HandshakeEntry {
    host: String,
    /// Dropping it ends the handshake.
    _cancel: Option<oneshot::Sender<()>>,
}

/// Released on drop.
pub(super) struct HandshakePermit {
    number: u64,
    evicted: Option<oneshot::Receiver<()>>,
    table: Arc<Mutex<HandshakeTable>>,
}

impl HandshakeLimit {
    /// With `evicts`, a new connection always gets a permit: the oldest one of the host that holds the most. So stalled
    /// handshakes evict each other, not a peer that needs one permit briefly. Otherwise a new connection is rejected.
    pub(super) fn new(count_max: usize, evicts: bool) -> Self {
        Self { count_max, evicts, table: Arc::default() }
    }

    /// Acquires a permit for a connection from this `host:port`.
    pub(super) fn acquire(&self, from: &str) -> Option<HandshakePermit> {
        let host = host_of(from);
        let mut table = lock(&self.table);
        if self.evicts {
            table.evict(host, self.count_max);
        }
        if table.holders.len() >= self.count_max {
            return None;
        }
        let (cancel, evicted) = self.evicts.then(oneshot::channel).unzip();
        table.number_last += 1;
        let number = table.number_last;
        table.holders.insert(number, HandshakeEntry { host: host.to_owned(), _cancel: cancel });
        Some(HandshakePermit { number, evicted, table: self.table.clone() })
    }
}

impl HandshakeTable {
    fn evict(&mut self, host: &str, count_max: usize) {
        let mut counts = BTreeMap::<&str, usize>::new();
        for holder in self.holders.values() {
            *counts.entry(&holder.host).or_default() += 1;
        }
        let oldest = if counts.get(host).is_some_and(|count| *count >= count_max.div_ceil(HOST_SHARE)) {
            self.holders.iter().find(|(_, holder)| holder.host == host)
        } else if self.holders.len() >= count_max {
            // `max_by_key` returns the last of equal elements, which is the oldest here.
            self.holders.iter().rev().max_by_key(|(_, holder)| counts.get(holder.host.as_str()))
        } else {
            None
        };
        if let Some(number) = oldest.map(|(number, _)| *number) {
            self.holders.remove(&number);
        }
    }
}

impl HandshakePermit {
    /// Completes when a new connection has taken this permit.
    pub(super) async fn evicted(&mut self) {
        match &mut self.evicted {
            Some(evicted) => evicted.await.unwrap_or_default(),
            None => std::future::pending().await,
        }
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        lock(&self.table).holders.remove(&self.number);
    }
}

/// Logs rejections at a bounded rate.
pub(super) struct RejectionLog<I>(Mutex<RejectionWindow<I>>);

struct RejectionWindow<I> {
    since: Option<I>,
    /// The lines logged in this interval, each with its host.
    lines: BTreeSet<String>,
    suppressed: u64,
}

impl<I: Instant> RejectionLog<I> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(RejectionWindow { since: None, lines: BTreeSet::new(), suppressed: 0 }))
    }

    pub(super) fn log(&self, from: &str, why: &str) {
        let suppressed = lock(&self.0).admit(I::now(), format!("{} {why}", host_of(from)));
        match suppressed {
            None => {}
            Some(0) => tracing::warn!(from, "rejected a connection to the peer address: {why}"),
            Some(not_logged) => tracing::warn!(from, not_logged, "rejected a connection to the peer address: {why}"),
        }
    }
}

impl<I: Instant> RejectionWindow<I> {
    /// If the line is to be logged, returns how many were suppressed since the last one.
    fn admit(&mut self, now: I, line: String) -> Option<u64> {
        if self.since.is_none_or(|since| now.saturating_duration_since(since) >= LINES_EVERY) {
            self.since = Some(now);
            self.lines.clear();
        }
        if self.lines.len() < LINES_MAX && self.lines.insert(line) {
            return Some(std::mem::take(&mut self.suppressed));
        }
        self.suppressed += 1;
        None
    }
}

fn host_of(addr: &str) -> &str {
    addr.rsplit_once(':').map_or(addr, |(host, _)| host)
}
