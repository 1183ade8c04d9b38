//! Keys, values and key ranges.

use std::fmt;
use std::ops::{Bound, Deref};
use std::sync::Arc;

/// A key or a value: any bytes, cheap to clone.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteString(Arc<[u8]>);

/// Longer byte strings are abbreviated in messages.
const SHOWN_BYTES_MAX: usize = 40;

impl<T: AsRef<[u8]> + ?Sized> From<&T> for ByteString {
    fn from(bytes: &T) -> Self {
        Self(bytes.as_ref().into())
    }
}

impl From<Vec<u8>> for ByteString {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl From<String> for ByteString {
    fn from(text: String) -> Self {
        text.into_bytes().into()
    }
}

impl Deref for ByteString {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for ByteString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.get(..SHOWN_BYTES_MAX) {
            Some(start) => write!(f, "'{}…' ({} B)", start.escape_ascii(), self.len()),
            None => write!(f, "'{}'", self.escape_ascii()),
        }
    }
}

/// A range as in etcd: an empty `end` is the single key `key`, and `\0` is no upper bound.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    pub key: ByteString,
    pub end: ByteString,
}

impl KeyRange {
    pub fn key(key: impl Into<ByteString>) -> Self {
        Self { key: key.into(), end: ByteString::default() }
    }

    pub fn all() -> Self {
        Self { key: "\0".into(), end: "\0".into() }
    }

    pub fn prefix(prefix: impl Into<ByteString>) -> Self {
        let key = prefix.into();
        match key.iter().rposition(|byte| *byte < u8::MAX) {
            Some(last) => Self { end: [&key[..last], &[key[last] + 1]].concat().into(), key },
            None if key.is_empty() => Self::all(),
            None => Self { key, end: "\0".into() },
        }
    }

    /// The prefix, if this is the range of one.
    pub fn as_prefix(&self) -> Option<ByteString> {
        if *self == Self::all() {
            return Some(ByteString::default());
        }
        (*self == Self::prefix(self.key.clone())).then(|| self.key.clone())
    }

    pub fn is_single_key(&self) -> bool {
        self.end.is_empty()
    }

    pub fn contains(&self, key: &ByteString) -> bool {
        std::ops::RangeBounds::contains(&self.bounds(), key)
    }

    /// The bounds for a sorted map. They are never inverted.
    pub fn bounds(&self) -> (Bound<&ByteString>, Bound<&ByteString>) {
        let end = match &*self.end {
            [] => Bound::Included(&self.key),
            [0] => Bound::Unbounded,
            _ => Bound::Excluded((&self.end).max(&self.key)),
        };
        (Bound::Included(&self.key), end)
    }
}

impl fmt::Debug for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_single_key() { write!(f, "{:?}", self.key) } else { write!(f, "{:?}..{:?}", self.key, self.end) }
    }
}
