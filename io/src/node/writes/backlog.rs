//! Limits what waits for the state machine. It may take seconds for a command, and the entries after that one wait.
//!
//! Consensus hands committed entries to the state machine through a channel. If that were full, the core would wait: it would
//! send no heartbeats, answer none, and not vote. So the channel has room for whatever comes (`raft/config.rs`), and less is let in:
//!
//! - A *leader* takes no writes while more entries of its log are not applied than writes may be under way. Entries are counted, not
//!   requests: those of clients that have given up, and of earlier leaders, wait as well.
//! - A *follower* is given whatever the leader commits, and may apply it more slowly. It takes no entries while several times as many
//!   wait here. Only committed ones count, since others may need the next entries to be committed.

use std::time::Duration;

use quorate_core::wire::AppendRequest;

use super::WritePath;
use crate::platform::{AsyncRuntime, Platform, WatchReceiver};
use crate::raft::log_store::LogSize;

/// At a follower this many times as many entries may wait as at a leader: a follower that applies as fast as the leader never refuses
/// any, and does not keep the leader from a quorum.
const FOLLOWER_FACTOR: usize = 4;

/// What a stream has brought since this node last checked whether it keeps up: a check takes locks.
pub(crate) struct UncheckedAppends(LogSize);

impl UncheckedAppends {
    /// For a new stream, whose first entries are checked.
    pub(crate) fn new() -> Self {
        Self(LogSize { entries: usize::MAX, bytes: usize::MAX })
    }

    fn add(&mut self, request: &AppendRequest) {
        let bytes = request.entries.iter().map(AppendRequest::entry_bytes).sum();
        self.0.entries = self.0.entries.saturating_add(request.entries.len());
        self.0.bytes = self.0.bytes.saturating_add(bytes);
    }
}

impl<P: Platform> WritePath<P> {
    /// How many entries may wait at a leader: as many as writes may be under way.
    pub(crate) fn unapplied_max(&self) -> LogSize {
        let config = &self.ctx.config;
        LogSize { entries: config.writes_in_flight_max, bytes: config.in_flight_bytes_max() }
    }

    /// Waits until this follower has applied enough to take the entries of a request. `false`: that takes too long, and the leader has
    /// to send them again.
    pub(crate) async fn wait_for_capacity(&self, request: &AppendRequest, unchecked: &mut UncheckedAppends) -> bool {
        if request.entries.is_empty() {
            return true;
        }
        unchecked.add(request);
        let limit = self.unapplied_max();
        if !unchecked.0.exceeds(limit) {
            return true;
        }
        *unchecked = UncheckedAppends(LogSize { entries: 0, bytes: 0 });
        let limit = limit.times(FOLLOWER_FACTOR);
        let keeps_up = |applied| !self.ctx.log.apply_backlog(applied).exceeds(limit);
        if keeps_up(self.ctx.store.applied()) {
            return true;
        }
        let mut applied = self.ctx.store.applied_watch();
        // Sooner than the leader gives the stream up: otherwise it would begin another one, and each would hold what it has brought.
        let timeout = Duration::from_millis(self.ctx.config.transport.append_idle_ms / 2);
        let caught_up = applied.wait_until(|applied| keeps_up(*applied));
        matches!(P::Runtime::timeout(timeout, caught_up).await, Ok(Ok(_)))
    }
}
