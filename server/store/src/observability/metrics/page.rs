//! Passes values to prometheus-client's encoder. A value may have two names: ours and etcd's.

use std::fmt;
use std::time::Duration;

use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use quorate::Timings;

/// Label names and values, sorted by name as in etcd: scripts search for whole lines.
pub(super) type Labels = Vec<(&'static str, String)>;

/// The output of one scrape.
pub(super) struct MetricsPage<'a>(DescriptorEncoder<'a>);

impl<'a> MetricsPage<'a> {
    pub(super) fn new(encoder: DescriptorEncoder<'a>) -> Self {
        Self(encoder)
    }

    pub(super) fn gauge(&mut self, names: &[&str], help: &str, value: impl Into<u64>) -> fmt::Result {
        self.one(names, help, ConstGauge::new(value.into()))
    }

    pub(super) fn counter(&mut self, names: &[&str], help: &str, value: u64) -> fmt::Result {
        self.one(names, help, ConstCounter::new(value))
    }

    pub(super) fn histogram(&mut self, names: &[&str], help: &str, timings: &Timings) -> fmt::Result {
        self.one(names, help, SecondsHistogram(timings.clone()))
    }

    /// An info metric: a gauge of 1 with `text` as a label.
    pub(super) fn text(&mut self, name: &str, help: &str, label: &'static str, text: &str) -> fmt::Result {
        self.family(&[name], help, [(vec![(label, text.to_owned())], ConstGauge::new(1))])
    }

    /// A metric without labels.
    pub(super) fn one(&mut self, names: &[&str], help: &str, metric: impl EncodeMetric) -> fmt::Result {
        self.family(names, help, [(Labels::new(), metric)])
    }

    /// Series that differ in their labels. Writes nothing if there are none.
    pub(super) fn family<M: EncodeMetric>(
        &mut self,
        names: &[&str],
        help: &str,
        series: impl IntoIterator<Item = (Labels, M)>,
    ) -> fmt::Result {
        let series: Vec<_> = series.into_iter().collect();
        let Some(kind) = series.first().map(|(_, metric)| metric.metric_type()) else { return Ok(()) };
        for name in names {
            // The encoder appends this suffix to a counter's name.
            let name = if kind == MetricType::Counter { name.trim_end_matches("_total") } else { name };
            let mut family = self.0.encode_descriptor(name, help, None, kind)?;
            for (labels, metric) in &series {
                metric.encode(family.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

/// Timings as a histogram in seconds.
#[derive(Debug)]
pub(super) struct SecondsHistogram(pub(super) Timings);

impl EncodeMetric for SecondsHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let buckets: Vec<_> =
            self.0.buckets().map(|(bound, count)| (bound.map_or(f64::INFINITY, seconds), count)).collect();
        encoder.encode_histogram::<NoLabelSet>(seconds(self.0.sum()), self.0.count(), &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

/// One division yields the number that prints as 1.024; adding seconds and their fraction may not.
pub(super) fn seconds(time: Duration) -> f64 {
    time.as_micros() as f64 / 1e6
}
