//! Backpressure from the state machine: bounds the apply backlog, which grows while a slow command is applied.
//!
//! Consensus passes committed entries to the state machine through a channel. A full channel would block the Raft core,
//! which would then neither send nor acknowledge heartbeats, nor vote. So the channel never fills up
//! (`raft/config.rs`), and admission is limited instead:
//!
//! - A *leader* accepts no writes while its unapplied entries exceed the limit on writes in flight. It counts entries,
//!   not requests, because entries from cancelled requests and earlier leaders also wait.
//! - A *follower* receives whatever the leader commits, and may apply it more slowly. It accepts no entries while its
//!   backlog is several times that limit. Only committed entries count, because the others may need later entries to
//!   commit.

use std::time::Duration;

use quorate_core::wire::AppendRequest;

use super::WritePath;
use crate::platform::{AsyncRuntime, Runtime};
use crate::raft::log_store::LogSize;
use crate::tuning::node::FOLLOWERS;

/// Half the stream timeout of the leaders of older versions.
const BACKLOG_WAIT_MAX: Duration = Duration::from_secs(1);

/// What a stream has delivered since the last backlog check, which takes locks.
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

impl WritePath {
    /// A leader's backlog limit, equal to the limit on writes in flight.
    pub(crate) fn unapplied_max(&self) -> LogSize {
        let config = &self.ctx.config;
        LogSize { entries: config.writes_in_flight_max, bytes: config.in_flight_bytes_max() }
    }

    /// Waits until this follower's backlog has room for the request's entries. Returns `false` on a timeout; the leader
    /// then resends them.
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
        let limit = limit.times(FOLLOWERS.backlog_factor.get());
        let keeps_up = |applied| !self.ctx.log.apply_backlog(applied).exceeds(limit);
        let lags = !keeps_up(self.ctx.store.applied());
        if !FOLLOWERS.backlog_factor.record(lags) {
            return true;
        }
        let mut applied = self.ctx.store.applied_watch();
        // Shorter than the leader's stream timeout: otherwise it would open more streams, each holding its entries.
        let timeout = Duration::from_millis(self.ctx.config.transport.append_idle_ms / 2).min(BACKLOG_WAIT_MAX);
        let caught_up = applied.wait_until(|applied| keeps_up(*applied));
        matches!(Runtime::timeout(timeout, caught_up).await, Ok(Ok(_)))
    }
}
