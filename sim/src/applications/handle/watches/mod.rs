//! The activity `watches`: short watches of all kinds, and one in each process that lasts as long as it can.

mod revisions;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use model::api::kv::KeyValue;
use model::api::{ByteString, KeyRange};
use model::state::State;
use model::state::mvcc::Mvcc;
use quorate::inside::lock;
use quorate_store::{Error, Event, Watch};

use super::actor::{Actor, Call, any_step, require};
use super::data::{DATA, OTHER_KEY, compare_entry, entry_text, key_value, quoted};
use crate::applications::goals;

const NO_GAPS: &str = "a watch of the handle reports the changes in order, with none missing and none twice";
pub(super) const CATCHES_UP: &str = "a watch of the handle reports a change soon";
const ENDS: &str = "a watch of the handle ends only after compaction or with its node, and then stays ended";
const OUTLASTS: &str = "the watch of an unchanged key outlasts a compaction";

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// An event in the model's terms.
#[derive(PartialEq)]
struct Change {
    key: ByteString,
    revision: i64,
    /// `None` for a deletion.
    entry: Option<KeyValue>,
}

/// A watch whose events are judged after the run, also if its process dies.
struct Watcher<'a> {
    actor: &'a Actor,
    watch: Watch,
    call: Call,
    range: KeyRange,
    changes: Arc<Mutex<Vec<Change>>>,
    /// The watch has reported everything before this revision, as far as the process knows.
    position: u64,
}

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    match actor.below(10) {
        0..3 => revisions::round(actor).await,
        3 => watch_old_key(actor).await,
        _ => watch_events(actor).await,
    }
}

async fn watch_events(actor: &Actor) -> Result<(), Error> {
    let key = actor.key();
    let range = if actor.chance(400) {
        KeyRange::key(key.clone())
    } else {
        KeyRange::prefix(&key[..actor.one_of(&[DATA.len(), key.len()])])
    };
    let mut watcher = if range.is_single_key() && actor.chance(400) {
        Watcher::with_entry(actor, &key).await?
    } else if actor.chance(500) {
        Watcher::from_now(actor, range.clone()).await?
    } else {
        // It may also begin in the future.
        let revision = (actor.revision().await? + 2).saturating_sub(actor.below(12));
        Watcher::after(actor, range.clone(), revision)
    };
    for _ in 0..=actor.below(3) {
        if actor.chance(300) {
            actor.delete_prefix(&actor.prefix()).await?;
        }
        let revision = actor.put(&key).await?;
        if actor.chance(300) {
            // A slow consumer falls behind the history.
            actor.pause(if actor.is_final { 100 } else { 2_000 }).await;
        } else if revision > watcher.position {
            watcher.read_up_to(revision).await?;
            if actor.chance(300) {
                actor.count(goals::WATCHES_RESUMED);
                watcher = Watcher::after(actor, range.clone(), revision - actor.below(2));
            }
        }
    }
    let revision = actor.put(&key).await?;
    if revision > watcher.position {
        watcher.read_up_to(revision).await?;
    }
    let followed = async {
        while actor.process.followed.load(Ordering::Relaxed) < revision {
            actor.store.sleep(POLL_INTERVAL).await;
        }
    };
    actor.must(CATCHES_UP, format!("revision {revision} in its watch of {}", quoted(DATA)), followed).await;
    Ok(())
}

/// Watches a key from its last change, which is older than the history.
async fn watch_old_key(actor: &Actor) -> Result<(), Error> {
    let key: ByteString = format!("old-{}", actor.store.name()).into();
    let written_at = actor.put(&key).await?;
    actor.put(&OTHER_KEY.into()).await?;
    actor.compact(actor.put(&OTHER_KEY.into()).await?).await?;
    let mut watcher = Watcher::after(actor, KeyRange::key(key.clone()), written_at);
    // The watch begins at its first poll: before the next change, or after it.
    if actor.chance(500) {
        actor.store.timeout(actor.duration(200), watcher.next()).await.transpose()?;
    }
    watcher.read_up_to(actor.put(&key).await?).await
}

/// A watch that has reported everything before `position` has ended.
pub(super) fn judge_end(actor: &Actor, call: &Call, position: u64, error: &Error) {
    let mut call = call.clone();
    call.end();
    tracing::info!(target: "application", "{call} ends: {error}");
    actor.check_transience(&call, error);
    match error {
        Error::Compacted { oldest } => actor.check_compacted(&call, position, *oldest),
        _ => actor.require_unavailable(&call, error),
    }
    actor.ensure(ENDS, !error.is_transient(), || format!("{call} ends with a transient error: {error}"));
}

/// Lists the keys and watches them from there on, as a cache does.
pub(super) async fn follow(actor: Actor) {
    loop {
        if let Ok(listing) = actor.list(&DATA.into()).await {
            actor.process.followed.store(listing.revision, Ordering::Relaxed);
            let mut watcher = Watcher::after(&actor, KeyRange::prefix(DATA), listing.revision);
            while let Ok(revision) = watcher.next().await {
                actor.process.followed.store(revision, Ordering::Relaxed);
            }
        }
        actor.store.sleep(RETRY_DELAY).await;
    }
}

impl<'a> Watcher<'a> {
    async fn from_now(actor: &'a Actor, range: KeyRange) -> Result<Self, Error> {
        let (store, is_stale) = actor.reader();
        let counter = if range.is_single_key() { "calls of Store::watch" } else { "calls of Store::watch_prefix" };
        let mut call = actor.begin(counter, quoted(&*range.key)).stale_if(is_stale);
        let key = &*range.key;
        let request =
            async { if range.is_single_key() { store.watch(key).await } else { store.watch_prefix(key).await } };
        let watch = actor.succeed(&mut call, request).await?;
        Ok(Self::during(actor, call, range, watch, |_| Ok(())))
    }

    async fn with_entry(actor: &'a Actor, key: &ByteString) -> Result<Self, Error> {
        let (store, is_stale) = actor.reader();
        let mut call = actor.begin("calls of Store::get_and_watch", quoted(&**key)).stale_if(is_stale);
        let (entry, watch) = actor.succeed(&mut call, store.get_and_watch(&**key)).await?;
        let entry = entry.as_ref().map(key_value);
        let key = key.clone();
        let range = KeyRange::key(key.clone());
        let has_entry = move |state: &State| compare_entry(entry.as_ref(), state.mvcc.keys().get(&key));
        Ok(Self::during(actor, call, range, watch, has_entry))
    }

    /// A watch that begins at a state from the time of its call, which must satisfy `begins_at`.
    fn during(
        actor: &'a Actor,
        call: Call,
        range: KeyRange,
        watch: Watch,
        begins_at: impl Fn(&State) -> Result<(), String> + Send + 'static,
    ) -> Self {
        let changes: Arc<Mutex<Vec<Change>>> = Arc::default();
        let reported = changes.clone();
        let keys = range.clone();
        actor.defer(&call, NO_GAPS, move |call, timeline, _| {
            any_step(call.steps(timeline), |step| {
                begins_at(&step.state)?;
                check(&lock(&reported), &timeline.last().mvcc, &keys, step.state.mvcc.revision)
            })
        });
        Self { actor, watch, call, range, changes, position: 0 }
    }

    fn after(actor: &'a Actor, range: KeyRange, revision: u64) -> Self {
        let key = &*range.key;
        let (counter, watch) = if range.is_single_key() {
            ("calls of Store::watch_after", actor.store.watch_after(key, revision))
        } else {
            ("calls of Store::watch_prefix_after", actor.store.watch_prefix_after(key, revision))
        };
        let call = actor.begin(counter, format_args!("{}, {revision}", quoted(key)));
        let changes: Arc<Mutex<Vec<Change>>> = Arc::default();
        let reported = changes.clone();
        let keys = range.clone();
        actor.defer(&call, NO_GAPS, move |_, timeline, _| {
            check(&lock(&reported), &timeline.last().mvcc, &keys, revision.cast_signed())
        });
        Self { actor, watch, call, range, changes, position: revision }
    }

    /// Reads the events up to one of this revision. Some waits are cancelled, which must lose nothing.
    async fn read_up_to(&mut self, revision: u64) -> Result<(), Error> {
        let actor = self.actor;
        let what = format!("revision {revision} from {}", self.call);
        let reading = async {
            while self.position < revision {
                let limit = if actor.chance(300) { actor.duration(2) } else { Duration::MAX };
                actor.store.timeout(limit, self.next()).await.transpose()?;
            }
            Ok(())
        };
        actor.must(CATCHES_UP, what, reading).await
    }

    /// Returns the revision of the next event.
    async fn next(&mut self) -> Result<u64, Error> {
        self.actor.count("calls of Watch::next_event");
        let event = match self.watch.next_event().await {
            Ok(event) => event,
            Err(error) => return Err(self.judge_end(error).await),
        };
        let entry = if let Event::Put(entry) = &event { Some(key_value(entry)) } else { None };
        self.position = event.revision();
        lock(&self.changes).push(Change { key: event.key().into(), revision: self.position.cast_signed(), entry });
        Ok(self.position)
    }

    async fn judge_end(&mut self, error: Error) -> Error {
        let actor = self.actor;
        let call = &self.call;
        let position = self.position;
        judge_end(actor, call, position, &error);
        if let Error::Compacted { oldest } = error
            && self.range.is_single_key()
        {
            let key = self.range.key.clone();
            actor.defer(call, OUTLASTS, move |_, timeline, _| {
                let entry = timeline.last().mvcc.keys_at(oldest.cast_signed()).get(&key);
                let has_changed = entry.is_none_or(|entry| entry.mod_revision.unsigned_abs() > position);
                require(has_changed, || format!("it ends, but revision {oldest} has {}", entry_text(entry)))
            });
        }
        let has_ended = self.watch.next().await.is_none() && self.watch.next_event().await.is_err();
        actor.ensure(ENDS, has_ended, || format!("{call} continues after its error: {error}"));
        error
    }
}

/// The reported changes must be the first of those after a revision.
fn check(reported: &[Change], history: &Mvcc, range: &KeyRange, after: i64) -> Result<(), String> {
    let events = history.revisions_from(after + 1).flat_map(|revision| &revision.events);
    let mut expected = events.filter(|event| range.contains(&event.key)).map(|event| Change {
        key: event.key.clone(),
        revision: event.revision,
        entry: event.kv.clone(),
    });
    for (number, change) in (1..).zip(reported) {
        let next = expected.next();
        require(next.as_ref() == Some(change), || {
            let next = next.as_ref().map_or_else(|| "none".to_owned(), change_text);
            format!("its event number {number} is {}, but the next change was {next}", change_text(change))
        })?;
    }
    Ok(())
}

fn change_text(change: &Change) -> String {
    match &change.entry {
        Some(entry) => entry_text(Some(entry)),
        None => format!("the deletion of {} at revision {}", quoted(&*change.key), change.revision),
    }
}
