//! The activity `mirrors`: short-lived mirrors of JSON values, and one in each process that lasts through the faults.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::api::kv::KeyValue;
use model::api::{ByteString, KeyRange};
use quorate_store::{Entry, Error, Json, Mirror, MirrorState};

use super::actor::{Actor, Call, require};
use super::data::{DATA, OTHER_KEY, key_value, quoted};
use super::reads::{is_at, keys_at};
use super::writes::{Reported, only, put};

const EXACT: &str = "a mirror has the keys of the store at its revision, and never goes back";
const CATCHES_UP: &str = "a mirror reaches a revision soon";
const ENDS: &str = "a mirror ends only with its node";

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// By key, the entry and its decoded value; `None` if the value is invalid.
type Content = BTreeMap<ByteString, Option<(KeyValue, String)>>;

/// A mirror of the shared keys, whose states are judged after the run.
struct Checked<'a> {
    actor: &'a Actor,
    mirror: Mirror<String>,
    call: Call,
    /// What the mirror must make of a value.
    decode: fn(&[u8]) -> Option<String>,
    /// The revision of the last state that was read.
    revision: u64,
}

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    let (store, is_stale) = actor.reader();
    let call = actor.begin("calls of Store::mirror", quoted(DATA)).stale_if(is_stale);
    let unquote = |value: &[u8]| Some(text(value.strip_prefix(b"\"")?.strip_suffix(b"\"")?));
    let mut checked = Checked::new(actor, call, store.mirror(DATA), unquote).await?;
    if actor.chance(300) {
        actor.delete_prefix(&actor.prefix()).await?;
    }
    let key = actor.key();
    let changed_at = if actor.chance(700) { put_json(actor, &key).await? } else { actor.put(&key).await? };
    // No event tells the mirror of this revision.
    let revision = if actor.chance(500) { actor.put(&OTHER_KEY.into()).await? } else { changed_at };
    if actor.chance(500) {
        // It overtakes the mirror of a node that is cut off.
        actor.compact(revision).await?;
    }
    checked.wait_for(revision).await?;
    actor.count("calls of Mirror::get");
    let is_same = checked.mirror.get(&*key) == checked.mirror.read(|state| state.get(&*key).cloned());
    actor.ensure(EXACT, is_same, || format!("{} has two values of {}", checked.call, quoted(&*key)));
    let followed = async {
        while actor.process.mirrored.load(Ordering::Relaxed) < changed_at {
            actor.store.sleep(POLL_INTERVAL).await;
        }
    };
    actor.must(CATCHES_UP, format!("revision {changed_at} from Mirror::changed_after"), followed).await;
    Ok(())
}

/// Reads every state of a mirror, for as long as the process runs.
pub(super) async fn follow(actor: Actor) {
    loop {
        let call = actor.begin("calls of Store::mirror_with", quoted(DATA));
        let request = actor.store.mirror_with(DATA, |entry: &Entry| Ok(text(&entry.value)));
        if let Ok(mut checked) = Checked::new(&actor, call, request, |value| Some(text(value))).await {
            loop {
                actor.process.mirrored.store(checked.revision, Ordering::Relaxed);
                if checked.wait_for_change().await.is_err() {
                    break;
                }
            }
        }
        actor.store.sleep(RETRY_DELAY).await;
    }
}

impl<'a> Checked<'a> {
    async fn new(
        actor: &'a Actor,
        mut call: Call,
        request: impl Future<Output = Result<Mirror<String>, Error>>,
        decode: fn(&[u8]) -> Option<String>,
    ) -> Result<Self, Error> {
        let mirror = actor.complete_listing(&mut call, request).await?;
        let mut checked = Self { actor, mirror, call, decode, revision: 0 };
        checked.read(0);
        let loaded = checked.revision;
        actor.expect(&checked.call, EXACT, move |state| is_at(state, loaded));
        Ok(checked)
    }

    async fn wait_for(&mut self, revision: u64) -> Result<(), Error> {
        let call = self.actor.begin("calls of Mirror::wait_for", revision);
        let result = self.actor.must(CATCHES_UP, call.to_string(), self.mirror.wait_for(revision)).await;
        result.inspect_err(|error| self.judge_end(error))?;
        self.read(revision);
        Ok(())
    }

    async fn wait_for_change(&mut self) -> Result<(), Error> {
        self.actor.count("calls of Mirror::changed_after");
        let changed = self.mirror.changed_after(self.revision).await.inspect_err(|error| self.judge_end(error))?;
        self.read(changed.max(self.revision + 1));
        Ok(())
    }

    /// Judges the current state, which must have at least this revision.
    fn read(&mut self, revision_min: u64) {
        self.actor.count("calls of Mirror::read");
        let (revision, content) = self.mirror.read(|state| (state.revision(), content_of(state)));
        let due = revision_min.max(self.revision);
        self.actor.ensure(EXACT, revision >= due, || format!("{} is at revision {revision}, before {due}", self.call));
        self.revision = revision;
        let decode = self.decode;
        self.actor.defer(&self.call, EXACT, move |_, timeline, _| {
            let decoded = |entry: &KeyValue| (entry.key.clone(), decode(&entry.value).map(|it| (entry.clone(), it)));
            let stored: Content = keys_at(timeline.last(), revision, &KeyRange::prefix(DATA)).map(decoded).collect();
            require(content == stored, || format!("at revision {revision} it has {content:?} instead of {stored:?}"))
        });
    }

    fn judge_end(&self, error: &Error) {
        self.actor.check_transience(&self.call, error);
        self.actor.require_unavailable(&self.call, error);
        self.actor
            .ensure(ENDS, !error.is_transient(), || format!("{} ends with a transient error: {error}", self.call));
    }
}

async fn put_json(actor: &Actor, key: &ByteString) -> Result<u64, Error> {
    let value = actor.value();
    let encoded = format!("\"{value}\"");
    let call = actor.begin("calls of Store::put", format_args!("{}, {}", quoted(&**key), quoted(&encoded)));
    actor.write(call, only(put(key, &encoded, 0)), actor.store.put(&**key, Json(value)), Reported::revision).await
}

fn content_of(state: &MirrorState<String>) -> Content {
    let valid = state.iter().map(|(entry, value)| ((&entry.key).into(), Some((key_value(entry), value.clone()))));
    valid.chain(state.invalid().map(|(key, _)| (key.into(), None))).collect()
}

fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}
