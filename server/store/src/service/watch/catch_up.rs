//! Catch-up for watchers that start at a past revision (etcd's "unsynced" watchers).
//!
//! A short history is read directly, and that of few keys by following each key's changes backwards. All other watchers
//! share scans of the history: a new one joins the running scan if that has not passed its start, or else the next.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, MeteredState, StateRef, View, Work};
use quorate_core::probe;
use quorate_kv::Revision;

use super::mailbox::ChangeRun;
use super::matcher::Matcher;
use super::subscription::{Subscription, WatchSpec, WatcherKey};
use crate::service::{Result, Service};
use crate::sync::{Mutex, lock};

/// How long a scan waits while the state is unreadable.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A watcher, and the revisions that it has to catch up on.
type CatchUp = (Arc<Subscription>, RangeInclusive<u64>);

/// The watchers that the catch-up task has not taken yet; `None` while that task is not running.
pub(super) type CatchUpQueue = Mutex<Option<Vec<CatchUp>>>;

impl Service {
    /// A watcher's runs from its start revision to that of the view, if they are quick to find.
    pub(super) async fn find_history(&self, view: &View, watcher: WatchSpec) -> Result<Option<Vec<ChangeRun>>> {
        let budgets = self.options.budgets;
        let brief = Work { rows: budgets.step.rows / 3, bytes: budgets.step.bytes / 3 };
        // Joining a running scan costs almost nothing.
        let limit = if lock(&self.hub.catch_up).is_some() { brief } else { budgets.batch() };
        let find = move |state: &dyn StateRef| {
            short_history(state, watcher.next, brief).or_else(|| history_of_keys(state, &watcher, limit))
        };
        let found = self.query_pinned(view, find).await?;
        // A client may create thousands of watchers at once.
        Runtime::yield_now().await;
        Ok(found)
    }

    /// Queues a watcher for a shared scan.
    pub(super) fn start_catch_up(&self, subscription: Arc<Subscription>, revisions: RangeInclusive<u64>) {
        let mut arrived = lock(&self.hub.catch_up);
        let starts = arrived.is_none();
        arrived.get_or_insert_default().push((subscription, revisions));
        drop(arrived);
        probe!("watch: a watcher arrives while the catch-up task runs", !starts);
        if starts {
            drop(Runtime::spawn(run(self.clone())));
        }
    }
}

fn short_history(state: &dyn StateRef, from: u64, limit: Work) -> Option<Vec<ChangeRun>> {
    let end = Revision { main: quorate_kv::revision(state) + 1, sub: 0 };
    let metered = MeteredState::new(state, limit);
    if end.main.saturating_sub(from) > limit.rows {
        return None;
    }
    quorate_kv::each_change(&metered, Revision { main: from, sub: 0 }, &mut |_, _, _| true).ok()?;
    (!metered.is_exhausted()).then(|| vec![ChangeRun::between(from, end)])
}

fn history_of_keys(state: &dyn StateRef, watcher: &WatchSpec, limit: Work) -> Option<Vec<ChangeRun>> {
    let metered = MeteredState::new(state, limit);
    let changes = quorate_kv::changes_of(&metered, &watcher.range, watcher.next);
    let is_complete = !metered.is_exhausted() && watcher.first_pending_delete(state, watcher.next).is_none();
    is_complete.then(|| changes.into_iter().map(ChangeRun::at).collect())
}

/// The catch-up task. It runs one step at a time, on a blocking thread.
async fn run(store: Service) {
    let hub = &store.hub;
    let limit = store.options().budgets.batch();
    let mut scan = CatchUpScan::default();
    while !hub.is_stopped() {
        let arrived = {
            let mut arrived = lock(&hub.catch_up);
            if scan.is_idle() && arrived.as_ref().is_none_or(Vec::is_empty) {
                return *arrived = None;
            }
            arrived.replace(Vec::new()).unwrap_or_default()
        };
        let view = store.node().read(Consistency::Stale).await;
        let step = move || {
            scan.admit(arrived);
            (view.is_ok_and(|view| scan.step(&view, limit)), scan)
        };
        let Ok((has_read, stepped)) = Runtime::spawn_blocking(step).await else { break };
        scan = stepped;
        if has_read { Runtime::yield_now().await } else { Runtime::sleep(RETRY_INTERVAL).await }
    }
    *lock(&hub.catch_up) = None;
}

#[derive(Default)]
struct CatchUpScan {
    matcher: Matcher,
    /// The watchers of this scan, by the last revision that they need.
    ends: BTreeSet<(u64, WatcherKey)>,
    /// The watchers of the next scan.
    waiting: Vec<CatchUp>,
}

impl CatchUpScan {
    fn is_idle(&self) -> bool {
        self.matcher.is_empty() && self.waiting.is_empty()
    }

    fn admit(&mut self, mut arrived: Vec<CatchUp>) {
        self.ends.retain(|(_, key)| self.matcher.keep_if_open(*key));
        self.waiting.retain(|(subscription, _)| subscription.is_open());
        if self.matcher.is_empty() {
            arrived.append(&mut self.waiting);
            self.matcher = Matcher::default();
            self.matcher.skip_to(arrived.iter().map(|(_, revisions)| *revisions.start()).min().unwrap_or_default());
        }
        for (subscription, revisions) in arrived {
            if (Revision { main: *revisions.start(), sub: 0 }) < self.matcher.position() {
                probe!("watch: a watcher waits for the next catch-up scan");
                self.waiting.push((subscription, revisions));
            } else {
                self.ends.insert((*revisions.end(), subscription.key));
                self.matcher.add(subscription, revisions);
            }
        }
    }

    /// Returns whether the state could be read.
    fn step(&mut self, view: &View, limit: Work) -> bool {
        let position = self.matcher.position();
        if view.query(|state| self.matcher.advance(state, limit, None)).is_err() {
            self.matcher.match_all_since(position);
            return false;
        }
        let up_to = self.matcher.deliver(true);
        while let Some((end, key)) = self.ends.first().copied().filter(|(end, _)| Some(*end) <= up_to) {
            self.ends.pop_first();
            self.matcher.remove(key).inspect(|subscription| subscription.mailbox.finish_catch_up(key.serial, end));
        }
        true
    }
}
