//! The last rows that a batch has read from its view. A state machine reads its settings again for each command, and a key before it writes it.
//! Each such read would search all layers and the index.

use std::cell::RefCell;
use std::collections::VecDeque;

use quorate_core::Value;

use super::key::LayerKey;

const SHORT_ROWS_MAX: usize = 8;
const LONG_ROWS_MAX: usize = 2;

type Rows<K> = RefCell<VecDeque<(K, Option<Value>)>>;

/// See the module. The view must not change.
#[derive(Debug, Default)]
pub(super) struct ReadCache {
    short: Rows<u128>,
    /// Apart, so that they do not displace the settings.
    long: Rows<LayerKey>,
}

impl ReadCache {
    /// The value of a key; `read` finds it unless it is known.
    pub(super) fn get(&self, key: &[u8], read: impl FnOnce() -> Option<Value>) -> Option<Value> {
        match packed(key) {
            Some(key) => cached(&self.short, SHORT_ROWS_MAX, |known| *known == key, || (key, read())),
            None => cached(&self.long, LONG_ROWS_MAX, |known| **known == *key, || (LayerKey::copy_of(key), read())),
        }
    }
}

fn cached<K>(
    rows: &Rows<K>,
    rows_max: usize,
    is_wanted: impl Fn(&K) -> bool,
    read: impl FnOnce() -> (K, Option<Value>),
) -> Option<Value> {
    let mut rows = rows.borrow_mut();
    if let Some((_, value)) = rows.iter().find(|(known, _)| is_wanted(known)) {
        return value.clone();
    }
    let (key, value) = read();
    rows.truncate(rows_max - 1);
    rows.push_front((key, value.clone()));
    value
}

/// A key of up to 15 bytes, and its length.
fn packed(key: &[u8]) -> Option<u128> {
    (key.len() < 16).then(|| key.iter().fold(1, |packed, byte| packed << 8 | u128::from(*byte)))
}

#[test]
fn only_the_last_keys_are_read_once() {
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
    assert_eq!([17, 16, 18, 16].map(get), [1, 0, 1, 1]);
    assert_eq!([2, 3, 4, 5, 6, 7, 1, 0].map(get), [1, 1, 1, 1, 1, 1, 0, 1]);
}
