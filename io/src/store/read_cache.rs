//! Caches the rows that a batch read last. A state machine rereads its settings for each command and reads a key before
//! writing it; each such read would search all layers and the index.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use quorate_core::Value;

use super::key::LayerKey;
use super::layer::ROW_BYTES;

const SHORT_ROWS_MAX: usize = 8;
/// Enough for the keys of a transaction, which reads all of them before its first write.
const LONG_BYTES_MAX: usize = 128 << 10;

/// Valid only for one immutable view.
#[derive(Debug, Default)]
pub(super) struct ReadCache {
    short: RefCell<VecDeque<(u128, Option<Value>)>>,
    /// Long keys are cached separately, so that they do not evict the settings.
    long: RefCell<LongRows>,
}

#[derive(Debug, Default)]
struct LongRows {
    rows: BTreeMap<LayerKey, Option<Value>>,
    bytes: usize,
}

impl ReadCache {
    /// Returns the cached value of a key, or calls `read`.
    pub(super) fn get(&self, key: &[u8], read: impl FnOnce() -> Option<Value>) -> Option<Value> {
        let Some(key) = packed(key) else { return self.long.borrow_mut().get(key, read) };
        let mut rows = self.short.borrow_mut();
        if let Some((_, value)) = rows.iter().find(|(known, _)| *known == key) {
            return value.clone();
        }
        let value = read();
        rows.truncate(SHORT_ROWS_MAX - 1);
        rows.push_front((key, value.clone()));
        value
    }
}

impl LongRows {
    fn get(&mut self, key: &[u8], read: impl FnOnce() -> Option<Value>) -> Option<Value> {
        if let Some(value) = self.rows.get(key) {
            return value.clone();
        }
        if self.bytes >= LONG_BYTES_MAX {
            *self = Self::default();
        }
        let value = read();
        self.bytes += ROW_BYTES as usize + key.len() + value.as_ref().map_or(0, |value| value.parts().0.len());
        self.rows.insert(LayerKey::copy_of(key), value.clone());
        value
    }
}

/// Packs a key of up to 15 bytes and its length into an integer.
fn packed(key: &[u8]) -> Option<u128> {
    (key.len() < 16).then(|| key.iter().fold(1, |packed, byte| packed << 8 | u128::from(*byte)))
}

#[test]
fn only_recently_read_keys_are_cached() {
    let (cache, reads) = (ReadCache::default(), std::cell::Cell::new(0));
    let get = |len| {
        let value = (len % 2 == 0).then(|| Value::from(bytes::Bytes::from(vec![1; len])));
        let read = || {
            reads.set(reads.get() + 1);
            value.clone()
        };
        assert_eq!(cache.get(&vec![0; len], read), value);
        reads.take()
    };
    assert_eq!([0, 1, 15, 16, 0, 1, 15, 16].map(get), [1, 1, 1, 1, 0, 0, 0, 0]);
    assert_eq!([17, 18, 19, 16, LONG_BYTES_MAX, 17, 20, 17].map(get), [1, 1, 1, 0, 1, 0, 1, 1]);
    assert_eq!([2, 3, 4, 5, 6, 7, 1, 0].map(get), [1, 1, 1, 1, 1, 1, 0, 1]);
}
