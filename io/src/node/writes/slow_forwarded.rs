//! The latency breakdown of slow forwarded writes. The forwarding nodes know only the total time.

use std::collections::VecDeque;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use super::stopwatch::WriteTimes;
use crate::sync::lock;

const WRITES_MAX: usize = 1024;

/// The latency breakdown of the slow writes that other nodes have forwarded to this one.
#[derive(Debug, Default)]
pub struct SlowForwarded {
    threshold: OnceLock<Duration>,
    /// Keyed by log index, newest first.
    writes: Mutex<VecDeque<(u64, WriteTimes)>>,
}

impl SlowForwarded {
    /// Starts to record writes that take at least `time`. Until then none is timed. Only the first call has an effect.
    pub fn set_threshold(&self, time: Duration) {
        self.threshold.get_or_init(|| time);
    }

    /// The latest slow writes, each with its log index.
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
