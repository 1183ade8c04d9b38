//! The past of watchers that begin at an earlier revision.
//!
//! A short past is read as it is, and that of few keys is found by going back from each key. All other watchers share passes over the history: one
//! that comes while a pass is under way joins it if it is still ahead of it, and else the next one.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Platform;
use quorate::{Consistency, Metered, StateRef, View, Work};
use quorate_kv::Place;

use super::mailbox::Run;
use super::matcher::Matcher;
use super::subscription::{Key, Subscription, Watcher};
use crate::service::{Error, Store};

/// So long a pass waits while the state cannot be read.
const RETRIES_AFTER: Duration = Duration::from_millis(100);

/// A watcher, and the revisions of its past.
type Past = (Arc<Subscription>, RangeInclusive<u64>);

/// The watchers that the task of the passes has not taken yet; `None` while there is no such task.
#[derive(Default)]
pub(super) struct Resumes(Mutex<Option<Vec<Past>>>);

impl Resumes {
    fn lock(&self) -> MutexGuard<'_, Option<Vec<Past>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<P: Platform> Store<P> {
    /// The runs of a watcher from its first revision to that of the view, if they are quick to find.
    pub(super) async fn find_past(&self, view: &View, watcher: Watcher) -> Result<Option<Vec<Run>>, Error> {
        let budgets = self.options.budgets;
        let brief = Work { rows: budgets.step.rows / 3, bytes: budgets.step.bytes / 3 };
        // To join a pass costs next to nothing.
        let limit = if self.hub().resumes.lock().is_some() { brief } else { budgets.piece() };
        let find = move |state: &dyn StateRef| {
            short_past(state, watcher.next, brief).or_else(|| past_of_keys(state, &watcher, limit))
        };
        let found = self.query(view, find).await?;
        // A client may create thousands of watchers at once.
        P::yield_now().await;
        Ok(found)
    }

    /// Has a pass deliver the past of a watcher.
    pub(super) fn search_past(&self, subscription: Arc<Subscription>, revisions: RangeInclusive<u64>) {
        let mut arrived = self.hub().resumes.lock();
        let starts = arrived.is_none();
        arrived.get_or_insert_default().push((subscription, revisions));
        drop(arrived);
        if starts {
            drop(P::Runtime::spawn(run(self.clone())));
        }
    }
}

fn short_past(state: &dyn StateRef, from: u64, limit: Work) -> Option<Vec<Run>> {
    let (end, metered) = (Place { revision: quorate_kv::revision(state) + 1, sub: 0 }, Metered::new(state, limit));
    if end.revision.saturating_sub(from) > limit.rows {
        return None;
    }
    quorate_kv::each_change(&metered, Place { revision: from, sub: 0 }, &mut |_, _, _| true).ok()?;
    (!metered.is_exhausted()).then(|| vec![Run::between(from, end)])
}

fn past_of_keys(state: &dyn StateRef, watcher: &Watcher, limit: Work) -> Option<Vec<Run>> {
    let metered = Metered::new(state, limit);
    let changes = quorate_kv::changes_of(&metered, &watcher.span, watcher.next);
    let is_complete = !metered.is_exhausted() && watcher.first_pending_delete(state, watcher.next).is_none();
    is_complete.then(|| changes.into_iter().map(Run::at).collect())
}

/// The task of the passes. It makes one step at a time, on a thread.
async fn run<P: Platform>(store: Store<P>) {
    let (hub, limit, mut passes) = (store.hub(), store.options().budgets.piece(), Passes::default());
    while !hub.has_ended() {
        let arrived = {
            let mut arrived = hub.resumes.lock();
            if passes.is_idle() && arrived.as_ref().is_none_or(Vec::is_empty) {
                return *arrived = None;
            }
            arrived.replace(Vec::new()).unwrap_or_default()
        };
        let view = store.node().read(Consistency::Stale).await;
        let step = move || {
            passes.admit(arrived);
            (view.is_ok_and(|view| passes.step(&view, limit)), passes)
        };
        let Ok((has_read, stepped)) = P::Runtime::spawn_blocking(step).await else { break };
        passes = stepped;
        if has_read { P::yield_now().await } else { P::Runtime::sleep(RETRIES_AFTER).await }
    }
    *hub.resumes.lock() = None;
}

#[derive(Default)]
struct Passes {
    matcher: Matcher,
    /// The watchers of this pass, by the last revision of their past.
    ends: BTreeSet<(u64, Key)>,
    /// Those of the next one.
    waiting: Vec<Past>,
}

impl Passes {
    fn is_idle(&self) -> bool {
        self.matcher.is_empty() && self.waiting.is_empty()
    }

    fn admit(&mut self, mut arrived: Vec<Past>) {
        self.ends.retain(|(_, key)| self.matcher.keep_if_open(*key));
        self.waiting.retain(|(subscription, _)| subscription.is_open());
        if self.matcher.is_empty() {
            arrived.append(&mut self.waiting);
            self.matcher = Matcher::default();
            self.matcher.skip_to(arrived.iter().map(|(_, revisions)| *revisions.start()).min().unwrap_or_default());
        }
        for (subscription, revisions) in arrived {
            if (Place { revision: *revisions.start(), sub: 0 }) < self.matcher.position() {
                self.waiting.push((subscription, revisions));
            } else {
                self.ends.insert((*revisions.end(), subscription.key));
                self.matcher.add(subscription, revisions);
            }
        }
    }

    /// Returns whether the state could be read.
    fn step(&mut self, view: &View, limit: Work) -> bool {
        if view.query(|state| self.matcher.advance(state, limit, None)).is_err() {
            return false;
        }
        let upto = self.matcher.deliver(true);
        while let Some((end, key)) = self.ends.first().copied().filter(|(end, _)| Some(*end) <= upto) {
            self.ends.pop_first();
            self.matcher.remove(key).inspect(|subscription| subscription.mailbox.complete_past(key.serial, end));
        }
        true
    }
}
