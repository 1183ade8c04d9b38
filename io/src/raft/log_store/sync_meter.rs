//! Measures the syncs of the log, including the one in flight: a hung disk completes none.

use std::ops::Sub;
use std::time::Duration;

use quorate_core::log::WriteStep;

/// The latest flushes of a log. `I` is an instant.
pub(crate) struct SyncMeter<I> {
    /// When the last flush started or ended.
    changed_at: I,
    /// When a sync of another file last showed that the disk works.
    other_sync_at: I,
    /// The number of syncs in the flush that is in flight.
    in_flight: Option<u32>,
    /// The time for one sync in the last flush, and in the one before it.
    last: Duration,
    previous: Duration,
}

impl<I: Copy + Ord + Sub<Output = Duration>> SyncMeter<I> {
    pub(super) fn new(now: I) -> Self {
        Self { changed_at: now, other_sync_at: now, in_flight: None, last: Duration::ZERO, previous: Duration::ZERO }
    }

    pub(super) fn start_flush(&mut self, steps: &[WriteStep], now: I) {
        let syncs = steps.iter().map(|step| match step {
            // The file and its directory.
            WriteStep::Create { .. } => 2,
            WriteStep::Sync { .. } => 1,
            _ => 0,
        });
        self.in_flight = Some(syncs.sum::<u32>().max(1));
        self.changed_at = now;
    }

    pub(super) fn end_flush(&mut self, now: I) {
        let Some(syncs) = self.in_flight.take() else { return };
        self.previous = self.last;
        self.last = self.elapsed(now) / syncs;
        self.changed_at = now;
    }

    /// Records a completed sync outside of the log, which takes the place of a probe.
    pub(super) fn record_other_sync(&mut self, now: I) {
        self.other_sync_at = now;
    }

    /// The latency of a sync. One slow flush does not make a slow disk, so this is the faster of the last two.
    pub(crate) fn latency(&self) -> Duration {
        self.last.min(self.previous)
    }

    /// How long the sync in flight has waited, assuming that the other syncs of its flush took the usual time.
    pub(crate) fn waiting(&self, now: I) -> Duration {
        self.in_flight.map_or(Duration::ZERO, |syncs| self.elapsed(now).saturating_sub(self.latency() * (syncs - 1)))
    }

    /// How long no flush has been in flight, and no other sync has completed.
    pub(super) fn idle_for(&self, now: I) -> Duration {
        if self.in_flight.is_some() {
            return Duration::ZERO;
        }
        self.elapsed(now).min(now.max(self.other_sync_at) - self.other_sync_at)
    }

    fn elapsed(&self, now: I) -> Duration {
        now.max(self.changed_at) - self.changed_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: WriteStep = WriteStep::Sync { segment: 1 };

    #[test]
    fn slow_disk_takes_two_flushes_to_notice_and_a_hung_one_none() {
        let ms = Duration::from_millis;
        let mut meter = SyncMeter::new(ms(0));
        meter.start_flush(&[SYNC], ms(0));
        meter.end_flush(ms(500));
        assert_eq!((meter.latency(), meter.waiting(ms(900)), meter.idle_for(ms(900))), (ms(0), ms(0), ms(400)));
        meter.record_other_sync(ms(800));
        assert_eq!(meter.idle_for(ms(900)), ms(100));
        meter.start_flush(&[SYNC, SYNC], ms(1_000));
        meter.end_flush(ms(2_200));
        assert_eq!(meter.latency(), ms(500));
        meter.start_flush(&[SYNC, SYNC, SYNC], ms(3_000));
        assert_eq!([4_400, 64_000].map(|now| meter.waiting(ms(now))), [ms(400), ms(60_000)]);
        assert_eq!(meter.idle_for(ms(64_000)), ms(0));
    }
}
