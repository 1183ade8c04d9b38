//! The reads of keys and revisions, each with its rule.

use model::api::kv::KeyValue;
use model::api::{ByteString, KeyRange};
use model::state::State;
use quorate_store::{Entry, Error, Listing};

use super::actor::{Actor, Call, require};
use super::data::{compare_entries, compare_entry, key_value, quoted};
use crate::applications::goals;

const CURRENT: &str = "a read of the handle returns a state from the time of its call";
const PAST: &str = "a read of the handle at a revision returns the key as it was then";
pub(super) const ONE_REVISION: &str = "a listing of the handle has all keys with its prefix, at one revision";
const COMPACTED: &str = "the handle reports compaction only of a revision that is compacted";

impl Actor {
    pub(super) async fn revision(&self) -> Result<u64, Error> {
        let (store, is_stale) = self.reader();
        let mut call = self.begin("calls of Store::revision", "").stale_if(is_stale);
        let revision = self.succeed(&mut call, store.revision()).await?;
        self.expect(&call, CURRENT, move |state| is_at(state, revision));
        Ok(revision)
    }

    pub(super) async fn get(&self, key: &ByteString) -> Result<Option<Entry>, Error> {
        let (store, is_stale) = self.reader();
        let mut call = self.begin("calls of Store::get", quoted(&**key)).stale_if(is_stale);
        let entry = self.succeed(&mut call, store.get(&**key)).await?;
        let returned = entry.as_ref().map(key_value);
        let key = key.clone();
        self.expect(&call, CURRENT, move |state| compare_entry(returned.as_ref(), state.mvcc.keys().get(&key)));
        Ok(entry)
    }

    pub(super) async fn get_at(&self, key: &ByteString, revision: u64) -> Result<(), Error> {
        let (store, is_stale) = self.reader();
        let arguments = format!("{}, {revision}", quoted(&**key));
        let mut call = self.begin("calls of Store::get_at", arguments).stale_if(is_stale);
        let wanted = i64::try_from(revision).unwrap_or(i64::MAX);
        match self.complete(&mut call, store.get_at(&**key, revision)).await {
            Ok(entry) => {
                let returned = entry.as_ref().map(key_value);
                let key = key.clone();
                self.expect(&call, PAST, move |State { mvcc, .. }| {
                    let is_readable = wanted == 0 || (mvcc.compacted..=mvcc.revision).contains(&wanted);
                    require(is_readable, || format!("it succeeds, but the history begins at {}", mvcc.compacted))?;
                    compare_entry(returned.as_ref(), mvcc.keys_at(wanted).get(&key).filter(|_| wanted > 0))
                });
            }
            Err(Error::Compacted { oldest }) => self.check_compacted(&call, revision, oldest),
            Err(Error::Rejected(why)) => self.expect(&call, PAST, move |state| {
                require(state.mvcc.revision < wanted, || format!("the revision exists, but it fails with \"{why}\""))
            }),
            Err(error) => {
                self.require_unavailable(&call, &error);
                return Err(error);
            }
        }
        Ok(())
    }

    pub(super) async fn list(&self, prefix: &ByteString) -> Result<Listing, Error> {
        let (store, is_stale) = self.reader();
        let mut call = self.begin("calls of Store::list", quoted(&**prefix)).stale_if(is_stale);
        let listing = self.complete_listing(&mut call, store.list(&**prefix)).await?;
        let revision = listing.revision;
        let entries: Vec<KeyValue> = listing.entries.iter().map(key_value).collect();
        let range = KeyRange::prefix(prefix.clone());
        self.expect(&call, CURRENT, move |state| is_at(state, revision));
        self.defer(&call, ONE_REVISION, move |_, timeline, _| {
            compare_entries(&entries, keys_at(timeline.last(), revision, &range))
        });
        Ok(listing)
    }

    /// Like [`succeed`](Self::succeed), for a call that reads several pages.
    pub(super) async fn complete_listing<T>(
        &self,
        call: &mut Call,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.complete(call, request).await.inspect_err(|error| match error {
            // Compaction has overtaken a later page.
            Error::Compacted { oldest } => self.check_compacted(call, 0, *oldest),
            _ => self.require_unavailable(call, error),
        })
    }

    /// A call that needed `revision` has failed with [`Error::Compacted`].
    pub(super) fn check_compacted(&self, call: &Call, revision: u64, oldest: u64) {
        self.count(goals::CALLS_OVERTAKEN);
        self.defer(call, COMPACTED, move |call, timeline, _| {
            let history = &call.last_state(timeline).mvcc;
            // A store that had keys before it kept a history has no events of the revision at which that began.
            let compacted = history.compacted.max(history.began + 1).unsigned_abs();
            require(revision < oldest && oldest <= compacted, || {
                format!("it needs revision {revision} and reports the oldest as {oldest}; the oldest is {compacted}")
            })
        });
    }
}

pub(super) fn is_at(state: &State, revision: u64) -> Result<(), String> {
    require(state.mvcc.revision.unsigned_abs() == revision, || format!("it returns the revision {revision}"))
}

pub(super) fn keys_at<'a>(state: &'a State, revision: u64, range: &KeyRange) -> impl Iterator<Item = &'a KeyValue> {
    state.mvcc.keys_at(revision.cast_signed()).range::<ByteString, _>(range.bounds()).map(|(_, entry)| entry)
}
