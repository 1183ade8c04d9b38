//! Growth by key prefix. The state records each value's revision but not its time, so a node samples its revision.

use std::collections::VecDeque;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime, lock};
use quorate::{Consistency, StateRef, View};
use quorate_kv::UsageByPrefix;

use crate::service::{Result, Service};

/// Growth is measured over this window, unless the process or the history is younger.
const WINDOW: Duration = Duration::from_secs(3600);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between attempts at the first sample.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const PREFIXES_MAX: usize = 1000;

/// The node's revision over time.
pub(crate) struct RevisionSamples {
    /// The samples within the window, oldest first.
    recent: Mutex<VecDeque<(Moment, u64)>>,
    first: OnceLock<u64>,
}

/// The usage and growth of the prefixes one level below a given prefix.
pub(crate) struct PrefixGrowth {
    pub(crate) revision: u64,
    pub(crate) window: Duration,
    /// Whether there is a history. Otherwise only new keys count as growth.
    pub(crate) is_exact: bool,
    pub(crate) usage: UsageByPrefix,
}

impl RevisionSamples {
    pub(crate) fn new() -> Self {
        Self { recent: Mutex::default(), first: OnceLock::new() }
    }

    /// The revision shortly after this process started.
    pub(super) fn first(&self) -> Option<u64> {
        self.first.get().copied()
    }

    fn record(&self, revision: u64) {
        self.first.get_or_init(|| revision);
        let mut recent = lock(&self.recent);
        recent.retain(|(at, _)| at.elapsed() <= WINDOW);
        if recent.back().is_none_or(|(at, _)| at.elapsed() >= SAMPLE_INTERVAL / 2) {
            recent.push_back((Moment::now(), revision));
        }
    }

    /// The age and revision of the oldest sample at or after `revision`.
    fn oldest_from(&self, revision: u64) -> Option<(Duration, u64)> {
        lock(&self.recent).iter().find(|(_, then)| *then >= revision).map(|(at, then)| (at.elapsed(), *then))
    }
}

impl Service {
    /// Samples the revision periodically. Without this task, only requests for the growth take samples.
    pub(crate) async fn sample_revisions(self) {
        loop {
            // A node that has just started is behind, and catching up is not growth.
            let is_first = self.revision_samples.first().is_none();
            let view = self.node.read(if is_first { Consistency::Linearizable } else { Consistency::Stale }).await;
            let revision = view.and_then(|view| view.query(|state| quorate_kv::revision(state)));
            let recorded = revision.map(|revision| self.revision_samples.record(revision));
            Runtime::sleep(if recorded.is_ok() { SAMPLE_INTERVAL } else { RETRY_INTERVAL }).await;
        }
    }

    /// Scans all keys below a prefix, and the whole history. Does not start a history.
    pub(crate) async fn growth(&self, prefix: Vec<u8>, consistency: Consistency) -> Result<PrefixGrowth> {
        let view = self.read_as_root(consistency).await?;
        let store = self.clone();
        let scan = move |view: &View, state: &dyn StateRef| {
            store.permissions(view)?.root()?;
            Ok(store.growth_in(state, &prefix))
        };
        self.full_scan(view, scan).await?
    }

    fn growth_in(&self, state: &dyn StateRef, prefix: &[u8]) -> PrefixGrowth {
        let revision = quorate_kv::revision(state);
        let oldest = quorate_kv::keeps_history(state).then(|| quorate_kv::compacted(state));
        self.revision_samples.record(revision);
        // The history of an empty store starts at 1, and is complete.
        let readable = oldest.filter(|oldest| *oldest > 1).unwrap_or(0);
        let (window, earlier) = self.revision_samples.oldest_from(readable).unwrap_or((Duration::ZERO, revision));
        let usage = quorate_kv::prefix_usage(state, prefix, earlier, PREFIXES_MAX);
        PrefixGrowth { revision, window, is_exact: oldest.is_some(), usage }
    }
}
