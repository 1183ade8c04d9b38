//! Commits the store of an idle node, so that the log is not the only copy of the latest writes.

use std::time::Duration;

use quorate_core::probe;

use super::SpaceTracker;
use crate::node::context::NodeContext;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::tuning::node::IDLE_COMMIT;

/// A node is idle if it has applied nothing between two polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A commit writes several times as much as one entry does to the log. So a trickle of writes does not get a commit
/// after each: the entries must be many, or the previous commit long ago.
pub(crate) async fn commit_when_idle(ctx: &NodeContext, space: &SpaceTracker) {
    let mut previous = None;
    let mut committed_at = Moment::now();
    loop {
        Runtime::sleep(POLL_INTERVAL).await;
        let (applied, dirty_bytes) = ctx.store.progress();
        let is_idle = std::mem::replace(&mut previous, applied) == applied;
        // Entries that only advance the time are not worth a commit. A full disk has its own commits: see
        // `LogCompactor::purge_for_space`.
        if !is_idle || dirty_bytes == 0 || space.disk_full() {
            continue;
        }
        let durable = ctx.store.durable().map_or(0, |last| last.index);
        let entries = applied.map_or(0, |last| last.index.saturating_sub(durable));
        if IDLE_COMMIT.entries_min.is_reached_by(entries) || IDLE_COMMIT.pause.is_reached_by(committed_at.elapsed()) {
            probe!("store: an idle node commits");
            committed_at = Moment::now();
            if ctx.consensus.trigger_snapshot().await.is_err() {
                return;
            }
        }
    }
}
