//! Detects slow log syncs so that they can be logged. A write waits only for a majority, so one slow disk has no
//! visible effect until another node is down.

use std::time::Duration;

/// A flush, including its sync, is slow above this duration. Good disks take tens of milliseconds at worst.
const SLOW: Duration = Duration::from_millis(300);
/// After this many slow flushes, each less than a minute after the one before, the disk counts as slow.
const WARN_AFTER: u32 = 3;
/// After this long without a slow flush the disk counts as fast again.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);

/// A change that is worth a log message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskSpeedChange {
    /// Flushes are slow; holds the longest duration.
    Slow(Duration),
    /// Flushes are fast again; holds the number of slow ones.
    Recovered(u32),
}

/// Counts slow flushes.
#[derive(Debug, Default)]
pub(super) struct SlowFlushes {
    count: u32,
    longest: Duration,
    /// The time since the last slow flush.
    fast_for: Duration,
}

impl SlowFlushes {
    /// Records a flush that took `took` and ended `after` the previous one.
    pub(super) fn record(&mut self, took: Duration, after: Duration) -> Option<DiskSpeedChange> {
        self.fast_for = self.fast_for.saturating_add(after);
        let is_recovered = self.fast_for >= RECOVERED_AFTER;
        if took >= SLOW {
            if is_recovered && self.count < WARN_AFTER {
                *self = Self::default();
            }
            self.count = self.count.saturating_add(1);
            self.fast_for = Duration::ZERO;
            self.longest = self.longest.max(took);
            return (self.count == WARN_AFTER).then_some(DiskSpeedChange::Slow(self.longest));
        }
        if !is_recovered || self.count == 0 {
            return None;
        }
        let SlowFlushes { count, .. } = std::mem::take(self);
        (count >= WARN_AFTER).then_some(DiskSpeedChange::Recovered(count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: Duration = Duration::from_millis(5);
    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn slow_disk_and_its_recovery_are_each_reported_once() {
        let mut flushes = SlowFlushes::default();
        let mut took = |took, after| flushes.record(took, after);
        assert_eq!((took(SECOND, SECOND), took(FAST, SECOND), took(SECOND * 2, SECOND)), (None, None, None));
        assert_eq!(took(SECOND, SECOND), Some(DiskSpeedChange::Slow(SECOND * 2)));
        assert!((0..100).all(|_| took(SECOND, SECOND).is_none()), "the disk stays slow");
        assert!((0..59).all(|_| took(FAST, SECOND).is_none()), "the disk may become slow again");
        assert_eq!(took(FAST, SECOND), Some(DiskSpeedChange::Recovered(103)));
        assert!((0..1000).all(|_| took(FAST, SECOND).is_none()));
    }

    #[test]
    fn isolated_slow_flushes_are_not_reported() {
        let mut flushes = SlowFlushes::default();
        assert!((0..100).all(|_| flushes.record(SECOND, RECOVERED_AFTER).is_none()));
    }
}
