//! What those cost that have not shaken hands yet: a place each, and a few lines of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::Instant;

use crate::jobs::lock;

/// One host has at most this part of the places.
const HOST_SHARE: usize = 4;
/// At most this many refusals are logged in this time, and the same one once.
const LINES_MAX: usize = 16;
const LINES_EVERY: Duration = Duration::from_secs(60);

/// The places for handshakes.
pub(super) struct Places {
    count_max: usize,
    makes_room: bool,
    taken: Arc<Mutex<Taken>>,
}

#[derive(Default)]
struct Taken {
    number_last: u64,
    /// The oldest first.
    by: BTreeMap<u64, Holder>,
}

struct Holder {
    host: String,
    /// Dropping it ends the handshake.
    _stays: Option<oneshot::Sender<()>>,
}

/// Free again when it is dropped.
pub(super) struct Place {
    number: u64,
    lost: Option<oneshot::Receiver<()>>,
    taken: Arc<Mutex<Taken>>,
}

impl Places {
    /// If it `makes_room`, a newcomer always gets a place: the oldest of the host that has most. So those who stall their handshakes
    /// push each other out, and not a peer, which needs one place for a moment. Otherwise a newcomer is refused.
    pub(super) fn new(count_max: usize, makes_room: bool) -> Self {
        Self { count_max, makes_room, taken: Arc::default() }
    }

    /// For a connection from this `host:port`.
    pub(super) fn take(&self, from: &str) -> Option<Place> {
        let (host, mut taken) = (host_of(from), lock(&self.taken));
        if self.makes_room {
            taken.make_room(host, self.count_max);
        }
        if taken.by.len() >= self.count_max {
            return None;
        }
        let (stays, lost) = self.makes_room.then(oneshot::channel).unzip();
        taken.number_last += 1;
        let number = taken.number_last;
        taken.by.insert(number, Holder { host: host.to_owned(), _stays: stays });
        Some(Place { number, lost, taken: self.taken.clone() })
    }
}

impl Taken {
    fn make_room(&mut self, host: &str, count_max: usize) {
        let mut counts = BTreeMap::<&str, usize>::new();
        for holder in self.by.values() {
            *counts.entry(&holder.host).or_default() += 1;
        }
        let oldest = if counts.get(host).is_some_and(|count| *count >= count_max.div_ceil(HOST_SHARE)) {
            self.by.iter().find(|(_, holder)| holder.host == host)
        } else if self.by.len() >= count_max {
            // Of equal ones the last is taken.
            self.by.iter().rev().max_by_key(|(_, holder)| counts.get(holder.host.as_str()))
        } else {
            None
        };
        if let Some(number) = oldest.map(|(number, _)| *number) {
            self.by.remove(&number);
        }
    }
}

impl Place {
    /// Returns when a newcomer has got it.
    pub(super) async fn lost(&mut self) {
        match &mut self.lost {
            Some(lost) => lost.await.unwrap_or_default(),
            None => std::future::pending().await,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.taken).by.remove(&self.number);
    }
}

/// Logs refusals, at a bounded rate.
pub(super) struct RefusalLog<I>(Mutex<Told<I>>);

struct Told<I> {
    since: Option<I>,
    /// Each with its host.
    lines: BTreeSet<String>,
    left_out: u64,
}

impl<I: Instant> RefusalLog<I> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Told { since: None, lines: BTreeSet::new(), left_out: 0 }))
    }

    pub(super) fn tell(&self, from: &str, why: &str) {
        let left_out = lock(&self.0).admit(I::now(), format!("{} {why}", host_of(from)));
        match left_out {
            None => {}
            Some(0) => tracing::warn!(from, "refused a connection to the peer address: {why}"),
            Some(not_logged) => tracing::warn!(from, not_logged, "refused a connection to the peer address: {why}"),
        }
    }
}

impl<I: Instant> Told<I> {
    /// If the line is to be logged, how many were not since the last one.
    fn admit(&mut self, now: I, line: String) -> Option<u64> {
        if self.since.is_none_or(|since| now.saturating_duration_since(since) >= LINES_EVERY) {
            self.since = Some(now);
            self.lines.clear();
        }
        if self.lines.len() < LINES_MAX && self.lines.insert(line) {
            return Some(std::mem::take(&mut self.left_out));
        }
        self.left_out += 1;
        None
    }
}

fn host_of(addr: &str) -> &str {
    addr.rsplit_once(':').map_or(addr, |(host, _)| host)
}
