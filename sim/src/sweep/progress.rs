//! Prints the progress of a sweep every few seconds.

use std::time::{Duration, Instant};

const PRINT_INTERVAL: Duration = Duration::from_secs(5);

/// The progress of one sweep.
pub(super) struct SweepProgress {
    total: u64,
    time_max: Option<Duration>,
    pub(super) failed: u64,
    started: Instant,
    printed: Duration,
}

#[expect(clippy::disallowed_methods, reason = "a sweep is outside of every run: it may read the clock")]
impl SweepProgress {
    /// For this many seeds, or fewer if they take longer than `time_max`.
    pub(super) fn new(total: u64, time_max: Option<Duration>) -> Self {
        Self { total, time_max, failed: 0, started: Instant::now(), printed: Duration::ZERO }
    }

    pub(super) fn report(&mut self, done: u64) {
        let elapsed = self.started.elapsed();
        if elapsed - self.printed < PRINT_INTERVAL && done < self.total {
            return;
        }
        self.printed = elapsed;
        eprintln!("{}", self.line(done, elapsed));
    }

    fn line(&self, done: u64, elapsed: Duration) -> String {
        let rate = done as f64 / elapsed.as_secs_f64().max(1e-9);
        let left = (self.total - done) as f64 / rate;
        let left = self.time_max.map_or(left, |most| left.min(most.saturating_sub(elapsed).as_secs_f64()));
        let Self { total, failed, .. } = self;
        format!("{done} of {total} seeds, {failed} failed, {rate:.1} seeds/s, {left:.0} s left")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_time_follows_the_rate_or_the_time_limit() {
        let line = SweepProgress::new(1_000, None).line(100, Duration::from_secs(10));
        assert_eq!(line, "100 of 1000 seeds, 0 failed, 10.0 seeds/s, 90 s left");
        let line = SweepProgress::new(1_000, Some(Duration::from_secs(60))).line(100, Duration::from_secs(10));
        assert_eq!(line, "100 of 1000 seeds, 0 failed, 10.0 seeds/s, 50 s left");
    }
}
