//! Caches the rows that a batch has read and not yet written. A state machine reads a key before it writes it, and the
//! batch reads it again to count the keys; each such read would search all layers and the index.

use std::cell::RefCell;
use std::collections::BTreeMap;

use quorate_core::Value;

use super::key::BatchKey;
use super::layer::ROW_BYTES;
use crate::tuning::storage::APPLY;

/// Valid only for one immutable view.
#[derive(Debug, Default)]
pub(super) struct ReadCache(RefCell<ReadRows>);

#[derive(Debug, Default)]
struct ReadRows {
    /// Usually written next, so that it never enters the map.
    last: Option<(BatchKey, Option<Value>)>,
    earlier: BTreeMap<BatchKey, Option<Value>>,
    bytes: usize,
}

impl ReadCache {
    /// Returns the cached value of a key, or calls `read`.
    pub(super) fn get(&self, key: &BatchKey, read: impl FnOnce() -> Option<Value>) -> Option<Value> {
        let rows = &mut *self.0.borrow_mut();
        let last = rows.last.as_ref().filter(|(last, _)| last == key).map(|(_, value)| value);
        if let Some(value) = last.or_else(|| rows.earlier.get(key)) {
            return value.clone();
        }
        let value = read();
        if let Some((key, value)) = rows.last.replace((key.clone(), value.clone())) {
            if APPLY.read_cache_bytes_max.is_reached_by(rows.bytes) {
                rows.earlier = BTreeMap::new();
                rows.bytes = 0;
            }
            rows.bytes += ROW_BYTES as usize + key.len() + value.as_ref().map_or(0, |value| value.parts().0.len());
            rows.earlier.insert(key, value);
        }
        value
    }

    /// Removes a key that is about to be written. Returns whether it exists, if it was cached.
    pub(super) fn remove(&mut self, key: &BatchKey) -> Option<bool> {
        let rows = self.0.get_mut();
        let last = rows.last.take_if(|(last, _)| last == key).map(|(_, value)| value);
        last.or_else(|| rows.earlier.remove(key)).map(|value| value.is_some())
    }
}

#[test]
fn only_recently_read_keys_are_cached() {
    let mut cache = ReadCache::default();
    let key = |len| BatchKey::copy_of(&vec![0; len]);
    let is_read = |cache: &ReadCache, len| {
        let value = (len % 2 == 0).then(|| Value::from(bytes::Bytes::from(vec![1; len])));
        let mut is_read = false;
        let read = || {
            is_read = true;
            value.clone()
        };
        assert_eq!(cache.get(&key(len), read), value);
        u8::from(is_read)
    };
    assert_eq!([0, 1, 60, 0, 1, 60].map(|len| is_read(&cache, len)), [1, 1, 1, 0, 0, 0]);
    assert_eq!([60, 1, 1, 2].map(|len| cache.remove(&key(len))), [Some(true), Some(false), None, None]);
    let bytes_max = APPLY.read_cache_bytes_max.get();
    assert_eq!([1, 0, bytes_max, 2, 0, 3, 2, 0].map(|len| is_read(&cache, len)), [1, 0, 1, 1, 0, 1, 0, 1]);
}
