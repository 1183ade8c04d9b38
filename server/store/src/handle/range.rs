//! Ranges of keys, and their reads.

use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use quorate_kv::api::{RangeRequest, RangeResponse, SortOrder};

use super::Store;
use super::entry::{Entry, bytes_of};
use super::error::Result;
use crate::util::prefix::prefix_bounds;

/// As a start, the first key; as an end, no end.
const UNBOUNDED: Bytes = Bytes::from_static(b"\0");
/// A range from here to here has no key.
const NOWHERE: Bytes = Bytes::from_static(b"\x01");

/// Some keys in byte order, and how to read them.
///
/// Watches and comparisons use only its keys, and ignore how to read them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a range does nothing until it is passed to the store"]
pub struct Range {
    pub(super) key: Bytes,
    /// Empty for a single key.
    pub(super) range_end: Bytes,
    limit: Option<usize>,
    revision: Option<u64>,
    is_reversed: bool,
    is_keys_only: bool,
}

/// The result of a read of a [`Range`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RangeResult {
    /// The revision at which the keys were read. A watch after it reports exactly the later changes.
    pub revision: u64,
    /// The keys, up to the limit.
    pub entries: Vec<Entry>,
    /// The number of keys in the range, regardless of the limit.
    pub count: u64,
    /// Whether the limit has left keys out.
    pub more: bool,
}

impl Store {
    /// Reads a range into memory. Give it a [limit](Range::limit), or use [`scan`](Self::scan), if it may be large.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("events/001", "start").await?;
    /// store.put("events/002", "stop").await?;
    /// let newest = store.range(Range::prefix("events/").reverse().limit(1)).await?;
    /// assert_eq!(newest.entries[0].value, "stop");
    /// assert!(newest.more);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Compacted`](crate::Error::Compacted) if the history no longer has the range's revision.
    pub async fn range(&self, range: Range) -> Result<RangeResult> {
        let request = RangeRequest { serializable: self.is_stale, ..range.request() };
        let response = self.backend.range(request).await?;
        let revision = response.header.unwrap_or_default().revision.unsigned_abs();
        Ok(range.result(response, revision))
    }

    /// Counts the keys of a range, without reading their values.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("users/ada", "admin").await?;
    /// assert_eq!(store.count(Range::prefix("users/")).await?, 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As for [`range`](Self::range).
    pub async fn count(&self, range: Range) -> Result<u64> {
        Ok(self.range(range.limit(0)).await?.count)
    }
}

impl Range {
    /// The keys within these bounds.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("b", "").await?;
    /// assert_eq!(store.count(Range::new("a".."b")).await?, 0);
    /// assert_eq!(store.count(Range::new("a"..="b")).await?, 1);
    /// # Ok(()) }
    /// ```
    pub fn new<K: AsRef<[u8]>>(bounds: impl RangeBounds<K>) -> Self {
        let successor = |key: &K| Bytes::from([key.as_ref(), b"\0"].concat());
        let start = match bounds.start_bound() {
            Bound::Included(key) => bytes_of(key).max(UNBOUNDED),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => UNBOUNDED,
        };
        let end = match bounds.end_bound() {
            Bound::Included(key) => successor(key),
            Bound::Excluded(key) => bytes_of(key),
            Bound::Unbounded => return Self::between((start, UNBOUNDED)),
        };
        if start < end {
            return Self::between((start, end));
        }
        // It stays at its start, for which the user may have a permission.
        let start = if start == UNBOUNDED { NOWHERE } else { start };
        Self::between((start.clone(), start))
    }

    /// The keys with a prefix. The empty prefix has all keys.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("users/ada", "admin").await?;
    /// assert_eq!(store.range(Range::prefix("users/")).await?.entries[0].key, "users/ada");
    /// # Ok(()) }
    /// ```
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::between(prefix_bounds(&bytes_of(prefix)))
    }

    /// One key.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// assert_eq!(store.count(Range::key("users/ada")).await?, 0);
    /// # Ok(()) }
    /// ```
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::between((bytes_of(key), Bytes::new()))
    }

    /// Reads at most this many keys.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// # store.put("a", "").await?;
    /// # store.put("b", "").await?;
    /// let first = store.range(Range::prefix("").limit(1)).await?;
    /// assert_eq!((first.entries.len(), first.count), (1, 2));
    /// # Ok(()) }
    /// ```
    pub fn limit(self, limit: usize) -> Self {
        Self { limit: Some(limit), ..self }
    }

    /// Reads from the last key to the first. As in etcd, the server visits the whole range, even with a limit.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("a", "").await?;
    /// store.put("b", "").await?;
    /// assert_eq!(store.range(Range::prefix("").reverse()).await?.entries[0].key, "b");
    /// # Ok(()) }
    /// ```
    pub fn reverse(self) -> Self {
        Self { is_reversed: true, ..self }
    }

    /// Leaves the values empty.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("large", vec![0; 100_000]).await?;
    /// assert!(store.range(Range::prefix("").keys_only()).await?.entries[0].value.is_empty());
    /// # Ok(()) }
    /// ```
    pub fn keys_only(self) -> Self {
        Self { is_keys_only: true, ..self }
    }

    /// Reads the keys as they were at a revision.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let before = store.put("users/ada", "admin").await?;
    /// store.delete_prefix("users/").await?;
    /// assert_eq!(store.count(Range::prefix("users/").at(before)).await?, 1);
    /// # Ok(()) }
    /// ```
    pub fn at(self, revision: u64) -> Self {
        Self { revision: Some(revision), ..self }
    }

    fn between((key, range_end): (Bytes, Bytes)) -> Self {
        Self { key, range_end, limit: None, revision: None, is_reversed: false, is_keys_only: false }
    }

    /// In a request, 0 means no limit and the current revision. So these cases only count.
    pub(super) fn request(&self) -> RangeRequest {
        RangeRequest {
            key: self.key.clone(),
            range_end: self.range_end.clone(),
            // etcd reads one key more than the limit.
            limit: self.limit.unwrap_or(0).try_into().unwrap_or(i64::MAX).min(i64::MAX - 1),
            revision: self.revision.unwrap_or(0).try_into().unwrap_or(i64::MAX),
            sort_order: if self.is_reversed { SortOrder::Descend } else { SortOrder::None }.into(),
            keys_only: self.is_keys_only,
            count_only: self.limit == Some(0) || self.revision == Some(0),
            ..RangeRequest::default()
        }
    }

    /// `current` is the store's revision.
    pub(super) fn result(&self, response: RangeResponse, current: u64) -> RangeResult {
        let revision = self.revision.unwrap_or(current);
        // No key existed at revision 0.
        let count = if self.revision == Some(0) { 0 } else { response.count.unsigned_abs() };
        let entries = Vec::from_iter(response.kvs.into_iter().map(Entry::new));
        RangeResult { revision, more: count > entries.len() as u64, entries, count }
    }
}

#[test]
fn bounds_select_exactly_their_keys() {
    let keys = [&b""[..], b"\0", b"\0\0", b"\x01", b"a", b"a\0", b"b"].map(Vec::from);
    let bounds = keys.iter().flat_map(|key| [Bound::Included(key.clone()), Bound::Excluded(key.clone())]);
    let bounds = Vec::from_iter(bounds.chain([Bound::Unbounded]));
    for start in &bounds {
        for end in &bounds {
            let expected = (start.clone(), end.clone());
            let range = Range::new(expected.clone());
            for key in &keys[1..] {
                let is_selected = quorate_kv::KeyRange::new(&range.key, &range.range_end).contains(key);
                assert_eq!(is_selected, expected.contains(key), "{key:?} in {expected:?}");
            }
        }
    }
}
