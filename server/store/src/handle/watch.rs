//! Watches as streams of events.

use std::borrow::Cow;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use quorate_core::probe;
use quorate_kv::KeyRange;
use quorate_kv::api::{self, EventType, RangeRequest};

use super::Store;
use super::backend::{Batch, Items, WatchStart};
use super::entry::{Entry, bytes_of};
use super::error::{Error, Result};
use super::range::Range;
use super::time::{RETRY_DELAY, retry};
use crate::runtime;

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The key was created or written.
    Put(Entry),
    /// The key was deleted, or its lease has ended.
    Delete {
        /// The key.
        key: Bytes,
        /// The revision of the deletion.
        revision: u64,
    },
}

/// The changes of some keys, in the order of their revisions, with none missing and none twice.
///
/// A watch outlasts elections and partitions. An embedded one reports what its node has applied, so it is silent while
/// the node is cut off; a remote one resumes at another endpoint. It reads the MVCC history at the consumer's pace, and
/// holds about 1 MiB, outside the node's memory limit; a remote one holds at least a whole revision. It ends only after
/// an error: [`Error::Compacted`] if it has fallen behind the history, or a handle that stops. Dropping it cancels it.
///
/// The changes of one transaction are separate events with the same revision: see [`Store::watch_revisions`]. Waiting
/// for an event is cancel safe.
///
/// ```
/// use quorate_store::Event;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let store = quorate_store::Store::builder(quorate_store::NodeConfig::in_memory("n1")).start().await?;
/// let config = store.list("config/").await?;
/// store.put("config/color", "amber").await?;
/// let mut changes = store.watch_prefix_after("config/", config.revision);
/// assert!(matches!(changes.next_event().await?, Event::Put(entry) if entry.value == "amber"));
/// # Ok(())
/// # }
/// ```
#[must_use = "streams do nothing unless polled"]
pub struct Watch {
    events: BoxStream<'static, Result<Event>>,
    store: Store,
}

impl Store {
    /// Watches a key from now on.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let mut changes = store.watch("color").await?;
    /// let revision = store.put("color", "amber").await?;
    /// assert_eq!(changes.next_event().await?.revision(), revision);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The current revision cannot be read.
    pub async fn watch(&self, key: impl AsRef<[u8]>) -> Result<Watch> {
        let key = bytes_of(key);
        Ok(self.watch_after(key, self.revision().await?))
    }

    /// Watches the keys with a prefix from now on.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let mut changes = store.watch_prefix("config/").await?;
    /// store.put("config/color", "amber").await?;
    /// assert_eq!(changes.next_event().await?.key(), "config/color");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The current revision cannot be read.
    pub async fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Watch> {
        let prefix = bytes_of(prefix);
        Ok(self.watch_prefix_after(prefix, self.revision().await?))
    }

    /// Reads a key, and watches it from there on. No change is missed, and none is reported that the entry has.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let (color, mut changes) = store.get_and_watch("color").await?;
    /// assert_eq!(color, None);
    /// store.put("color", "amber").await?;
    /// assert!(matches!(changes.next_event().await?, Event::Put(entry) if entry.value == "amber"));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The key cannot be read.
    pub async fn get_and_watch(&self, key: impl AsRef<[u8]>) -> Result<(Option<Entry>, Watch)> {
        let range = Range::key(key);
        let mut read = self.range(range.clone()).await?;
        Ok((read.entries.pop(), self.watch_range(&range, read.revision)))
    }

    /// Watches the changes of a key that are **later** than `revision`. That may be older than the history, if the key
    /// has existed unchanged from then until the history begins.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let revision = store.put("color", "amber").await?;
    /// store.delete("color").await?;
    /// assert!(matches!(store.watch_after("color", revision).next_event().await?, Event::Delete { .. }));
    /// # Ok(()) }
    /// ```
    pub fn watch_after(&self, key: impl AsRef<[u8]>, revision: u64) -> Watch {
        self.watch_range(&Range::key(key), revision)
    }

    /// Watches the changes of the keys with a prefix that are **later** than `revision`, which is usually that of a
    /// [listing](Self::list).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let config = store.list("config/").await?;
    /// let revision = store.put("config/color", "amber").await?;
    /// assert_eq!(store.watch_prefix_after("config/", config.revision).next_event().await?.revision(), revision);
    /// # Ok(()) }
    /// ```
    pub fn watch_prefix_after(&self, prefix: impl AsRef<[u8]>, revision: u64) -> Watch {
        self.watch_range(&Range::prefix(prefix), revision)
    }

    pub(super) fn watch_range(&self, range: &Range, after: u64) -> Watch {
        let batches = self.batches(range.watch_after(after));
        let events = batches.map_ok(|batch| stream::iter(batch.events).map(|event| Ok(Event::new(event))));
        Watch { events: events.try_flatten().boxed(), store: self.clone() }
    }

    pub(super) fn batches(&self, start: WatchStart) -> Items<Batch> {
        let reader = BatchReader { store: self.clone(), start, batches: None };
        stream::try_unfold(reader, |mut reader| async move { Ok(Some((reader.next().await?, reader))) }).fuse().boxed()
    }
}

impl Range {
    pub(super) fn watch_after(&self, after: u64) -> WatchStart {
        let Self { key, range_end, .. } = self.clone();
        WatchStart { key, range_end, after, with_previous: false, progress: Arc::default() }
    }
}

/// Opens a watch, and opens it again if a compaction has removed nothing that it needs.
struct BatchReader {
    store: Store,
    /// It follows the batches.
    start: WatchStart,
    batches: Option<Items<Batch>>,
}

impl BatchReader {
    async fn next(&mut self) -> Result<Batch> {
        if self.start.key.is_empty() || is_empty(&self.start) {
            return Err(Error::Rejected(
                "the watch has no key; give a key, or a range that ends after its start".into(),
            ));
        }
        loop {
            let batches = match &mut self.batches {
                Some(batches) => batches,
                // A node that has just started may have to wait for its cluster.
                None => self.batches.insert(retry(|| self.store.backend.watch(self.start.clone())).await?),
            };
            match batches.next().await.unwrap_or_else(|| Err(Error::watch_ended())) {
                Ok(batch) => {
                    self.start.after = self.start.after.max(batch.complete);
                    return Ok(batch);
                }
                Err(Error::Compacted { oldest }) if self.start.range_end.is_empty() => {
                    self.batches = None;
                    self.start.after = self.unchanged_until(oldest).await?;
                    probe!("handle: the watch of an unchanged key continues after a compaction");
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// A revision in the history up to which the only key has not changed.
    async fn unchanged_until(&mut self, oldest: u64) -> Result<u64> {
        let backend = &self.store.backend;
        for revision in [0, oldest.cast_signed()] {
            let request = RangeRequest { key: self.start.key.clone(), revision, keys_only: true, ..Default::default() };
            let read = match retry(|| backend.range(request.clone())).await {
                // The next attempt learns where the history begins now.
                Err(Error::Compacted { .. }) => {
                    runtime::sleep(RETRY_DELAY).await;
                    return Ok(self.start.after);
                }
                read => read?,
            };
            let current = read.header.unwrap_or_default().revision.unsigned_abs();
            if read.kvs.first().is_some_and(|kv| kv.mod_revision.unsigned_abs() <= self.start.after) {
                return Ok(if revision == 0 { current } else { oldest });
            }
            if oldest > current {
                break;
            }
        }
        Err(Error::Compacted { oldest })
    }
}

fn is_empty(start: &WatchStart) -> bool {
    matches!(KeyRange::new(&start.key, &start.range_end), KeyRange::Between(first, end) if first >= end)
}

impl Event {
    /// The key that has changed.
    ///
    /// ```
    /// let event = quorate_store::Event::Delete { key: "color".into(), revision: 7 };
    /// assert_eq!(event.key(), "color");
    /// ```
    pub fn key(&self) -> &Bytes {
        let (Self::Put(Entry { key, .. }) | Self::Delete { key, .. }) = self;
        key
    }

    /// The key as text. Invalid UTF-8 is replaced.
    ///
    /// ```
    /// let event = quorate_store::Event::Delete { key: "users/ada".into(), revision: 7 };
    /// assert_eq!(event.key_str().strip_prefix("users/"), Some("ada"));
    /// ```
    pub fn key_str(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.key())
    }

    /// The revision of the change.
    ///
    /// ```
    /// let event = quorate_store::Event::Delete { key: "color".into(), revision: 7 };
    /// assert_eq!(event.revision(), 7);
    /// ```
    pub fn revision(&self) -> u64 {
        let (Self::Put(Entry { mod_revision: revision, .. }) | Self::Delete { revision, .. }) = self;
        *revision
    }

    pub(super) fn new(event: api::Event) -> Self {
        let entry = Entry::new(event.kv.unwrap_or_default());
        if event.r#type == i32::from(EventType::Put) {
            Self::Put(entry)
        } else {
            Self::Delete { key: entry.key, revision: entry.mod_revision }
        }
    }
}

impl Watch {
    /// Waits for the next event, like the stream's `next`.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let mut changes = store.watch("job").await?;
    /// # store.put("job", "done").await?;
    /// while !matches!(changes.next_event().await?, Event::Put(job) if job.value == "done") {}
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Watch`].
    pub async fn next_event(&mut self) -> Result<Event> {
        self.next().await.unwrap_or_else(|| Err(Error::watch_ended()))
    }
}

impl Stream for Watch {
    type Item = Result<Event>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.events.poll_next_unpin(cx)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("store", &self.store).finish_non_exhaustive()
    }
}
