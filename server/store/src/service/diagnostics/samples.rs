//! The recent values of a few metrics, so that the graphs of the web UI have a history when they open.
//!
//! Times are ages, so the members' clocks need not agree. Series are named, so members of different versions may have
//! different ones.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use openraft_rt::Instant;
use quorate::inside::{Moment, lock};
use serde::{Deserialize, Serialize};

use crate::service::Service;
use crate::service::cluster::{FanoutResult, FanoutTopic};

pub(crate) const METRIC_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// Fifteen minutes.
const SAMPLES_MAX: usize = 180;
/// Any user may read `/metrics`, which has the same information.
const SAMPLES_TOPIC: FanoutTopic = FanoutTopic { name: "metric-samples", needs_root: false };

/// The value of each series at one moment. A series whose value is unknown is absent.
pub(crate) type MetricSample = Vec<(&'static str, f32)>;

/// The latest samples of this node, oldest first.
pub(crate) struct SampleRing(Mutex<SampleRingState>);

struct SampleRingState {
    samples: VecDeque<(Moment, MetricSample)>,
    last_read: Option<Moment>,
}

/// The samples of one member, as columns of equal length.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct SampleColumns {
    age_ms: Vec<u64>,
    series: BTreeMap<String, Vec<Option<f32>>>,
}

impl SampleRing {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(SampleRingState { samples: VecDeque::new(), last_read: None }))
    }

    pub(crate) fn push(&self, sample: MetricSample) {
        let samples = &mut lock(&self.0).samples;
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back((Moment::now(), sample));
    }

    /// Whether a client has asked any member for the samples within this time.
    pub(crate) fn was_read_within(&self, time: Duration) -> bool {
        lock(&self.0).last_read.is_some_and(|at| at.elapsed() <= time)
    }

    fn read(&self) -> SampleColumns {
        let mut state = lock(&self.0);
        state.last_read = Some(Moment::now());
        let mut age_ms = Vec::new();
        let mut series = BTreeMap::new();
        for (row, (at, sample)) in state.samples.iter().enumerate() {
            age_ms.push(at.elapsed().as_millis().try_into().unwrap_or(u64::MAX));
            for &(name, value) in sample {
                series.entry(name).or_insert_with(|| vec![None; state.samples.len()])[row] = Some(value);
            }
        }
        SampleColumns { age_ms, series: series.into_iter().map(|(name, values)| (name.to_owned(), values)).collect() }
    }
}

impl Service {
    pub(super) fn register_metric_samples(&self) {
        self.register_query(SAMPLES_TOPIC, |store: Self, (): ()| async move { store.metric_samples.read() });
    }

    pub(crate) fn sample_ring(&self) -> &SampleRing {
        &self.metric_samples
    }

    /// The samples of all members, with their names. A member of a version without samples counts as missing.
    pub(crate) async fn cluster_samples(&self) -> FanoutResult<(String, SampleColumns)> {
        FanoutResult::of(self.fan_out(SAMPLES_TOPIC, ()).await)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[tokio::test]
    async fn ring_keeps_the_latest_samples_in_aligned_columns() {
        let ring = SampleRing::new();
        for number in 0..1000_u16 {
            ring.push(vec![("always", number.into())]);
        }
        ring.push(vec![("once", 7.0)]);
        assert!(!ring.was_read_within(Duration::MAX));
        let SampleColumns { age_ms, series } = ring.read();
        assert!(ring.was_read_within(Duration::MAX));
        assert_eq!([age_ms.len(), series["always"].len(), series["once"].len()], [SAMPLES_MAX; 3]);
        assert_eq!(series["always"][SAMPLES_MAX - 2..], [Some(999.0), None]);
        assert_eq!(series["once"][SAMPLES_MAX - 2..], [None, Some(7.0)]);
    }
}
