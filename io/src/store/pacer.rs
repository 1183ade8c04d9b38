//! Spreads a commit over time, like a PostgreSQL checkpoint. At full speed, a commit would take disk and CPU from
//! concurrent writes.
//!
//! After each slice of output, a commit compares its progress with the growth of the active layer. If it is ahead, it
//! syncs the slice and pauses. It never pauses when it is behind, or on an idle node.

use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use crate::sync::lock;

/// The cost of a slice. A byte costs 1.
const SLICE_COST: u64 = 1 << 20;
/// The additional cost of a random write.
pub(super) const SEEK_COST: u64 = 8 << 10;
const PAUSE: Duration = Duration::from_millis(20);
/// The limit on one commit's total pause time, spread over its length. Pauses block the worker's other jobs.
const PAUSED_MAX: Duration = Duration::from_secs(5);

/// The inputs that determine the pace of one commit.
pub(crate) struct PacerSchedule {
    /// The size of the layer being committed.
    pub(crate) frozen_bytes: u64,
    /// The layer size that triggers a commit.
    pub(crate) dirty_bytes_max: u64,
    /// Returns the current size of the active layer.
    pub(crate) active_bytes: Box<dyn Fn() -> u64 + Send>,
    pub(crate) sleep: Box<dyn Fn(Duration) + Send>,
}

impl PacerSchedule {
    /// The active layer's size by which the commit should end: halfway to the next commit, or earlier if it began late.
    fn deadline_bytes(&self) -> u64 {
        let late = self.frozen_bytes.saturating_sub(self.dirty_bytes_max);
        ((self.frozen_bytes - late) / 2).saturating_sub(late)
    }
}

/// Paces the commits of one index.
#[derive(Default)]
pub(super) struct Pacer(Mutex<PacerState>);

#[derive(Default)]
struct PacerState {
    /// `None` between commits.
    schedule: Option<PacerSchedule>,
    /// The cost per layer byte of the last large commit, used as the estimate for the current one.
    amplification: f64,
    cost: u64,
    /// The active layer's size after the previous slice.
    active_bytes: u64,
    paused: Duration,
}

impl Pacer {
    /// Takes over the estimate of the index that this one replaces.
    pub(super) fn inherit(&self, replaced: &Self) {
        let amplification = lock(&replaced.0).amplification;
        lock(&self.0).amplification = amplification;
    }

    /// Runs a commit, and also returns how long it paused.
    pub(super) fn pace<T>(&self, schedule: PacerSchedule, commit: impl FnOnce() -> T) -> (T, Duration) {
        let frozen_bytes = schedule.frozen_bytes;
        let active_bytes = (schedule.active_bytes)();
        let amplification = lock(&self.0).amplification.max(1.0);
        *lock(&self.0) = PacerState { schedule: Some(schedule), amplification, active_bytes, ..PacerState::default() };
        let committed = commit();
        let mut state = lock(&self.0);
        state.schedule = None;
        if state.cost.min(frozen_bytes) >= SLICE_COST {
            state.amplification = state.cost as f64 / frozen_bytes as f64;
        }
        (committed, state.paused)
    }

    /// Counts a write. If it completes a slice ahead of the schedule, calls `sync` and pauses.
    pub(super) fn charge<E>(&self, cost: u64, sync: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        let state = &mut *lock(&self.0);
        let Some(schedule) = &state.schedule else { return Ok(()) };
        let completes_slice = state.cost % SLICE_COST + cost >= SLICE_COST;
        state.cost += cost;
        if !completes_slice {
            return Ok(());
        }
        let before = std::mem::replace(&mut state.active_bytes, (schedule.active_bytes)());
        let progress = (state.cost as f64 / state.amplification / schedule.frozen_bytes as f64).min(1.0);
        let is_ahead = (state.active_bytes as f64) < progress * schedule.deadline_bytes() as f64;
        if is_ahead && state.active_bytes != before && state.paused < PAUSED_MAX.mul_f64(progress) {
            sync()?;
            (schedule.sleep)(PAUSE);
            state.paused += PAUSE;
        }
        Ok(())
    }
}

impl fmt::Debug for Pacer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pacer")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Commits a layer in 5 ms slices, with a 100 MiB threshold. Returns the pauses and the MiB applied meanwhile.
    fn commit(pacer: &Pacer, frozen_mib: u64, slices: u64, applied_mib_per_s: u64) -> (u32, u64) {
        let now_ms = Arc::new(AtomicU64::new(0));
        let read = now_ms.clone();
        let advanced = now_ms.clone();
        let mut syncs = 0;
        let schedule = PacerSchedule {
            frozen_bytes: frozen_mib * MIB,
            dirty_bytes_max: 100 * MIB,
            active_bytes: Box::new(move || read.load(Relaxed) * applied_mib_per_s * MIB / 1_000),
            sleep: Box::new(move |pause| _ = advanced.fetch_add(pause.as_millis() as u64, Relaxed)),
        };
        let ((), paused) = pacer.pace(schedule, || {
            for _ in 0..slices {
                now_ms.fetch_add(5, Relaxed);
                let mut sync = || {
                    syncs += 1;
                    Ok::<_, ()>(())
                };
                (0..4).try_for_each(|_| pacer.charge(SLICE_COST / 4, &mut sync)).unwrap();
            }
        });
        assert_eq!(paused, PAUSE * syncs);
        assert_eq!(pacer.charge(SLICE_COST, || Err(())), Ok(()), "only commits are paced");
        (syncs, now_ms.load(Relaxed) * applied_mib_per_s / 1_000)
    }

    #[test]
    fn a_commit_pauses_only_while_it_is_ahead_of_writes_that_continue() {
        let at = |rate| commit(&Pacer::default(), 100, 100, rate);
        assert_eq!([0, 10, 50, 200].map(at), [(0, 0), (100, 25), (25, 50), (0, 100)]);
    }

    #[test]
    fn the_last_large_commit_predicts_the_cost() {
        let pacer = Pacer::default();
        assert_eq!([400, 0, 400].map(|slices| commit(&pacer, 100, slices, 20).1), [80, 0, 50]);
        let rewritten = Pacer::default();
        rewritten.inherit(&pacer);
        assert_eq!(commit(&rewritten, 100, 400, 20).1, 50);
    }

    #[test]
    fn the_first_half_of_a_long_commit_gets_half_of_the_pauses() {
        let pacer = Pacer::default();
        assert_eq!([1_000, 500].map(|slices| PAUSE * commit(&pacer, 100, slices, 1).0), [PAUSED_MAX, PAUSED_MAX / 2]);
    }

    #[test]
    fn a_late_commit_does_not_pause_and_a_long_one_stops_pausing() {
        assert_eq!(commit(&Pacer::default(), 150, 150, 1).0, 0);
        assert_eq!(PAUSE * commit(&Pacer::default(), 100, 1_000, 1).0, PAUSED_MAX);
    }
}
