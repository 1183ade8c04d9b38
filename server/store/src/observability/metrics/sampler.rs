//! Reduces the metrics to the samples of `GET /cluster/metrics`: gauges as they are, counters as rates, and histograms
//! as quantiles of the time since the previous sample.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::Timings;
use quorate::inside::{Moment, Runtime, lock};

use super::{MetricSources, MetricsExporter, process};
use crate::service::{METRIC_SAMPLE_INTERVAL, MetricSample};

/// Counting keys may take a scan, so they are counted only for this long after a client has read the samples.
const COUNT_KEYS_FOR: Duration = Duration::from_secs(30);

/// The metrics at one moment, by the names of their series.
pub(super) struct MetricReading {
    at: Moment,
    gauges: Vec<(&'static str, Option<u64>)>,
    counters: Vec<(&'static str, Option<f64>)>,
    /// With the names of the median and of the 99th percentile.
    latencies: Vec<([&'static str; 2], LatencyCounts)>,
}

/// A sum of histograms: the count in each bucket, by its upper bound.
#[derive(Default)]
pub(super) struct LatencyCounts(BTreeMap<Duration, u64>);

impl MetricsExporter {
    /// Takes a sample at each interval. It needs no leader.
    pub(crate) async fn sample_periodically(self) {
        loop {
            self.sample_if_older(Duration::ZERO).await;
            Runtime::sleep(METRIC_SAMPLE_INTERVAL).await;
        }
    }

    /// Takes a sample if [`sample_periodically`](Self::sample_periodically) does not run, as in a bare router.
    pub(crate) async fn sample_if_overdue(&self) {
        self.sample_if_older(METRIC_SAMPLE_INTERVAL * 3 / 2).await;
    }

    async fn sample_if_older(&self, age: Duration) {
        let is_due = move |last: &Option<MetricReading>| last.as_ref().is_none_or(|last| last.at.elapsed() >= age);
        // The lock is held while another task takes the sample.
        if !self.sources.last_reading.try_lock().is_ok_and(|last| is_due(&last)) {
            return;
        }
        let counts_keys = self.store().sample_ring().was_read_within(COUNT_KEYS_FOR);
        if counts_keys {
            self.sources.key_counter.refresh().await;
        }
        let sources = self.sources.clone();
        // It reads the state and /proc.
        let sampling = Runtime::spawn_blocking(move || {
            let mut last = lock(&sources.last_reading);
            if is_due(&last) {
                let reading = MetricReading::take(&sources, counts_keys);
                sources.store.sample_ring().push(reading.since(last.as_ref()));
                *last = Some(reading);
            }
        });
        // A failure leaves a gap in the graphs.
        drop(sampling.await);
    }
}

impl MetricReading {
    fn take(sources: &MetricSources, counts_keys: bool) -> Self {
        let node = sources.store.node().metrics();
        let requests = sources.requests.totals();
        let (keys, leases) = sources.key_counter.last().filter(|_| counts_keys).unzip();
        let peers = || node.peers.values();
        let total = |count: u64| Some(count as f64);
        Self {
            at: Moment::now(),
            gauges: vec![
                ("writes_pending", Some(node.writes_pending)),
                ("entries_to_apply", Some(node.committed_index.saturating_sub(node.applied_index))),
                ("keys", keys),
                ("leases", leases),
                ("watchers", Some(sources.store.watch_stats().watchers as u64)),
                ("store_bytes", Some(node.store_file_bytes)),
                ("log_bytes", Some(node.log_bytes)),
                ("memory_bytes", process::resident_bytes()),
            ],
            counters: vec![
                ("requests_per_second", total(requests.completed)),
                ("failures_per_second", total(requests.failed)),
                ("entries_per_second", total(node.applied_index)),
                ("peer_sent_bytes_per_second", total(peers().map(|peer| peer.sent_bytes).sum())),
                ("peer_received_bytes_per_second", total(peers().map(|peer| peer.received_bytes).sum())),
                ("cpu_percent", process::cpu_seconds().map(|seconds| 100.0 * seconds)),
            ],
            latencies: vec![
                (["write_p50_ms", "write_p99_ms"], requests.writes),
                (["read_p50_ms", "read_p99_ms"], requests.reads),
                (["fsync_p50_ms", "fsync_p99_ms"], LatencyCounts::of([&node.log_flushes])),
                (["peer_p50_ms", "peer_p99_ms"], LatencyCounts::of(peers().map(|peer| &peer.round_trips))),
            ],
        }
    }

    /// The first sample has only the gauges.
    fn since(&self, before: Option<&Self>) -> MetricSample {
        let mut values = Vec::from_iter(self.gauges.iter().map(|(name, value)| (*name, value.map(|it| it as f64))));
        if let Some(before) = before {
            let seconds = (self.at - before.at).as_secs_f64();
            for ((name, now), (_, then)) in self.counters.iter().zip(&before.counters) {
                // A sum over the peers falls when one is removed.
                values.push((name, now.zip(*then).map(|(now, then)| (now - then) / seconds).filter(|it| *it >= 0.0)));
            }
            for (([median, tail], now), (_, then)) in self.latencies.iter().zip(&before.latencies) {
                values.extend([(*median, now.quantile_ms(then, 0.5)), (*tail, now.quantile_ms(then, 0.99))]);
            }
        }
        // Two decimals keep the response short.
        let rounded = |value: f64| Some(((value * 100.0).round() / 100.0) as f32).filter(|it| it.is_finite());
        values.into_iter().filter_map(|(name, value)| Some((name, rounded(value?)?))).collect()
    }
}

impl LatencyCounts {
    fn of<'a>(histograms: impl IntoIterator<Item = &'a Timings>) -> Self {
        let mut sum = Self::default();
        for timings in histograms {
            sum.add(timings);
        }
        sum
    }

    pub(super) fn add(&mut self, timings: &Timings) {
        for (bound, count) in timings.buckets() {
            *self.0.entry(bound.unwrap_or(Duration::MAX)).or_default() += count;
        }
    }

    /// A quantile of the observations since `before`, interpolated as Prometheus does. `None` if there are none.
    fn quantile_ms(&self, before: &Self, share: f64) -> Option<f64> {
        let added = |(bound, count): (&Duration, &u64)| {
            (*bound, count.saturating_sub(before.0.get(bound).copied().unwrap_or(0)) as f64)
        };
        let mut rank = share * self.0.iter().map(added).map(|(_, count)| count).sum::<f64>();
        let mut lower_ms = 0.0;
        for (bound, count) in self.0.iter().map(added) {
            let upper_ms = if bound == Duration::MAX { lower_ms } else { bound.as_secs_f64() * 1000.0 };
            if count > 0.0 && count >= rank {
                return Some(lower_ms + (upper_ms - lower_ms) * rank / count);
            }
            rank -= count;
            lower_ms = upper_ms;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use quorate::inside::Histogram;

    use super::*;

    #[test]
    fn quantiles_cover_only_the_observations_since_the_previous_sample() {
        let histogram = Histogram::default();
        let record = |durations_ms: &[u64]| {
            for ms in durations_ms {
                histogram.record(Duration::from_millis(*ms));
            }
            LatencyCounts::of([&histogram.timings()])
        };
        let before = record(&[900, 900, 900]);
        let after = record(&[1, 1, 4, 4]);
        assert_eq!([0.25, 0.75].map(|share| after.quantile_ms(&before, share)), [Some(0.75), Some(3.0)]);
        assert_eq!(after.quantile_ms(&after, 0.5), None);
        // The last bucket has no upper bound.
        assert_eq!(record(&[60_000]).quantile_ms(&after, 0.5), Some(16_384.0));
    }
}
