//! Reads all keys of the source at one revision, in pages.
//!
//! etcd limits a page by key count, not by bytes, and small pages are slow because it counts all remaining keys for
//! each. So the limit adapts to the observed sizes, and an oversized page is requested again with fewer keys.

use bytes::Bytes;
use prost::Message;
use quorate_kv::api::{KeyValue, RangeRequest, RangeResponse};

use super::error::ImportError;
use super::source::EtcdSource;

/// The target size of a page.
const PAGE_BYTES: usize = 4 << 20;
const FIRST_PAGE_KEYS: usize = 16;
const PAGE_KEYS_MAX: usize = 10_000;
/// The smallest key. As a range end, it means no upper bound.
const ZERO: Bytes = Bytes::from_static(b"\0");

pub(super) struct RangePager {
    revision: i64,
    /// The first key of the next page; `None` after the last page.
    from: Option<Bytes>,
    limit: usize,
    /// The total key count, as reported by the first page.
    keys: Option<u64>,
    keys_read: u64,
}

impl RangePager {
    pub(super) fn at(revision: i64) -> Self {
        Self { revision, from: Some(ZERO), limit: FIRST_PAGE_KEYS, keys: None, keys_read: 0 }
    }

    pub(super) async fn next(&mut self, source: &EtcdSource) -> Result<Option<Vec<KeyValue>>, ImportError> {
        while let Some(key) = self.from.clone() {
            let limit = self.limit as i64;
            let request =
                RangeRequest { key, range_end: ZERO, limit, revision: self.revision, ..RangeRequest::default() };
            match source.range(request).await {
                Err(ImportError::TooLarge(_)) if limit > 1 => self.limit = (self.limit / 4).clamp(1, FIRST_PAGE_KEYS),
                page => return self.accept(page?).map(Some),
            }
        }
        Ok(None)
    }

    pub(super) fn keys(&self) -> u64 {
        self.keys.unwrap_or(0)
    }

    /// Validates a page, because a key missing from the backup would go unnoticed, and advances past it.
    fn accept(&mut self, page: RangeResponse) -> Result<Vec<KeyValue>, ImportError> {
        let begins_there = page.kvs.first().is_none_or(|first| Some(&first.key) >= self.from.as_ref());
        if !begins_there || !page.kvs.is_sorted_by(|one, next| one.key < next.key) {
            return Err(ImportError::Inconsistent("the keys are not in order"));
        }
        let keys = *self.keys.get_or_insert(page.count.unsigned_abs());
        self.keys_read += page.kvs.len() as u64;
        self.from = page.kvs.last().filter(|_| page.more).map(|last| [&last.key[..], b"\0"].concat().into());
        if self.from.is_none() && self.keys_read != keys {
            return Err(ImportError::Inconsistent("the number of keys differs from the reported count"));
        }
        let key_bytes = page.encoded_len() / page.kvs.len().max(1);
        self.limit = (PAGE_BYTES / key_bytes.max(1)).clamp(1, PAGE_KEYS_MAX.min(2 * self.limit));
        Ok(page.kvs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_or_duplicate_keys_are_detected() {
        let page = |keys: &str, more| {
            let kvs = keys.bytes().map(|key| KeyValue { key: vec![key].into(), ..KeyValue::default() }).collect();
            RangeResponse { header: None, kvs, more, count: 4 }
        };
        for (rest, more, fits) in
            [("cd", false, true), ("c", false, false), ("bc", false, false), ("dc", false, false), ("", true, false)]
        {
            let mut pages = RangePager::at(9);
            pages.accept(page("ab", true)).expect("it is in order");
            assert_eq!(pages.accept(page(rest, more)).is_ok(), fits, "{rest}");
        }
    }
}
