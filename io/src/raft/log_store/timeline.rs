//! Records when recent entries became durable and committed, to explain afterwards what a slow write waited for. There
//! is one record per batch, so writes pay nothing.

use std::collections::VecDeque;
use std::ops::Sub;
use std::time::Duration;

/// How many flushes and how many commits are retained.
const RECORDS_MAX: usize = 1024;

/// Recent flushes and commits. `I` is an instant.
pub(crate) struct LogTimeline<I> {
    flushes: VecDeque<FlushRecord<I>>,
    /// Each commit index and when it was reached.
    commits: VecDeque<(u64, I)>,
}

struct FlushRecord<I> {
    /// The last index in the flush, if any.
    last_index: Option<u64>,
    started: I,
    /// `None` while the flush is in flight.
    ended: Option<I>,
}

impl<I> Default for LogTimeline<I> {
    fn default() -> Self {
        Self { flushes: VecDeque::new(), commits: VecDeque::new() }
    }
}

impl<I: Copy + Ord + Sub<Output = Duration>> LogTimeline<I> {
    pub(super) fn start_flush(&mut self, last_index: Option<u64>, now: I) {
        push_bounded(&mut self.flushes, FlushRecord { last_index, started: now, ended: None });
    }

    pub(super) fn end_flush(&mut self, now: I) {
        if let Some(flush) = self.flushes.back_mut() {
            flush.ended = Some(now);
        }
    }

    pub(super) fn record_commit(&mut self, index: u64, now: I) {
        push_bounded(&mut self.commits, (index, now));
    }

    /// When this node learned that an entry is committed.
    pub(crate) fn committed_at(&self, index: u64) -> Option<I> {
        self.commits.get(self.commits.partition_point(|(last, _)| *last < index)).map(|(_, at)| *at)
    }

    /// How long between `from` and `until` an entry waited for its own flush and the previous one. Zero if it was not
    /// durable by then, because other nodes committed it. Without an index, uses the last entry, durable or not.
    pub(crate) fn flush_wait(&self, index: Option<u64>, from: I, until: I) -> Duration {
        let own = match index {
            None => self.flushes.len().checked_sub(1),
            Some(_) => {
                // After a truncation, an earlier flush has the same index.
                let first = self.flushes.partition_point(|flush| flush.started < from);
                let has_it =
                    |flush: &FlushRecord<I>| flush.last_index >= index && flush.ended.is_some_and(|at| at <= until);
                self.flushes.range(first..).position(has_it).map(|later| first + later)
            }
        };
        let within = |flush: &FlushRecord<I>| {
            let started = flush.started.max(from);
            let ended = flush.ended.unwrap_or(until).min(until);
            ended.max(started) - started
        };
        own.map_or(Duration::ZERO, |own| self.flushes.range(own.saturating_sub(1)..=own).map(within).sum())
    }
}

fn push_bounded<T>(list: &mut VecDeque<T>, new: T) {
    if list.len() == RECORDS_MAX {
        list.pop_front();
    }
    list.push_back(new);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flush_wait_covers_the_entrys_flush_and_the_previous_one() {
        let mut all = LogTimeline::default();
        let ms = Duration::from_millis;
        for (index, started, ended) in [(1, 0, 10), (2, 10, 100), (5, 100, 300)] {
            all.start_flush(Some(index), ms(started));
            all.end_flush(ms(ended));
            all.record_commit(index, ms(ended + 5));
        }
        all.start_flush(Some(6), ms(400));
        assert_eq!([3, 5, 6].map(|index| all.committed_at(index)), [Some(ms(305)), Some(ms(305)), None]);
        assert_eq!(all.flush_wait(Some(3), ms(60), ms(305)), ms(240));
        assert_eq!(all.flush_wait(Some(3), ms(60), ms(200)), ms(0), "the others were faster");
        assert_eq!(all.flush_wait(None, ms(390), ms(900)), ms(500), "the disk hangs");
        for index in 7..5000 {
            all.record_commit(index, ms(index));
        }
        assert_eq!(all.commits.len(), RECORDS_MAX);
    }
}
