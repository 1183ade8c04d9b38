//! Tracks the replication streams to followers, and which log entries each follower still needs.
//!
//! openraft postpones a whole purge while a stream needs any of its entries. If that stream ends, all of them count as
//! purged and its follower gets a snapshot. So a node requests only purges that no stream blocks. A follower that needs
//! more than the log may hold is too slow: its stream is ended, or the log would grow without bound.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::Instant;
use quorate_core::probe;
use quorate_core::{LogId, NodeId};

use crate::platform::Moment;
use crate::sync::lock;
use crate::tuning::storage::REPLICATION;

/// A follower counts as down after this many missed heartbeats.
const HEARTBEATS: u32 = 3;

/// The append streams of a node. Clones share them.
#[derive(Clone)]
pub(crate) struct AppendStreams(Arc<Mutex<FollowerTable>>);

struct FollowerTable {
    retain_for: Duration,
    /// The number of streams opened so far.
    opened: u64,
    by_id: BTreeMap<NodeId, FollowerProgress>,
}

/// The state of a follower and of its last stream.
struct FollowerProgress {
    /// The first index that the follower needs.
    next: u64,
    stream_id: u64,
    /// Dropping the sender ends the stream. `None` once the stream has ended.
    end: Option<oneshot::Sender<()>>,
    /// Whether the follower has responded on this stream.
    has_responded: bool,
    /// The time of the last heartbeat response, of the end of a stream with responses, or of the first stream's start.
    last_contact: Moment,
}

impl FollowerProgress {
    fn is_active(&self) -> bool {
        self.end.is_some() && self.has_responded
    }
}

/// Marks a stream as open until it is dropped.
pub(crate) struct AppendStreamGuard {
    all: AppendStreams,
    to: NodeId,
    stream_id: u64,
}

fn next_index(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index.saturating_add(1))
}

impl AppendStreams {
    /// `heartbeat` is the leader's heartbeat interval.
    pub(crate) fn new(heartbeat: Duration) -> Self {
        let retain_for = REPLICATION.retain_for.get().max(heartbeat.saturating_mul(HEARTBEATS));
        Self(Arc::new(Mutex::new(FollowerTable { retain_for, opened: 0, by_id: BTreeMap::new() })))
    }

    /// Records a heartbeat response. The follower is alive, even if a full disk or a backlog keeps it from appending.
    pub(crate) fn record_contact(&self, follower: NodeId) {
        if let Some(progress) = lock(&self.0).by_id.get_mut(&follower) {
            progress.last_contact = Moment::now();
        }
    }

    /// Registers a stream that starts after `prev`. The stream must end when the returned receiver completes.
    pub(crate) fn open(&self, to: NodeId, prev: Option<LogId>) -> (AppendStreamGuard, oneshot::Receiver<()>) {
        let (end, ended) = oneshot::channel();
        let mut followers = lock(&self.0);
        followers.opened += 1;
        let stream_id = followers.opened;
        let last_contact = followers.by_id.get(&to).map_or_else(Moment::now, |before| before.last_contact);
        let next = next_index(prev);
        followers
            .by_id
            .insert(to, FollowerProgress { next, stream_id, end: Some(end), has_responded: false, last_contact });
        (AppendStreamGuard { all: self.clone(), to, stream_id }, ended)
    }

    /// The first index after `purged` that a live or recently seen follower needs.
    pub(crate) fn first_needed(&self, purged: Option<u64>) -> Option<u64> {
        let followers = lock(&self.0);
        let is_expired = |at: Moment| REPLICATION.retain_for.record(at.elapsed() >= followers.retain_for);
        let is_alive = |it: &&FollowerProgress| it.is_active() || !is_expired(it.last_contact);
        followers.by_id.values().filter(is_alive).map(|it| it.next).filter(|next| Some(*next) > purged).min()
    }

    /// The first index that a follower needs, if it is active.
    pub(crate) fn needed_by(&self, to: NodeId) -> Option<u64> {
        lock(&self.0).by_id.get(&to).filter(|progress| progress.is_active()).map(|progress| progress.next)
    }

    /// Ends the streams that need an entry in (`purged`, `up_to`]. Returns those of their followers that were active.
    pub(crate) fn end(&self, purged: Option<u64>, up_to: u64) -> Vec<NodeId> {
        let mut too_slow = Vec::new();
        for (to, progress) in &mut lock(&self.0).by_id {
            if Some(progress.next) > purged && progress.next <= up_to {
                probe!("replication: a purge ends the stream of a slow follower", progress.is_active());
                too_slow.extend(progress.is_active().then_some(*to));
                progress.end = None;
            }
        }
        too_slow
    }
}

impl AppendStreamGuard {
    /// Records that the follower has the log up to `last`.
    pub(crate) fn record_match(&self, last: Option<LogId>) {
        if let Some(progress) = lock(&self.all.0).by_id.get_mut(&self.to).filter(|it| it.stream_id == self.stream_id) {
            progress.next = progress.next.max(next_index(last));
            progress.has_responded = true;
        }
    }
}

impl Drop for AppendStreamGuard {
    fn drop(&mut self) {
        if let Some(progress) = lock(&self.all.0).by_id.get_mut(&self.to).filter(|it| it.stream_id == self.stream_id) {
            progress.end = None;
            if progress.has_responded {
                progress.last_contact = Moment::now();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: NodeId = NodeId(2);

    fn at(index: u64) -> Option<LogId> {
        Some(LogId::new(1, index))
    }

    #[test]
    fn entries_are_retained_only_for_active_followers() {
        let streams = AppendStreams::new(Duration::ZERO);
        let (open, mut ended) = streams.open(FOLLOWER, at(4));
        open.record_match(at(7));
        std::thread::sleep(REPLICATION.retain_for.get());
        assert_eq!((streams.first_needed(at(7).map(|id| id.index)), streams.first_needed(Some(8))), (Some(8), None));
        drop(open);
        assert_eq!(streams.first_needed(None), Some(8), "it may connect again");
        std::thread::sleep(REPLICATION.retain_for.get());
        // The follower stays unreachable despite retries.
        let (open, _ended) = streams.open(FOLLOWER, at(7));
        assert_eq!((streams.first_needed(None), streams.end(None, 7)), (None, vec![]));
        streams.record_contact(FOLLOWER);
        assert_eq!(streams.first_needed(None), Some(8), "the follower is alive, but appends nothing");
        drop(open);
        assert!(ended.try_recv().is_err(), "the first stream was replaced");
    }

    #[test]
    fn purge_ends_only_streams_that_need_purged_entries() {
        let streams = AppendStreams::new(Duration::ZERO);
        let (open, mut ended) = streams.open(FOLLOWER, at(4));
        open.record_match(at(4));
        assert_eq!((streams.end(None, 4), streams.end(Some(5), 9)), (vec![], vec![]), "it needs entry 5");
        assert_eq!(ended.try_recv(), Ok(None));
        assert_eq!(streams.end(Some(4), 5), [FOLLOWER]);
        assert!(ended.try_recv().is_err());
        assert_eq!(streams.end(Some(4), 5), [], "a slow follower is reported once");
    }
}
