//! Reads and writes of single keys, and listings.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use quorate::{Bytes, Consistency};
use quorate_kv::api::{PutRequest, RangeRequest};

use super::Store;
use super::entry::{Entry, IntoValue, bytes_of, value_of};
use super::error::Result;
use super::txn::{Op, Txn};
use crate::tuning::HANDLE;

/// The keys with a prefix, at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The store's revision. [A watch after it](Store::watch_prefix_after) reports exactly the later changes.
    pub revision: u64,
    /// The keys, in byte order.
    pub entries: Vec<Entry>,
}

/// The keys with a prefix at one revision, in byte order, as a stream that holds about 1 MiB at a time. It ends after
/// an error; [`Error::Compacted`](crate::Error::Compacted) means that compaction has overtaken it.
#[must_use = "streams do nothing unless polled"]
pub struct Scan {
    revision: u64,
    entries: BoxStream<'static, Result<Entry>>,
}

impl Store {
    /// A handle whose reads return this node's own state. They need no quorum, and may miss recent writes. This applies
    /// to gets, listings, backups and the start of a watch, but not to transactions.
    #[must_use]
    pub fn stale(&self) -> Self {
        Self { consistency: Consistency::Stale, ..self.clone() }
    }

    /// The store's current revision, which every write that changes a key increments.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn revision(&self) -> Result<u64> {
        Ok(self.backend.revision(self.consistency).await?)
    }

    /// Reads a key; `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>> {
        self.read(bytes_of(key), 0).await
    }

    /// Reads a key as it was at a revision.
    ///
    /// # Errors
    /// [`Error::Compacted`](crate::Error::Compacted) if the history no longer has the revision.
    pub async fn get_at(&self, key: impl AsRef<[u8]>, revision: u64) -> Result<Option<Entry>> {
        match revision {
            // No key existed then. To the service, 0 means the current revision.
            0 => Ok(None),
            _ => self.read(bytes_of(key), revision.try_into().unwrap_or(i64::MAX)).await,
        }
    }

    /// Writes a key, and returns the new revision. A key has at most 4 KiB, and a write at most 1.5 MiB. The key is
    /// detached from its lease, if it had one: see [`Lease::put`](crate::Lease::put).
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl IntoValue) -> Result<u64> {
        self.put_with_lease(bytes_of(key), value, 0).await
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.txn(Txn::new().then(Op::delete(key))).await?.deleted > 0)
    }

    /// Deletes all keys with a prefix at one revision. Returns their number.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<u64> {
        Ok(self.txn(Txn::new().then(Op::delete_prefix(prefix))).await?.deleted)
    }

    /// Reads all keys with a prefix into memory. Use [`scan`](Self::scan) if there may be many.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let store = quorate_store::Store::builder(quorate_store::NodeConfig::in_memory("n1")).start().await?;
    /// store.put("users/ada", "admin").await?;
    /// let revision = store.put("users/bob", "guest").await?;
    /// let users = store.list("users/").await?;
    /// assert_eq!((users.revision, users.entries.len()), (revision, 2));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Listing> {
        let scan = self.scan(prefix).await?;
        Ok(Listing { revision: scan.revision, entries: scan.try_collect().await? })
    }

    /// Reads the keys with a prefix page by page, all at the current revision.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn scan(&self, prefix: impl AsRef<[u8]>) -> Result<Scan> {
        let prefix = bytes_of(prefix);
        let items_max = HANDLE.first_page_items.get();
        let bytes_max = HANDLE.page_bytes_max.get();
        let listing = quorate_kv::Listing { prefix, items_max, bytes_max, ..Default::default() };
        let (revision, first) = self.backend.first_page(listing.clone(), self.consistency).await?;
        let is_full = HANDLE.first_page_items.is_reached_by(first.kvs.len());
        HANDLE.page_bytes_max.record(first.next.is_some() && !is_full);
        let store = self.clone();
        let listing = quorate_kv::Listing { revision: Some(revision), ..listing };
        let rest = stream::try_unfold((first.next, first.kvs.len()), move |(after, items)| {
            let store = store.clone();
            let listing = quorate_kv::Listing { after, ..listing.clone() };
            async move {
                if listing.after.is_none() {
                    return Ok(None);
                }
                // A page prefetches `items_max` items, even those that then exceed its byte limit.
                let items_max = HANDLE.page_items_max.limit(2 * items).max(1);
                let page = store.backend.next_page(quorate_kv::Listing { items_max, ..listing }).await?;
                let next = (page.next, page.kvs.len());
                Result::<_>::Ok(Some((page.kvs, next)))
            }
        });
        let pages = stream::iter([Ok(first.kvs)]).chain(rest);
        let entries = pages.map_ok(|page| stream::iter(page).map(|kv| Ok(Entry::new(kv)))).try_flatten();
        Ok(Scan { revision, entries: entries.fuse().boxed() })
    }

    async fn read(&self, key: Bytes, revision: i64) -> Result<Option<Entry>> {
        let serializable = self.consistency == Consistency::Stale;
        let request = RangeRequest { key, revision, serializable, ..RangeRequest::default() };
        Ok(self.backend.get(request).await?.map(Entry::new))
    }

    pub(super) async fn put_with_lease(&self, key: Bytes, value: impl IntoValue, lease: i64) -> Result<u64> {
        let value = value_of(&key, value)?;
        Ok(self.backend.put(PutRequest { key, value, lease, ..PutRequest::default() }).await?)
    }
}

impl Scan {
    /// The revision at which the keys are read.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The next key; `None` at the end.
    ///
    /// # Errors
    /// See [`Scan`].
    pub async fn next_entry(&mut self) -> Result<Option<Entry>> {
        self.try_next().await
    }
}

impl Stream for Scan {
    type Item = Result<Entry>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.entries.poll_next_unpin(cx)
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("revision", &self.revision).finish_non_exhaustive()
    }
}
