//! etcd's histogram of request durations, with etcd's buckets, so that it can be summed with those of etcd's members.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use quorate::Timings;

use super::page::{MetricsPage, seconds};
use crate::service::RequestDurations;

/// The bounds of [`Timings`] that etcd has too.
const ETCD_BOUNDS: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_millis(8192);

pub(super) fn write(page: &mut MetricsPage<'_>, durations: &RequestDurations) -> fmt::Result {
    let series = durations.series().into_iter().map(|series| {
        let labels = vec![("success", series.is_success.to_string()), ("type", series.request_type.to_owned())];
        (labels, EtcdHistogram(series.timings))
    });
    page.family(&["etcd_server_request_duration_seconds"], "Time to execute a request of etcd's API.", series)
}

#[derive(Debug)]
struct EtcdHistogram(Timings);

impl EncodeMetric for EtcdHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let mut buckets = Vec::new();
        // A bucket that etcd lacks counts towards the next one.
        let mut pending = 0;
        for (bound, count) in self.0.buckets() {
            pending += count;
            if bound.is_none_or(|bound| ETCD_BOUNDS.contains(&bound)) {
                buckets.push((bound.map_or(f64::INFINITY, seconds), std::mem::take(&mut pending)));
            }
        }
        encoder.encode_histogram::<NoLabelSet>(seconds(self.0.sum()), self.0.count(), &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}
