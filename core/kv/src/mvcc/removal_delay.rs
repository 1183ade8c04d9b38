//! Delays the removal of a delete's history rows if a compaction has passed the delete while it was being swept.
//!
//! ```text
//! 'm' "delayed"   the delete's revision, u64 | optional: when the sweep had ended, u64
//! ```
//!
//! The watchers of such a delete are not behind, but they can read its events only once the sweep has ended. The delay
//! gives each node time to take a view that has them all. Older rows are removed meanwhile, and a running delay is
//! never extended, so repeated deletes cannot starve compaction. The row exists from machine version 7 on.

use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, StateRef, probe};

use super::range_tombstone::RangeTombstone;
use crate::rows::nanos;
use crate::tuning::APPLY;

pub(crate) const DELAYED: &[u8] = b"mdelayed";

/// The first revision whose rows must not be removed yet.
pub fn delayed_revision(state: &(impl StateRef + ?Sized)) -> Option<u64> {
    state.get(DELAYED)?.try_get_u64_le().ok()
}

/// To be called after a compaction to `compacted` during a sweep.
pub(crate) fn request(state: &mut dyn StateMut, compacted: u64) {
    let Some(delete) = RangeTombstone::oldest(state) else { return };
    if delete.at.main <= compacted && delayed_revision(state).is_none() {
        probe!("compaction: it passes a delete that is being swept");
        state.put(Bytes::from_static(DELAYED), Bytes::copy_from_slice(&delete.at.main.to_le_bytes()));
    }
}

/// Starts or ends the delay. To be called while nothing is being swept.
pub(crate) fn advance(state: &mut dyn StateMut, now: Duration) {
    let Some(mut row) = state.get(DELAYED) else { return };
    let revision = row.try_get_u64_le().unwrap_or_default();
    let Ok(since) = row.try_get_u64_le().map(Duration::from_nanos) else {
        let started = [revision, nanos(now)].map(u64::to_le_bytes).concat();
        return state.put(Bytes::from_static(DELAYED), started.into());
    };
    // A row from a backup must not delay a cluster whose time is earlier.
    if APPLY.compaction_delay.record(now.abs_diff(since) >= APPLY.compaction_delay.get()) {
        state.delete(DELAYED);
    }
}
