//! The number of keys and leases. Counting leases takes a scan, and so does counting keys in store format 1.
//!
//! A small store is counted on each scrape. A large one is counted rarely, in the background; scrapes show the result.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime, lock};
use quorate::{Consistency, LogId, Node, StateRef, View};
use quorate_kv::api::RangeRequest;

use super::page::MetricsPage;

/// A store is small if a scan takes at most this long, or if it has at most this many keys and leases.
const SMALL_DURATION_MAX: Duration = Duration::from_millis(5);
const SMALL_COUNT_MAX: u64 = 100;
/// After a large scan, the next one waits for this multiple of its duration: counting uses 0.2% of a core.
const COOLDOWN_FACTOR: u32 = 500;
/// How long a scrape waits for the scan of a store that is not known to be large.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);

/// Clones share the counts.
#[derive(Clone)]
pub(super) struct KeyCounter {
    node: Node,
    state: Arc<Mutex<KeyCounterState>>,
}

struct KeyCounterState {
    /// The last scan, and when it ended.
    last: Option<(CountSample, Moment)>,
    is_counting: bool,
}

#[derive(Clone, Copy, Debug)]
struct CountSample {
    keys: u64,
    leases: u64,
    /// The last applied entry of the counted state.
    applied: Option<LogId>,
    took: Duration,
}

impl KeyCounter {
    pub(super) fn new(node: Node) -> Self {
        Self { node, state: Arc::new(Mutex::new(KeyCounterState { last: None, is_counting: false })) }
    }

    /// Starts a scan if one is due, and waits for a short one.
    pub(super) async fn refresh(&self) {
        let Ok(view) = self.node.read(Consistency::Stale).await else { return };
        let may_be_small = {
            let mut state = lock(&self.state);
            if state.is_counting || state.last.is_some_and(|(last, at)| !last.is_stale(view.applied(), at.elapsed())) {
                return;
            }
            state.is_counting = true;
            state.last.is_none_or(|(last, _)| last.is_small())
        };
        // In a task, so that the scan finishes even if the client disconnects.
        let counting = Runtime::spawn(self.clone().count(view));
        if may_be_small {
            drop(Runtime::timeout(SCRAPE_TIMEOUT, counting).await);
        }
    }

    /// The keys and the leases, when last counted.
    pub(super) fn last(&self) -> Option<(u64, u64)> {
        lock(&self.state).last.map(|(last, _)| (last.keys, last.leases))
    }

    pub(super) fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let Some((last, _)) = lock(&self.state).last else { return Ok(()) };
        page.gauge(&["quorate_keys", "etcd_debugging_mvcc_keys_total"], "Keys, when last counted.", last.keys)?;
        page.gauge(&["quorate_leases"], "Leases, when last counted.", last.leases)
    }

    async fn count(self, view: View) {
        let applied = view.applied();
        let sample = self.node.query(&view, move |state| CountSample::measure(state, applied)).await;
        let mut state = lock(&self.state);
        state.is_counting = false;
        // A node that cannot read its state stops, and logs why.
        if let Ok(Some(sample)) = sample {
            state.last = Some((sample, Moment::now()));
        }
    }
}

impl CountSample {
    fn measure(state: &dyn StateRef, applied: Option<LogId>) -> Option<Self> {
        let started = Moment::now();
        let all =
            RangeRequest { key: "\0".into(), range_end: "\0".into(), count_only: true, ..RangeRequest::default() };
        let keys = quorate_kv::range(state, &all).ok()?.count.unsigned_abs();
        let mut leases = 0;
        quorate_kv::each_lease(state, 0, &mut |_| {
            leases += 1;
            true
        });
        Some(Self { keys, leases, applied, took: started.elapsed() })
    }

    fn is_small(&self) -> bool {
        self.took <= SMALL_DURATION_MAX || self.keys + self.leases <= SMALL_COUNT_MAX
    }

    /// Whether to recount a state that has `applied` this entry, when the sample has this `age`.
    fn is_stale(&self, applied: Option<LogId>, age: Duration) -> bool {
        applied != self.applied && (self.is_small() || age >= self.took.saturating_mul(COOLDOWN_FACTOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_store_is_recounted_and_a_large_one_only_after_a_cooldown() {
        let second = Duration::from_secs(1);
        let changed = Some(LogId::default());
        let large = CountSample { keys: 5_000_000, leases: 0, applied: None, took: second };
        assert!(!large.is_stale(changed, second * 499));
        assert!(large.is_stale(changed, second * 500));
        assert!(!large.is_stale(None, Duration::MAX));
        for small in [CountSample { keys: SMALL_COUNT_MAX, ..large }, CountSample { took: SMALL_DURATION_MAX, ..large }]
        {
            assert!(small.is_stale(changed, Duration::ZERO));
        }
    }
}
