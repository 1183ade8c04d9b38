//! The streams on which followers get the entries of this node's log, and what each follower still needs.
//!
//! openraft purges the log up to a wanted index, or not at all: not while a stream needs one of these entries. If that stream ends, all of
//! them count as purged, and its follower gets a snapshot. So a node asks only for what no stream needs. A follower that needs more than a log
//! may hold is too slow: its stream is ended, or the log would grow as long as clients write.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant};
use quorate_core::{LogId, NodeId};

use crate::jobs::lock;

/// How long entries stay at least that a follower needs whose stream has ended: it may only have lost its connection.
const KEPT_FOR: Duration = Duration::from_millis(500);
/// After so many heartbeats without an answer a follower is gone.
const HEARTBEATS: u32 = 3;

/// The append streams of a node. Clones share them.
pub(crate) struct AppendStreams<R: AsyncRuntime>(Arc<Mutex<Followers<R>>>);

struct Followers<R: AsyncRuntime> {
    kept_for: Duration,
    /// How many streams there have been.
    opened: u64,
    of: BTreeMap<NodeId, Follower<R>>,
}

/// What is known of a follower, and of the last stream to it.
struct Follower<R: AsyncRuntime> {
    /// The first entry that it needs.
    next: u64,
    number: u64,
    /// Dropping it ends the stream. `None` if that has ended.
    end: Option<oneshot::Sender<()>>,
    /// The follower has answered on this stream: it is there.
    has_answered: bool,
    /// When it last answered a heartbeat, or a stream ended on which it had answered, or the first one began.
    seen_at: R::Instant,
}

impl<R: AsyncRuntime> Follower<R> {
    fn is_there(&self) -> bool {
        self.end.is_some() && self.has_answered
    }
}

/// A stream that is open, until this is dropped.
pub(crate) struct OpenStream<R: AsyncRuntime> {
    all: AppendStreams<R>,
    to: NodeId,
    number: u64,
}

impl<R: AsyncRuntime> Clone for AppendStreams<R> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<R: AsyncRuntime> fmt::Debug for AppendStreams<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(lock(&self.0).of.iter().map(|(to, progress)| (to, progress.next))).finish()
    }
}

fn after(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index.saturating_add(1))
}

impl<R: AsyncRuntime> AppendStreams<R> {
    /// Those of a leader that sends its heartbeats so often.
    pub(crate) fn new(heartbeat: Duration) -> Self {
        let kept_for = KEPT_FOR.max(heartbeat.saturating_mul(HEARTBEATS));
        Self(Arc::new(Mutex::new(Followers { kept_for, opened: 0, of: BTreeMap::new() })))
    }

    /// The follower has answered a heartbeat. It is there, though it may take no entries now: its disk is full, or it has many to apply.
    pub(crate) fn hears_from(&self, follower: NodeId) {
        if let Some(progress) = lock(&self.0).of.get_mut(&follower) {
            progress.seen_at = R::Instant::now();
        }
    }

    /// A stream to a follower begins after `prev`. It has to end when the receiver completes.
    pub(crate) fn open(&self, to: NodeId, prev: Option<LogId>) -> (OpenStream<R>, oneshot::Receiver<()>) {
        let (end, ended) = oneshot::channel();
        let mut followers = lock(&self.0);
        followers.opened += 1;
        let number = followers.opened;
        let seen_at = followers.of.get(&to).map_or_else(R::Instant::now, |before| before.seen_at);
        followers.of.insert(to, Follower { next: after(prev), number, end: Some(end), has_answered: false, seen_at });
        (OpenStream { all: self.clone(), to, number }, ended)
    }

    /// The first entry after `gone` that a follower needs which is there, or was a moment ago.
    pub(crate) fn first_needed(&self, gone: Option<u64>) -> Option<u64> {
        let followers = lock(&self.0);
        let present = followers.of.values().filter(|it| it.is_there() || it.seen_at.elapsed() < followers.kept_for);
        present.map(|progress| progress.next).filter(|next| Some(*next) > gone).min()
    }

    /// The first entry that this follower needs, if it is there.
    pub(crate) fn needed_by(&self, to: NodeId) -> Option<u64> {
        lock(&self.0).of.get(&to).filter(|progress| progress.is_there()).map(|progress| progress.next)
    }

    /// Ends the streams that need an entry after `purged` and up to `upto`. Returns their followers, except those that are not there.
    pub(crate) fn end(&self, purged: Option<u64>, upto: u64) -> Vec<NodeId> {
        let mut too_slow = Vec::new();
        for (to, progress) in &mut lock(&self.0).of {
            if Some(progress.next) > purged && progress.next <= upto {
                too_slow.extend(progress.is_there().then_some(*to));
                progress.end = None;
            }
        }
        too_slow
    }
}

impl<R: AsyncRuntime> OpenStream<R> {
    /// The follower has everything up to this entry.
    pub(crate) fn has(&self, last: Option<LogId>) {
        if let Some(progress) = lock(&self.all.0).of.get_mut(&self.to).filter(|it| it.number == self.number) {
            progress.next = progress.next.max(after(last));
            progress.has_answered = true;
        }
    }
}

impl<R: AsyncRuntime> Drop for OpenStream<R> {
    fn drop(&mut self) {
        if let Some(progress) = lock(&self.all.0).of.get_mut(&self.to).filter(|it| it.number == self.number) {
            progress.end = None;
            if progress.has_answered {
                progress.seen_at = R::Instant::now();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tokio::TokioRuntime;

    const FOLLOWER: NodeId = NodeId(2);

    fn at(index: u64) -> Option<LogId> {
        Some(LogId::new(1, index))
    }

    #[test]
    fn a_follower_that_is_there_is_waited_for_and_one_that_is_gone_is_not() {
        let streams = AppendStreams::<TokioRuntime>::new(Duration::ZERO);
        let (open, mut ended) = streams.open(FOLLOWER, at(4));
        open.has(at(7));
        std::thread::sleep(KEPT_FOR);
        assert_eq!((streams.first_needed(at(7).map(|id| id.index)), streams.first_needed(Some(8))), (Some(8), None));
        drop(open);
        assert_eq!(streams.first_needed(None), Some(8), "it may connect again");
        std::thread::sleep(KEPT_FOR);
        // It cannot be reached, however often that is tried.
        let (open, _ended) = streams.open(FOLLOWER, at(7));
        assert_eq!((streams.first_needed(None), streams.end(None, 7)), (None, vec![]));
        streams.hears_from(FOLLOWER);
        assert_eq!(streams.first_needed(None), Some(8), "it is there, and takes no entries");
        drop(open);
        assert!(ended.try_recv().is_err(), "the first stream was replaced");
    }

    #[test]
    fn only_a_stream_that_needs_what_goes_is_ended() {
        let streams = AppendStreams::<TokioRuntime>::new(Duration::ZERO);
        let (open, mut ended) = streams.open(FOLLOWER, at(4));
        open.has(at(4));
        assert_eq!((streams.end(None, 4), streams.end(Some(5), 9)), (vec![], vec![]), "it needs entry 5");
        assert_eq!(ended.try_recv(), Ok(None));
        assert_eq!(streams.end(Some(4), 5), [FOLLOWER]);
        assert!(ended.try_recv().is_err());
        assert_eq!(streams.end(Some(4), 5), [], "it is told once");
    }
}
