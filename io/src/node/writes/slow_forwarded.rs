//! The times of slow writes that other nodes have forwarded to this one. Those nodes know only how long they waited for the answer.

use std::collections::VecDeque;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use super::stopwatch::WriteTimes;
use crate::jobs::lock;

const WRITES_MAX: usize = 1024;

/// The times of slow writes that other nodes have forwarded to this one.
#[derive(Debug, Default)]
pub struct SlowForwarded {
    threshold: OnceLock<Duration>,
    /// With the index of each entry, the newest first.
    writes: Mutex<VecDeque<(u64, WriteTimes)>>,
}

impl SlowForwarded {
    /// From now on the writes are kept that take this long. Until then none is timed. Only the first call counts.
    pub fn set_threshold(&self, time: Duration) {
        self.threshold.get_or_init(|| time);
    }

    /// The latest of them, each with the index of its entry.
    pub fn writes(&self) -> Vec<(u64, WriteTimes)> {
        lock(&self.writes).iter().copied().collect()
    }

    pub(super) fn threshold(&self) -> Option<Duration> {
        self.threshold.get().copied()
    }

    pub(super) fn add(&self, index: u64, times: WriteTimes) {
        let mut writes = lock(&self.writes);
        writes.truncate(WRITES_MAX - 1);
        writes.push_front((index, times));
    }
}
