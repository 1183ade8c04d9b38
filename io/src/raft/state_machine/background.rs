//! The budget for background work: rewrites, file removal, backups, snapshot transfers, the scrubber, and the ticks
//! that work off a backlog.
//!
//! A job works in steps. Each step adds to the node's *debt*: its duration, times a factor that grows with the time
//! that writes currently wait on this node. The debt falls with the clock, and a job pauses until it is paid. So the
//! jobs of a node share one budget however many overlap, and take only their shortest pauses while no write waits.
//!
//! A job's pause is also bounded by a multiple of its own step, so every job keeps a share of the time. Only a removal
//! occupies a worker while it pauses, so a backup to a stalled client delays nothing.
//!
//! Store commits are outside this budget: they have a deadline, and `store/pacer.rs` spreads them up to it. The delay
//! that they cause to writes makes the other jobs yield. A commit waits at most for the rest of one removal's pause.

use std::io;
use std::ops::Sub;
use std::sync::Arc;
use std::time::Duration;

use super::StateMachineStore;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::sync::lock;
use crate::tuning::storage::BACKGROUND;

/// The highest multiple of a step's duration that it adds to the debt.
const FACTOR_MAX: u32 = 7;

/// A kind of background job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackgroundKind {
    /// A snapshot for a member.
    Transfer,
    /// Ticks that expire leases, sweep deletes and remove compacted rows.
    Ticks,
    /// An automatic defragmentation.
    Rewrite,
    /// Freeing the space of obsolete files.
    Removal,
    /// A snapshot for a client, or a base for the archive.
    Backup,
    /// The upload of the log to the archive.
    LogArchive,
    /// The scrubber, which also has a rate of its own.
    Scrub,
}

impl BackgroundKind {
    /// The shortest and the longest pause after this much work.
    fn pause_bounds(self, worked: Duration) -> (Duration, Duration) {
        match self {
            // These must be faster than the writes, or the cluster lacks a replica, or the archive gets a gap.
            Self::Transfer | Self::LogArchive => (Duration::ZERO, worked),
            // Linearizable reads queue behind a tick, too. Clients wait for expiries and sweeps.
            Self::Ticks => (worked, 3 * worked),
            // Commits share its worker, and nobody waits for it. A long pause would lengthen its next step.
            Self::Rewrite => (worked.min(BACKGROUND.pause_max.get()), FACTOR_MAX * worked),
            // It pauses on the store's worker, so a commit may wait for the rest of one pause.
            Self::Removal => (Duration::ZERO, 3 * worked),
            Self::Backup | Self::Scrub => (Duration::ZERO, FACTOR_MAX * worked),
        }
    }
}

/// The time for which a node's background jobs have yet to pause. `I` is an instant.
pub(super) struct BackgroundDebt<I> {
    debt: Duration,
    charged_at: I,
}

impl<I: Copy + Ord + Sub<Output = Duration>> BackgroundDebt<I> {
    pub(super) fn new(now: I) -> Self {
        Self { debt: Duration::ZERO, charged_at: now }
    }

    /// Adds work that has just ended, while writes waited for `write_delay`. Returns the pause of its job.
    fn charge(&mut self, kind: BackgroundKind, worked: Duration, write_delay: Duration, now: I) -> Duration {
        let now = now.max(self.charged_at);
        let unpaid = self.debt.saturating_sub(now - self.charged_at);
        let factor = write_delay.div_duration_f64(BACKGROUND.delay_per_factor.get()).min(FACTOR_MAX.into());
        BACKGROUND.delay_per_factor.record(factor >= 1.0);
        self.debt = BACKGROUND.pause_max.limit(unpaid + worked.mul_f64(factor));
        self.charged_at = now;
        let (shortest, longest) = kind.pause_bounds(worked);
        self.debt.clamp(shortest, longest)
    }
}

/// A background job of a node.
pub struct BackgroundJob {
    store: StateMachineStore,
    kind: BackgroundKind,
    /// The duration of the steps since the last pause.
    worked: Duration,
}

impl BackgroundJob {
    /// Charges a step, and pauses if the budget requires it.
    pub(crate) async fn pause_after(&mut self, step: Duration) {
        self.worked += step;
        self.pause().await;
    }

    /// Pauses for the previous steps if the budget requires it, and then runs a step on a blocking thread.
    ///
    /// # Errors
    /// The step has panicked, or the runtime is shutting down.
    pub async fn run<T: Send + 'static>(&mut self, step: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        self.pause().await;
        // Timed on its thread: the wait for the caller's runtime is not this job's work.
        let timed = move || {
            let started = Moment::now();
            let output = step();
            (output, started.elapsed())
        };
        let (output, took) = Runtime::spawn_blocking(timed).await?;
        self.worked += took;
        Ok(output)
    }

    /// [Runs](Self::run) a step of `reader`, which it then returns. A step that fails on a corrupt value is repeated
    /// once the value is repaired.
    ///
    /// # Errors
    /// As [`run`](Self::run). The error of the step is the inner one.
    pub async fn read<R: Send + 'static, T: Send + 'static>(
        &mut self,
        mut reader: R,
        step: fn(&mut R) -> io::Result<T>,
    ) -> io::Result<(io::Result<T>, R)> {
        loop {
            let output;
            (output, reader) = self.run(move || (step(&mut reader), reader)).await?;
            let Err(error) = output else { return Ok((output, reader)) };
            if let Err(error) = self.store.wait_for_repair(error).await {
                return Ok((Err(error), reader));
            }
        }
    }

    async fn pause(&mut self) {
        if !BACKGROUND.slice.is_reached_by(self.worked) {
            return;
        }
        let worked = std::mem::take(&mut self.worked);
        let pause = self.store.charge_background(self.kind, worked);
        if !pause.is_zero() {
            Runtime::sleep(pause).await;
        }
    }
}

impl StateMachineStore {
    pub(crate) fn background_job(&self, kind: BackgroundKind) -> BackgroundJob {
        BackgroundJob { store: self.clone(), kind, worked: Duration::ZERO }
    }

    /// Subjects the removal of files to the budget. The last view of a file starts it, so no task drives it.
    pub(super) fn pace_file_removal(&self) {
        let Some(disk) = &self.inner.disk else { return };
        let inner = Arc::downgrade(&self.inner);
        disk.store_dir.jobs.set_pause_policy(move |worked| match inner.upgrade() {
            Some(inner) => Self { inner }.charge_background(BackgroundKind::Removal, worked),
            None => Duration::ZERO,
        });
    }

    /// Charges work that has just ended, and returns the pause of its job.
    fn charge_background(&self, kind: BackgroundKind, worked: Duration) -> Duration {
        let write_delay = self.write_delay();
        lock(&self.inner.background).charge(kind, worked, write_delay, Moment::now())
    }

    /// How long writes have been waiting for this node's disk and state machine. Waits for peers do not count, because
    /// a pause would not shorten them.
    fn write_delay(&self) -> Duration {
        let Some(log) = &self.inner.owner.log else { return Duration::ZERO };
        let now = Moment::now();
        let for_sync = log.syncs().map_or(Duration::ZERO, |syncs| syncs.waiting(now));
        let next = self.applied().map_or(0, |last| last.index + 1);
        let committed_at = log.timeline().committed_at(next);
        let needed_at = committed_at.and_then(|at| Some(at).max(self.inner.demand.rest_end()));
        let for_apply = needed_at.map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        for_sync + for_apply
    }
}

#[cfg(test)]
mod tests {
    use super::BackgroundKind::{Backup, LogArchive, Removal, Rewrite, Ticks, Transfer};
    use super::*;

    const STEP: Duration = Duration::from_millis(5);
    const RUN: Duration = Duration::from_secs(60);

    /// Runs jobs side by side while writes wait for `delay_ms`. Returns the percentage of the time that each works.
    fn shares<const JOBS: usize>(kinds: [BackgroundKind; JOBS], delay_ms: u64) -> [u128; JOBS] {
        let mut debt = BackgroundDebt::new(Duration::ZERO);
        let mut step_ends = [STEP; JOBS];
        let mut worked = [Duration::ZERO; JOBS];
        while let Some(job) = (0..JOBS).filter(|job| step_ends[*job] <= RUN).min_by_key(|job| step_ends[*job]) {
            let pause = debt.charge(kinds[job], STEP, Duration::from_millis(delay_ms), step_ends[job]);
            step_ends[job] += pause + STEP;
            worked[job] += STEP;
        }
        worked.map(|worked| 100 * worked.as_millis() / RUN.as_millis())
    }

    #[test]
    fn a_job_yields_more_the_longer_writes_wait() {
        assert_eq!([0, 1, 3, 7, 1_000].map(|delay_ms| shares([Backup], delay_ms)[0]), [100, 50, 25, 12, 12]);
    }

    #[test]
    fn jobs_that_overlap_share_the_budget() {
        let together: u128 = shares([Backup, Backup, Rewrite], 2).iter().sum();
        assert_eq!(shares([Backup], 2), [33]);
        assert!((33..=50).contains(&together), "{together} %");
    }

    #[test]
    fn every_job_keeps_its_share_however_long_writes_wait() {
        assert_eq!(shares([Transfer, LogArchive, Ticks, Removal, Rewrite, Backup], 1_000), [50, 50, 25, 25, 12, 12]);
    }

    #[test]
    fn without_writes_only_ticks_and_rewrites_pause() {
        assert_eq!(shares([Transfer, Ticks, Rewrite, Backup], 0), [100, 50, 50, 100]);
    }

    #[test]
    fn the_debt_of_a_stall_ends_soon_after_it() {
        let secs = Duration::from_secs;
        let mut debt = BackgroundDebt::new(Duration::ZERO);
        assert_eq!(debt.charge(Rewrite, secs(30), secs(30), secs(30)), Duration::from_millis(500));
        assert_eq!(debt.charge(Backup, STEP, Duration::ZERO, secs(31)), Duration::ZERO);
    }
}
