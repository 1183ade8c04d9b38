//! Key ranges, and the rows that they cover.

use std::ops::{Bound, Range};

use bytes::Bytes;
use quorate_core::{StateRef, Value};

use crate::KEY_BYTES_MAX;

/// A range of keys as in etcd: a first key and an exclusive end.
///
/// | `range_end` | the range |
/// |---|---|
/// | empty | the one key |
/// | a single 0 byte | the key and all after it |
/// | anything else | from the key up to `range_end` |
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRange {
    /// One key.
    Key(Bytes),
    /// This key and all after it.
    From(Bytes),
    /// From the first key up to, but not including, the second.
    Between(Bytes, Bytes),
}

impl KeyRange {
    /// The range of a request's `key` and `range_end`.
    pub fn new(key: &Bytes, range_end: &Bytes) -> Self {
        match &range_end[..] {
            [] => Self::Key(key.clone()),
            [0] => Self::From(key.clone()),
            _ => Self::Between(key.clone(), range_end.clone()),
        }
    }

    /// Whether the range contains a key.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(one) => one[..] == *key,
            Self::From(first) => first[..] <= *key,
            Self::Between(first, end) => first[..] <= *key && *key < end[..],
        }
    }

    /// Whether the two ranges have a key in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        let first = self.first().max(other.first());
        self.contains(first) && other.contains(first)
    }

    /// The inclusive lower bound.
    pub(crate) fn first(&self) -> &Bytes {
        match self {
            Self::Key(first) | Self::From(first) | Self::Between(first, _) => first,
        }
    }

    pub(crate) fn one(&self) -> Option<&Bytes> {
        if let Self::Key(key) = self { Some(key) } else { None }
    }

    /// Calls `each` for the rows of a kind that have these keys, until it returns `false`.
    pub(crate) fn scan(&self, state: &(impl StateRef + ?Sized), kind: u8, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        // An ordered map may panic if the end precedes the start.
        if let Some(rows) = Some(self.rows(kind)).filter(|rows| !rows.is_empty()) {
            state.range_values(Bound::Included(&rows.start), Bound::Excluded(&rows.end), each);
        }
    }

    /// The rows of a kind that have these keys. The end may precede the start.
    pub(crate) fn rows(&self, kind: u8) -> Range<Vec<u8>> {
        // Further bytes change no comparison with a stored key.
        let row = |key: &[u8]| [&[kind], &key[..key.len().min(KEY_BYTES_MAX + 1)]].concat();
        row(self.first())..match self {
            Self::Key(key) => [&row(key)[..], &[0]].concat(),
            Self::From(_) => vec![kind + 1],
            Self::Between(_, end) => row(end),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_range(key: &'static [u8], end: &'static [u8]) -> KeyRange {
        KeyRange::new(&Bytes::from_static(key), &Bytes::from_static(end))
    }

    #[test]
    fn key_and_range_end_select_keys_as_in_etcd() {
        for (key, end, inside, outside) in [
            (&b"b"[..], &b""[..], vec![&b"b"[..]], vec![&b"a"[..], b"b\0", b"c"]),
            (b"b", b"\0", vec![b"b", b"b\0", b"c", b"\xff\xff"], vec![b"a"]),
            (b"\0", b"\0", vec![b"\0", b"a", b"\xff"], vec![]),
            (b"b", b"c", vec![b"b", b"b\xff"], vec![b"a", b"c"]),
            (b"c", b"b", vec![], vec![b"a", b"b", b"c"]),
        ] {
            let range = key_range(key, end);
            let is_in = |key: &&[u8]| range.contains(key);
            assert!(inside.iter().all(is_in) && !outside.iter().any(is_in), "{range:?}");
        }
        assert!(key_range(b"c", b"b").rows(b'k').is_empty());
        assert_eq!(key_range(b"a", b"\0").rows(b'k'), b"ka".to_vec()..b"l".to_vec());
    }
}
