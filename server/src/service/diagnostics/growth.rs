//! What grows. The state says which revision made each value, but not when. So a node notes now and then which revision it has.

use std::collections::VecDeque;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Platform, lock};
use quorate::{Consistency, StateRef};
use quorate_kv::UsageByPrefix;

use crate::service::{Result, Store};

/// Growth is that of this time, unless the process or the history is younger.
const WINDOW: Duration = Duration::from_secs(3600);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Between two attempts at the first sample.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const PREFIXES_MAX: usize = 1000;

/// Which revision the node had when.
pub(crate) struct RevisionSamples<P: Platform> {
    /// Those of the window, the oldest first.
    recent: Mutex<VecDeque<(Moment<P>, u64)>>,
    first: OnceLock<u64>,
}

/// The prefixes one level below another one.
pub(crate) struct PrefixGrowth {
    pub(crate) revision: u64,
    pub(crate) window: Duration,
    /// Whether there is a history. Otherwise only new keys count as growth.
    pub(crate) is_exact: bool,
    pub(crate) usage: UsageByPrefix,
}

impl<P: Platform> RevisionSamples<P> {
    pub(crate) fn new() -> Self {
        Self { recent: Mutex::default(), first: OnceLock::new() }
    }

    /// The revision soon after this process began.
    pub(super) fn first(&self) -> Option<u64> {
        self.first.get().copied()
    }

    fn record(&self, revision: u64) {
        self.first.get_or_init(|| revision);
        let mut recent = lock(&self.recent);
        recent.retain(|(at, _)| at.elapsed() <= WINDOW);
        if recent.back().is_none_or(|(at, _)| at.elapsed() >= SAMPLE_INTERVAL / 2) {
            recent.push_back((Moment::<P>::now(), revision));
        }
    }

    /// The oldest that has at least this revision, and its age.
    fn oldest_from(&self, revision: u64) -> Option<(Duration, u64)> {
        lock(&self.recent).iter().find(|(_, then)| *then >= revision).map(|(at, then)| (at.elapsed(), *then))
    }
}

impl<P: Platform> Store<P> {
    /// Notes the revision, again and again. Without this it is noted only when somebody asks what grows.
    pub(crate) async fn sample_revisions(self) {
        loop {
            // A node that has just started is behind, and what it catches up is no growth.
            let is_first = self.revision_samples.first().is_none();
            let view = self.node.read(if is_first { Consistency::Linearizable } else { Consistency::Stale }).await;
            let revision = view.and_then(|view| view.query(|state| quorate_kv::revision(state)));
            let recorded = revision.map(|revision| self.revision_samples.record(revision));
            P::Runtime::sleep(if recorded.is_ok() { SAMPLE_INTERVAL } else { RETRY_INTERVAL }).await;
        }
    }

    /// Reads all keys below a prefix, and the whole history. It does not let a history begin.
    pub(crate) async fn growth(&self, prefix: Vec<u8>, consistency: Consistency) -> Result<PrefixGrowth> {
        let view = self.read_as_root(consistency).await?;
        let (revision, oldest) = view.query(|state| {
            (quorate_kv::revision(state), quorate_kv::keeps_history(state).then(|| quorate_kv::compacted(state)))
        })?;
        self.revision_samples.record(revision);
        // The history of an empty store begins at 1, and lacks nothing.
        let readable = oldest.filter(|oldest| *oldest > 1).unwrap_or(0);
        let (window, earlier) = self.revision_samples.oldest_from(readable).unwrap_or((Duration::ZERO, revision));
        let scan = move |state: &dyn StateRef| quorate_kv::prefix_usage(state, &prefix, earlier, PREFIXES_MAX);
        let usage = self.full_scan(&view, scan).await?;
        Ok(PrefixGrowth { revision, window, is_exact: oldest.is_some(), usage })
    }
}
