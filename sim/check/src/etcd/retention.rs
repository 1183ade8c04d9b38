//! How long the history is. The store makes a mark after each 32nd part of the time that it keeps; when a mark is as old as that time, the history
//! begins there.

use std::collections::BTreeMap;
use std::time::Duration;

const MARKS_PER_PERIOD: u32 = 32;
/// If nobody says otherwise, it is kept for an hour.
const DEFAULT_PERIOD: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug)]
pub(super) struct RetentionModel {
    period: Duration,
    /// The revision at some times.
    marks: BTreeMap<Duration, u64>,
    next_mark: Duration,
    /// Where the history was last cut; 0 if it never was.
    pub(super) compacted: u64,
}

impl Default for RetentionModel {
    fn default() -> Self {
        Self { period: DEFAULT_PERIOD, marks: BTreeMap::new(), next_mark: Duration::ZERO, compacted: 0 }
    }
}

impl RetentionModel {
    pub(super) fn set_period(&mut self, seconds: u64) {
        (self.period, self.next_mark) = (Duration::from_secs(seconds), Duration::ZERO);
    }

    /// The revision at which the history begins for its age. The store is at `revision`.
    pub(super) fn compact_by_age(&mut self, revision: u64, now: Duration) -> u64 {
        if now >= self.next_mark {
            self.marks.insert(now, revision);
            self.next_mark = now + self.period / MARKS_PER_PERIOD;
        }
        while let Some(first) = self.marks.first_entry().filter(|first| *first.key() + self.period <= now) {
            self.compacted = self.compacted.max(first.remove());
        }
        self.compacted
    }
}
