//! The model of auto-compaction by age. The store marks its revision 32 times per retention period, and compacts to a
//! mark once that mark is one period old.

use std::collections::BTreeMap;
use std::time::Duration;

const MARKS_PER_PERIOD: u32 = 32;
const DEFAULT_PERIOD: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug)]
pub(super) struct RetentionModel {
    period: Duration,
    /// The revision at each marked time.
    marks: BTreeMap<Duration, u64>,
    next_mark: Duration,
    /// The revision of the last auto-compaction; 0 if there was none.
    pub(super) compacted: u64,
}

impl Default for RetentionModel {
    fn default() -> Self {
        Self { period: DEFAULT_PERIOD, marks: BTreeMap::new(), next_mark: Duration::ZERO, compacted: 0 }
    }
}

impl RetentionModel {
    pub(super) fn set_period(&mut self, seconds: u64) {
        self.period = Duration::from_secs(seconds);
        self.next_mark = Duration::ZERO;
    }

    /// Returns the revision up to which the history is compacted by age. The store is at `revision`.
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
