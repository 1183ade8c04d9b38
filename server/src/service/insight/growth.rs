//! What grows. The state says which revision made each value, but not when. So a node notes now and then which revision it has.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Platform};
use quorate::{Consistency, StateRef};
use quorate_kv::Shares;

use crate::service::{Error, Store};

/// Growth is that of this time, unless the process or the history is younger.
const WINDOW: Duration = Duration::from_secs(3600);
const SAMPLES_EVERY: Duration = Duration::from_secs(10);
/// Between two attempts at the first sample.
const TRIES_EVERY: Duration = Duration::from_millis(100);
const PREFIXES_MAX: usize = 1000;

/// Which revision the node had when.
pub(super) struct Samples<P: Platform> {
    /// Those of the window, the oldest first.
    recent: Mutex<VecDeque<(Moment<P>, u64)>>,
    first: OnceLock<u64>,
}

/// The prefixes one level below another one.
pub(crate) struct Growth {
    pub(crate) revision: u64,
    pub(crate) window: Duration,
    /// Whether there is a history. Otherwise only new keys count as growth.
    pub(crate) is_exact: bool,
    pub(crate) shares: Shares,
}

impl<P: Platform> Default for Samples<P> {
    fn default() -> Self {
        Self { recent: Mutex::default(), first: OnceLock::new() }
    }
}

impl<P: Platform> Samples<P> {
    /// The revision soon after this process began.
    pub(super) fn first(&self) -> Option<u64> {
        self.first.get().copied()
    }

    fn note(&self, revision: u64) {
        self.first.get_or_init(|| revision);
        let mut recent = self.recent();
        recent.retain(|(at, _)| at.elapsed() <= WINDOW);
        if recent.back().is_none_or(|(at, _)| at.elapsed() >= SAMPLES_EVERY / 2) {
            recent.push_back((Moment::<P>::now(), revision));
        }
    }

    /// The oldest that has at least this revision, and its age.
    fn oldest_from(&self, revision: u64) -> Option<(Duration, u64)> {
        self.recent().iter().find(|(_, then)| *then >= revision).map(|(at, then)| (at.elapsed(), *then))
    }

    fn recent(&self) -> MutexGuard<'_, VecDeque<(Moment<P>, u64)>> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<P: Platform> Store<P> {
    /// Notes the revision, again and again. Without this it is noted only when somebody asks what grows.
    pub(crate) async fn sample_revisions(self) {
        loop {
            // A node that has just started is behind, and what it catches up is no growth.
            let is_first = self.insight.samples.first().is_none();
            let view = self.node.read(if is_first { Consistency::Linearizable } else { Consistency::Stale }).await;
            let revision = view.and_then(|view| view.query(|state| quorate_kv::revision(state)));
            let noted = revision.map(|revision| self.insight.samples.note(revision));
            P::Runtime::sleep(if noted.is_ok() { SAMPLES_EVERY } else { TRIES_EVERY }).await;
        }
    }

    /// Reads all keys below a prefix, and the whole history. It does not let a history begin.
    pub(crate) async fn growth(&self, prefix: Vec<u8>, consistency: Consistency) -> Result<Growth, Error> {
        let view = self.read_as_root(consistency).await?;
        let (revision, begins) = view.query(|state| {
            (quorate_kv::revision(state), quorate_kv::keeps_history(state).then(|| quorate_kv::compacted(state)))
        })?;
        self.insight.samples.note(revision);
        // The history of an empty store begins at 1, and lacks nothing.
        let readable = begins.filter(|begins| *begins > 1).unwrap_or(0);
        let (window, earlier) = self.insight.samples.oldest_from(readable).unwrap_or((Duration::ZERO, revision));
        let scan = move |state: &dyn StateRef| quorate_kv::shares(state, &prefix, earlier, PREFIXES_MAX);
        let shares = self.survey(&view, scan).await?;
        Ok(Growth { revision, window, is_exact: begins.is_some(), shares })
    }
}
