//! Watches as streams of events.

use std::borrow::Cow;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use quorate::{Bytes, Reason};
use quorate_kv::KeyRange;
use quorate_kv::api::{self, EventType};

use super::Store;
use super::entry::{Entry, bytes_of};
use super::error::{Error, Result};
use crate::util::prefix::prefix_range;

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
/// A watch outlasts elections and partitions: it reports what its node has applied, so it is silent while the node is
/// cut off. It reads the MVCC history at the consumer's pace, and holds one batch of about 1 MiB at most, outside the
/// [memory limit](crate::Builder::memory_limit_mib). It ends only after an error: [`Error::Compacted`] if it has fallen
/// behind the history, or a node that stops. Dropping it cancels it.
///
/// The changes of one transaction are separate events with the same revision. Waiting for an event is cancel safe.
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
    /// # Errors
    /// The current revision cannot be read.
    pub async fn watch(&self, key: impl AsRef<[u8]>) -> Result<Watch> {
        let key = bytes_of(key);
        Ok(self.watch_after(key, self.revision().await?))
    }

    /// Watches the keys with a prefix from now on.
    ///
    /// # Errors
    /// The current revision cannot be read.
    pub async fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Watch> {
        let prefix = bytes_of(prefix);
        Ok(self.watch_prefix_after(prefix, self.revision().await?))
    }

    /// Watches the changes of a key that are **later** than `revision`.
    pub fn watch_after(&self, key: impl AsRef<[u8]>, revision: u64) -> Watch {
        self.watch_range(KeyRange::Key(bytes_of(key)), revision)
    }

    /// Watches the changes of the keys with a prefix that are **later** than `revision`, which is usually that of a
    /// [listing](Self::list).
    pub fn watch_prefix_after(&self, prefix: impl AsRef<[u8]>, revision: u64) -> Watch {
        self.watch_range(prefix_range(&bytes_of(prefix)), revision)
    }

    fn watch_range(&self, range: KeyRange, after: u64) -> Watch {
        let store = self.clone();
        let opened = async move {
            // A node that has just started may have to wait for its cluster.
            let batches = store.retry(|| store.backend.watch(range.clone(), after.saturating_add(1))).await?;
            let batches = batches.err_into::<Error>();
            Result::<_>::Ok(batches.map_ok(|batch| stream::iter(batch).map(|it| Ok(Event::new(it)))).try_flatten())
        };
        Watch { events: stream::once(opened).try_flatten().fuse().boxed(), store: self.clone() }
    }
}

impl Event {
    /// The key that has changed.
    pub fn key(&self) -> &Bytes {
        let (Self::Put(Entry { key, .. }) | Self::Delete { key, .. }) = self;
        key
    }

    /// The key as text. Invalid UTF-8 is replaced.
    pub fn key_str(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.key())
    }

    /// The revision of the change.
    pub fn revision(&self) -> u64 {
        let (Self::Put(Entry { mod_revision: revision, .. }) | Self::Delete { revision, .. }) = self;
        *revision
    }

    fn new(event: api::Event) -> Self {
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
    /// # Errors
    /// See [`Watch`].
    pub async fn next_event(&mut self) -> Result<Event> {
        let ended =
            || Error::NotApplied(Reason::Invalid("the watch has ended with an error; create another".to_owned()));
        self.next().await.unwrap_or_else(|| Err(ended()))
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
