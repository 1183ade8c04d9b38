//! A lock-free latency histogram.

use std::array;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The first bucket's upper bound. Each following bound doubles, so 1 ms is among them, and the last is 16.384 s.
const FIRST_BOUND_NS: u64 = 125_000;
const BOUNDS: usize = 18;

/// A snapshot of a latency histogram.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timings {
    counts: [u64; BOUNDS + 1],
    sum: Duration,
}

impl Timings {
    /// The number of observations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The sum of all observations.
    pub fn sum(&self) -> Duration {
        self.sum
    }

    /// The ascending upper bounds, each with its count, which is not cumulative. The last bucket is unbounded.
    pub fn buckets(&self) -> impl Iterator<Item = (Option<Duration>, u64)> {
        let bounds = (0..BOUNDS).map(|bucket| Some(Duration::from_nanos(FIRST_BOUND_NS << bucket)));
        bounds.chain([None]).zip(self.counts)
    }
}

/// Collects [`Timings`].
#[derive(Debug, Default)]
pub struct Histogram {
    counts: [AtomicU64; BOUNDS + 1],
    /// Nanoseconds would overflow: ten thousand streams that last for three weeks exceed 2^64.
    sum_us: AtomicU64,
}

impl Histogram {
    /// Records one observation.
    pub fn record(&self, took: Duration) {
        let took_ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let bucket = took_ns.div_ceil(FIRST_BOUND_NS).next_power_of_two().ilog2() as usize;
        self.counts[bucket.min(BOUNDS)].fetch_add(1, Relaxed);
        self.sum_us.fetch_add(took_ns.saturating_add(500) / 1000, Relaxed);
    }

    /// A snapshot of the observations so far.
    pub fn timings(&self) -> Timings {
        let counts = array::from_fn(|bucket| self.counts[bucket].load(Relaxed));
        Timings { counts, sum: Duration::from_micros(self.sum_us.load(Relaxed)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bound_of(took: Duration) -> Option<Duration> {
        let histogram = Histogram::default();
        histogram.record(took);
        histogram.timings().buckets().find(|(_, count)| *count == 1).expect("it is in a bucket").0
    }

    #[test]
    fn duration_falls_into_the_smallest_matching_bucket() {
        let bounds: Vec<_> = Timings::default().buckets().map(|(bound, _)| bound).collect();
        for pair in bounds.windows(2) {
            let bound = pair[0].expect("only the last has none");
            assert_eq!([bound_of(bound), bound_of(bound + Duration::from_nanos(1))], pair);
        }
        assert_eq!((bound_of(Duration::ZERO), bound_of(Duration::MAX)), (bounds[0], None));
    }

    #[test]
    fn count_and_sum_accumulate() {
        let histogram = Histogram::default();
        for ms in 1..=4 {
            histogram.record(Duration::from_millis(ms));
        }
        assert_eq!((histogram.timings().count(), histogram.timings().sum()), (4, Duration::from_millis(10)));
    }
}
