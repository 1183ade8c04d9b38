//! The last rows with short keys that a batch has read from its view. A state machine reads its settings again for each command, and each such
//! read would search all layers.

use std::cell::RefCell;
use std::collections::VecDeque;

use bytes::Bytes;

const ROWS_MAX: usize = 8;

/// See the module. The view must not change.
#[derive(Debug, Default)]
pub(super) struct ReadCache(RefCell<VecDeque<(u128, Option<Bytes>)>>);

impl ReadCache {
    /// The value of a key; `read` finds it unless it is known.
    pub(super) fn get(&self, key: &[u8], read: impl FnOnce() -> Option<Bytes>) -> Option<Bytes> {
        let Some(key) = packed(key) else { return read() };
        let mut rows = self.0.borrow_mut();
        if let Some((_, value)) = rows.iter().find(|(known, _)| *known == key) {
            return value.clone();
        }
        let value = read();
        rows.truncate(ROWS_MAX - 1);
        rows.push_front((key, value.clone()));
        value
    }
}

/// A key of up to 15 bytes, and its length.
fn packed(key: &[u8]) -> Option<u128> {
    (key.len() < 16).then(|| key.iter().fold(1, |packed, byte| packed << 8 | u128::from(*byte)))
}

#[test]
fn only_the_last_short_keys_are_read_once() {
    let (cache, reads) = (ReadCache::default(), std::cell::Cell::new(0));
    let get = |len| {
        let value = (len % 2 == 0).then(|| Bytes::from(vec![1; len]));
        let read = || {
            reads.set(reads.get() + 1);
            value.clone()
        };
        assert_eq!(cache.get(&vec![0; len], read), value);
        reads.take()
    };
    assert_eq!([0, 1, 15, 16, 0, 1, 15, 16].map(get), [1, 1, 1, 1, 0, 0, 0, 1]);
    assert_eq!([2, 3, 4, 5, 6, 7, 1, 0].map(get), [1, 1, 1, 1, 1, 1, 0, 1]);
}
