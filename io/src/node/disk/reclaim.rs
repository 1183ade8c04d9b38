//! Background defragmentation: reclaims disk space, and converts the store to the newest format.

use std::time::Duration;

use crate::node::context::NodeContext;
use crate::platform::{AsyncRuntime, Runtime};
use crate::store::RowSizeEstimate;
use crate::tuning::node::RECLAIM;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The backoff after a failed rewrite. It doubles with each failure.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(15 * 60);

/// Rewrites the store whenever a rewrite is due.
pub(crate) async fn reclaim(ctx: &NodeContext) {
    let store = &ctx.store;
    let mut retry = RETRY_MIN;
    let mut last = 0;
    for round in 1.. {
        if store.may_convert() {
            Runtime::sleep(POLL_INTERVAL).await;
        } else {
            // A new cluster converts its stores while they are empty.
            let _ = Runtime::timeout(POLL_INTERVAL, store.applied_watch().wait_until(|_| store.may_convert())).await;
        }
        let applied = store.applied().map_or(0, |last| last.index);
        let entries = applied.saturating_sub(std::mem::replace(&mut last, applied));
        let is_quiet = !RECLAIM.quiet_entries_max.is_reached_by(entries);
        let is_worst_case = RECLAIM.worst_case_every.record(round % RECLAIM.worst_case_every.get() == 0);
        let estimate = if is_worst_case { RowSizeEstimate::WorstCase } else { RowSizeEstimate::Mean };
        if is_quiet && store.may_free_much(estimate) && ctx.consensus.trigger_snapshot().await.is_err() {
            return;
        }
        if !store.is_rewrite_due() {
            continue;
        }
        match store.rewrite().await {
            Ok(()) => retry = RETRY_MIN,
            Err(_) if store.fault().is_some() => return,
            Err(error) => {
                tracing::warn!(
                    cause = %error.cause(),
                    retry_s = retry.as_secs(),
                    "the store cannot be rewritten, so it neither shrinks nor gets the newest format: check the disk \
                     and its free space"
                );
                Runtime::sleep(retry).await;
                retry = (2 * retry).min(RETRY_MAX);
            }
        }
    }
}
