//! Watches: clients, the hub, the catch-up task and the apply thread all run at once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use library::{Consistency, Reason};
use quorate_kv::KeyRange;
use quorate_kv::api::{Event, EventType};

use crate::history::{Change, History, Step};
use crate::service::Error;
use crate::service::Service;
use crate::service::watch::{EventFilter, WatchSpec, WatchStats, WatchStream, WatchSync, WatchUpdate, WatchWakeup};
use crate::{explore_schedules, join, one_of, spawn};

/// Long enough that a watcher which resumes with a small budget needs the catch-up task.
const PAST: [Step; 3] = [Step::Put(&["a1", "a2", "a3", "b"]), Step::Put(&["a4", "a5"]), Step::Put(&["a1", "a6"])];

#[test]
fn watchers_get_every_event_once_and_progress_is_true() {
    explore(&[Step::Put(&["a1"]), Step::Put(&["b"]), Step::Put(&["a1", "a2", "b"]), Step::Put(&["a1"])]);
}

/// The last write is the only one that can wake the clients.
#[test]
fn watchers_get_a_single_write() {
    explore(&[Step::Put(&["a1"])]);
}

#[test]
fn watchers_wait_for_the_sweep_of_a_large_delete() {
    explore(&[Step::DeletePrefix("a"), Step::Put(&["b"]), Step::Sweep]);
}

#[test]
fn compaction_cancels_a_watcher_or_skips_none_of_its_events() {
    explore(&[Step::Put(&["a1", "a2"]), Step::Put(&["a1"]), Step::Compact, Step::Put(&["a1"])]);
}

#[test]
fn revoked_permission_cancels_watchers_before_any_later_event() {
    explore(&[Step::Put(&["a1"]), Step::Revoke, Step::Put(&["a1"])]);
}

#[test]
fn revoked_permission_wakes_idle_watchers() {
    explore(&[Step::Revoke]);
}

#[test]
fn stopped_node_wakes_every_client() {
    explore(&[Step::Put(&["a1"]), Step::Stop]);
}

/// Applies `steps` while two clients watch. The hub's task starts and ends as they come and go.
fn explore(steps: &[Step]) {
    let history = Arc::new(History::new(&PAST, steps));
    explore_schedules(move || {
        // The small budgets split revisions, evict events from the cache, and merge runs.
        let step_rows = one_of(&[1, 4, 512]);
        let memory_bytes = one_of(&[40 << 10, 10 << 20]);
        let store = Service::new(history.start.clone(), History::caller(), step_rows, memory_bytes);
        let clients = [one_of(&[false, true]), false].map(|leaves_early| {
            let store = store.clone();
            let history = history.clone();
            spawn(async move {
                match Client::new(store, &history).run(leaves_early).await {
                    Ok(()) => {}
                    Err(Error::NotApplied(Reason::Stopping)) if history.stops => {}
                    Err(Error::Permission(_)) if history.revoked_after.is_some() => {}
                    Err(error) => panic!("{error:?}"),
                }
            })
        });
        for view in &history.views {
            store.node().publish(Some(view.clone()));
        }
        if history.stops {
            store.node().publish(None);
        }
        join(clients);
        assert_eq!(store.watch_stats(), WatchStats { streams: 0, watchers: 0, slow: 0 });
    });
}

/// Checks everything that a stream reports against the history.
struct Client<'a> {
    store: Service,
    history: &'a History,
    stream: WatchStream,
    watchers: BTreeMap<i64, Watcher>,
}

struct Watcher {
    /// The events that it has yet to get.
    expected: VecDeque<Change>,
    /// It was told that it has all events up to this revision.
    complete: u64,
}

impl<'a> Client<'a> {
    fn new(store: Service, history: &'a History) -> Self {
        Self { stream: WatchStream::new(store.clone()), store, history, watchers: BTreeMap::new() }
    }

    async fn run(mut self, leaves_early: bool) -> Result<(), Error> {
        let first = self.add().await?;
        if leaves_early {
            return Ok(());
        }
        if one_of(&[false, true]) {
            self.add().await?;
            if one_of(&[false, true]) {
                assert!(self.stream.remove(first));
                self.watchers.remove(&first);
            }
        }
        // A progress request wakes the hub, and so can hide a lost wake-up: some clients make none.
        for _ in 0..one_of(&[0, 0, 1, 3]) {
            self.request_progress().await?;
        }
        while self.expects_more() {
            self.receive().await?;
        }
        // Nothing follows the last event.
        self.request_progress().await
    }

    fn expects_more(&self) -> bool {
        let is_ended = self.history.stops || self.history.revoked_after.is_some();
        self.watchers.values().any(|watcher| is_ended || !watcher.expected.is_empty())
    }

    async fn add(&mut self) -> Result<i64, Error> {
        let range = one_of(&[KeyRange::Between("a".into(), "b".into()), KeyRange::Key("a1".into())]);
        let start = self.history.start.revision();
        let next = one_of(&[0, 2, start + 1, start + 2]);
        let takes_fragments = one_of(&[false, true]);
        let spec = WatchSpec { range: range.clone(), next, filter: EventFilter::ALL_EVENTS, takes_fragments };
        let (id, header) = self.stream.add(None, spec).await?;
        let from = if next == 0 { header.revision.unsigned_abs() + 1 } else { next };
        let wanted = |change: &&Change| change.revision >= from && range.contains(&change.key);
        let expected = self.history.changes.iter().filter(wanted).cloned().collect();
        self.watchers.insert(id, Watcher { expected, complete: from - 1 });
        // As in the API, a cancellation precedes the next request.
        while self.stream.is_urgent() {
            self.receive().await?;
        }
        Ok(id)
    }

    async fn receive(&mut self) -> Result<(), Error> {
        if self.stream.wait(false).await == WatchWakeup::Stopped {
            return Err(Error::NotApplied(Reason::Stopping));
        }
        match self.stream.next().await? {
            Some(WatchUpdate::Events { id, header, events, is_fragment }) => {
                let watcher = self.watchers.get_mut(&id).expect("the watcher is open");
                for change in events.value.iter().map(change_of) {
                    assert!(self.history.revoked_after.is_none_or(|last| change.revision <= last), "{change:?} leaked");
                    assert_eq!(Some(change), watcher.expected.pop_front());
                }
                watcher.check_complete(header.revision.unsigned_abs() - u64::from(is_fragment));
            }
            Some(WatchUpdate::Compacted { id, oldest }) => {
                let watcher = self.watchers.remove(&id).expect("the watcher is open");
                assert!(watcher.complete + 1 < oldest, "it needs nothing before revision {oldest}");
            }
            Some(WatchUpdate::Canceled { id, why }) => {
                assert!(matches!(why, Error::Permission(_)) && self.history.revoked_after.is_some(), "{why:?}");
                self.watchers.remove(&id).expect("the watcher is open");
            }
            None => {}
        }
        Ok(())
    }

    async fn request_progress(&mut self) -> Result<(), Error> {
        let applied = self.store.node().read(Consistency::Stale).await?.revision();
        self.stream.reset_progress();
        let revision = loop {
            match self.stream.progress().await? {
                WatchSync::All(header) | WatchSync::Started(header) => break header.revision.unsigned_abs(),
                WatchSync::Behind => self.receive().await?,
                WatchSync::None => return Ok(()),
            }
        };
        assert!(revision >= applied, "progress {revision} is older than the request, at {applied}");
        let started = self.watchers.iter_mut().filter(|(id, _)| self.stream.has_started(**id));
        for (_, watcher) in started {
            watcher.check_complete(revision);
        }
        Ok(())
    }
}

impl Watcher {
    fn check_complete(&mut self, revision: u64) {
        assert!(revision >= self.complete, "the revision went back from {} to {revision}", self.complete);
        let missing = self.expected.front().filter(|change| change.revision <= revision);
        assert_eq!(missing, None, "an event is missing at revision {revision}");
        self.complete = revision;
    }
}

fn change_of(event: &Event) -> Change {
    let kv = event.kv.as_ref().expect("an event has a key");
    Change { revision: kv.mod_revision.unsigned_abs(), key: kv.key.clone(), is_put: event.r#type() == EventType::Put }
}
