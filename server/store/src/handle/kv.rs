//! Reads and writes of single keys, and listings.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use quorate_kv::api::RangeRequest;

use super::Store;
use super::entry::{Entry, IntoValue, LeaseId, bytes_of};
use super::error::Result;
use super::txn::{Op, Txn};

/// The keys with a prefix, at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The store's revision. [A watch after it](Store::watch_prefix_after) reports exactly the later changes.
    pub revision: u64,
    /// The keys, in byte order.
    pub entries: Vec<Entry>,
}

/// The keys with a prefix at one revision, in byte order, as a stream that holds about 1 MiB at a time; a remote one
/// begins with 32 keys of any size. It ends after an error; [`Error::Compacted`](crate::Error::Compacted) means that
/// compaction has overtaken it.
#[must_use = "streams do nothing unless polled"]
pub struct Scan {
    revision: u64,
    entries: BoxStream<'static, Result<Entry>>,
    _store: Store,
}

impl Store {
    /// A handle whose reads return the state of this node, or of the connected one. They need no quorum, and may miss
    /// recent writes. This applies to gets, ranges, listings, backups and the start of a watch, but not to
    /// transactions.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "amber").await?;
    /// // A node sees its own writes.
    /// assert!(store.stale().get("color").await?.is_some());
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn stale(&self) -> Self {
        Self { is_stale: true, ..self.clone() }
    }

    /// The store's current revision, which every write that changes a key increments.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let before = store.revision().await?;
    /// assert_eq!(store.put("color", "amber").await?, before + 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn revision(&self) -> Result<u64> {
        self.backend.revision(self.is_stale).await
    }

    /// Reads a key; `None` if it does not exist.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "amber").await?;
    /// assert_eq!(store.get("color").await?.ok_or("no color")?.value, "amber");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>> {
        self.read(bytes_of(key), 0).await
    }

    /// Reads a key as it was at a revision.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let revision = store.put("color", "red").await?;
    /// store.put("color", "amber").await?;
    /// assert_eq!(store.get_at("color", revision).await?.ok_or("no color")?.value, "red");
    /// # Ok(()) }
    /// ```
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
    /// detached from its lease, if it had one: see [`put_with_lease`](Self::put_with_lease).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "amber").await?;
    /// store.put("ports", Json([80, 443])).await?;
    /// store.put([0xff, 0x01], vec![1, 2, 3]).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl IntoValue) -> Result<u64> {
        self.put_with_lease(key, value, LeaseId(0)).await
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "amber").await?;
    /// assert!(store.delete("color").await?);
    /// assert!(!store.delete("color").await?);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.txn(Txn::new().then(Op::delete(key))).await?.deleted > 0)
    }

    /// Deletes all keys with a prefix at one revision. Returns their number.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("users/ada", "admin").await?;
    /// assert_eq!(store.delete_prefix("users/").await?, 1);
    /// # Ok(()) }
    /// ```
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
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("users/ada", "admin").await?;
    /// let mut users = store.scan("users/").await?;
    /// while let Some(user) = users.next_entry().await? {
    ///     println!("{}", user.key_str());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn scan(&self, prefix: impl AsRef<[u8]>) -> Result<Scan> {
        let (revision, pages) = self.backend.scan(bytes_of(prefix), self.is_stale).await?;
        let entries = pages.map_ok(|page| stream::iter(page).map(|kv| Ok(Entry::new(kv)))).try_flatten();
        Ok(Scan { revision, entries: entries.fuse().boxed(), _store: self.clone() })
    }

    /// Discards the history before a revision, unless that is done already.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let old = store.put("color", "red").await?;
    /// store.compact(store.put("color", "amber").await?).await?;
    /// assert!(matches!(store.get_at("color", old).await, Err(Error::Compacted { .. })));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn compact(&self, revision: u64) -> Result<()> {
        self.backend.compact(revision.try_into().unwrap_or(i64::MAX)).await
    }

    async fn read(&self, key: Bytes, revision: i64) -> Result<Option<Entry>> {
        let request = RangeRequest { key, revision, serializable: self.is_stale, ..RangeRequest::default() };
        Ok(self.backend.range(request).await?.kvs.pop().map(Entry::new))
    }
}

impl Scan {
    /// The revision at which the keys are read.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let users = store.scan("users/").await?;
    /// let _later_changes = store.watch_prefix_after("users/", users.revision());
    /// # Ok(()) }
    /// ```
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The next key; `None` at the end.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert_eq!(store.scan("users/").await?.next_entry().await?, None);
    /// # Ok(()) }
    /// ```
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
