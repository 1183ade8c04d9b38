//! Lazily loaded values, for key-value separation.
//!
//! A node stores a large value in two parts: a short *head* in the index, next to the key, and the *tail* in a value
//! file. Reading the length or the head does not load the tail, and rows can share a tail.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use crate::crc;
use crate::store_index::Extent;

/// A byte string of the state that may still be on the disk. Cheap to clone.
///
/// Its methods return the same results on every replica. Only their cost depends on the [`Layout`].
///
/// ```
/// use std::collections::BTreeMap;
///
/// use bytes::Bytes;
/// use quorate_core::{StateMut, StateRef};
///
/// let mut state = BTreeMap::from([(Bytes::from("draft"), Bytes::from("v1:a long text"))]);
///
/// // Moves the text to another key and gives it a new header. A node neither reads nor copies the text.
/// let mut text = state.get_value(b"draft").unwrap();
/// assert_eq!(text.take(), Some(*b"v1:"));
/// state.put_value("final".into(), text.prefixed(b"v2:"));
///
/// assert_eq!(state[&b"final"[..]], "v2:a long text");
/// ```
#[derive(Clone, Default)]
pub struct Value {
    head: Bytes,
    tail: Option<Arc<dyn ValueTail>>,
}

/// The end of a [`Value`], as a store holds it.
#[doc(hidden)]
pub trait ValueTail: Any + Send + Sync {
    /// The length in bytes.
    fn size(&self) -> usize;
    /// The CRC-32C of the bytes.
    fn crc(&self) -> u32;
    /// `None` if the bytes are corrupt, or the store has failed.
    fn read(&self) -> Option<Bytes>;
    /// See [`File::prefetch`](crate::disk::File::prefetch).
    fn prefetch(&self) -> bool {
        false
    }
    /// Where a value file holds the bytes; `None` if they are in memory.
    fn extent(&self) -> Option<Extent> {
        None
    }
    /// The tail at another [extent](Self::extent), which the row with this key and head refers to or once did; `None`
    /// if that is in another file.
    fn in_same_file(&self, _extent: Extent, _key: &[u8], _head: &[u8]) -> Option<Arc<dyn ValueTail>> {
        None
    }
}

/// One in this many values is probed to find out whether the values are cached.
const PROBE_EVERY: usize = 16;

impl Value {
    /// The length in bytes.
    pub fn len(&self) -> usize {
        self.head.len() + self.tail.as_ref().map_or(0, |tail| tail.size())
    }

    /// Whether the value has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The whole value. `None` on corruption or a disk error: the node then discards the result of the `apply` or
    /// query. It repeats the `apply` once it has repaired the value.
    pub fn read(&self) -> Option<Bytes> {
        match &self.tail {
            None => Some(self.head.clone()),
            Some(tail) if self.head.is_empty() => tail.read(),
            Some(tail) => Some([&self.head[..], &tail.read()?].concat().into()),
        }
    }

    /// Starts readahead of values that are about to be [read](Self::read). Parallel reads are far faster than serial.
    pub fn prefetch<'a>(values: impl Iterator<Item = &'a Self> + Clone) {
        let tails = values.filter_map(|value| value.tail.as_deref());
        if tails.clone().skip(1).step_by(PROBE_EVERY).any(ValueTail::prefetch) {
            for tail in tails {
                _ = tail.prefetch();
            }
        }
    }

    /// Removes and returns the first `len` bytes; `None` if the value is shorter or cannot be [read](Self::read).
    pub fn split_to(&mut self, len: usize) -> Option<Bytes> {
        self.load(len)?;
        Some(self.head.split_to(len))
    }

    /// As [`split_to`](Self::split_to), into an array.
    pub fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.load(N)?;
        let taken = *self.head.first_chunk()?;
        self.head.advance(N);
        Some(taken)
    }

    /// `prefix`, followed by this value.
    #[must_use]
    pub fn prefixed(&self, prefix: &[u8]) -> Self {
        self.prefixed_with(prefix.len(), |head| head.extend_from_slice(prefix))
    }

    /// As [`prefixed`](Self::prefixed), with the `len` bytes that `write` appends to an empty buffer.
    #[must_use]
    pub fn prefixed_with(&self, len: usize, write: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut head = Vec::with_capacity(len + self.head.len());
        write(&mut head);
        head.extend_from_slice(&self.head);
        Self { head: head.into(), tail: self.tail.clone() }
    }

    /// Makes the head at least `len` bytes long.
    fn load(&mut self, len: usize) -> Option<()> {
        if len > self.head.len() {
            *self = (len <= self.len()).then(|| self.read())??.into();
        }
        Some(())
    }

    /// Continues a CRC-32C over the whole value, without reading the tail.
    pub(crate) fn crc_after(&self, before: u32) -> u32 {
        let head = crc32c::crc32c_append(before, &self.head);
        self.tail.as_ref().map_or(head, |tail| crc::combine(head, tail.crc(), tail.size()))
    }

    #[doc(hidden)]
    pub fn from_parts(head: Bytes, tail: Option<Arc<dyn ValueTail>>) -> Self {
        Self { head, tail }
    }

    #[doc(hidden)]
    pub fn into_parts(self) -> (Bytes, Option<Arc<dyn ValueTail>>) {
        (self.head, self.tail)
    }

    #[doc(hidden)]
    pub fn parts(&self) -> (&Bytes, Option<&dyn ValueTail>) {
        (&self.head, self.tail.as_deref())
    }
}

impl From<Bytes> for Value {
    fn from(head: Bytes) -> Self {
        Self { head, tail: None }
    }
}

/// Reads both values if they have the same length.
impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.read() == other.read()
    }
}

impl Eq for Value {}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Value({} bytes)", self.len())
    }
}

/// Storage hints of a [state machine](crate::StateMachine::layout). They affect cost but never results, so they may
/// differ between replicas and between releases.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Layout {
    /// How many leading bytes of a large value are stored with its key. [`Value::split_to`] and [`Value::take`] return
    /// these without reading the rest.
    pub head_len: fn(key: &[u8], value: &Bytes) -> usize,
    /// Key prefixes within which [`StateRef::count`](crate::StateRef::count) needs no scan. In exchange, every put and
    /// delete there does a lookup.
    pub counted: &'static [&'static [u8]],
    /// Keys that most commands and queries read, such as settings and counters. A node caches the first eight, so that
    /// reading them needs no search.
    pub cached: &'static [&'static [u8]],
    /// Names a corrupt value in errors and log lines, given its key and its [head](Self::head_len). The default is
    /// `the value of key "…"`.
    pub describe: fn(key: &[u8], head: &[u8]) -> String,
}

impl Default for Layout {
    fn default() -> Self {
        let describe = |key: &[u8], _: &[u8]| format!("the value of key \"{}\"", key.escape_ascii());
        Self { head_len: |_, _| 0, counted: &[], cached: &[], describe }
    }
}

impl Layout {
    /// Sets [`head_len`](Self::head_len).
    #[must_use]
    pub fn with_heads(self, head_len: fn(&[u8], &Bytes) -> usize) -> Self {
        Self { head_len, ..self }
    }

    /// Sets [`counted`](Self::counted).
    #[must_use]
    pub fn counting(self, counted: &'static [&'static [u8]]) -> Self {
        Self { counted, ..self }
    }

    /// Sets [`cached`](Self::cached).
    #[must_use]
    pub fn caching(self, cached: &'static [&'static [u8]]) -> Self {
        Self { cached, ..self }
    }

    /// Sets [`describe`](Self::describe).
    #[must_use]
    pub fn describing(self, describe: fn(&[u8], &[u8]) -> String) -> Self {
        Self { describe, ..self }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::Digest;

    struct Counting(Bytes, AtomicUsize);

    impl ValueTail for Counting {
        fn size(&self) -> usize {
            self.0.len()
        }

        fn crc(&self) -> u32 {
            crc32c::crc32c(&self.0)
        }

        fn read(&self) -> Option<Bytes> {
            self.1.fetch_add(1, Relaxed);
            Some(self.0.clone())
        }
    }

    proptest! {
        #[test]
        fn split_values_equal_inline_values_and_read_the_tail_lazily(
            head in vec(any::<u8>(), 0..20),
            rest in vec(any::<u8>(), 1..600),
            at in 0..40_usize,
        ) {
            let whole = Bytes::from([&head[..], &rest].concat());
            let tail = Arc::new(Counting(rest.into(), AtomicUsize::new(0)));
            let mut value = Value::from_parts(head.clone().into(), Some(tail.clone()));
            let mut of_bytes = Digest::NOTHING;
            let mut of_value = Digest::NOTHING;
            of_bytes.changed(b"key", Some(&whole));
            of_value.put(b"key", &value);
            prop_assert_eq!((of_value, value.prefixed(b"ab").len()), (of_bytes, 2 + whole.len()));
            prop_assert_eq!(tail.1.load(Relaxed), 0);

            let first = value.split_to(at);
            prop_assert_eq!(first.as_deref(), whole.get(..at));
            prop_assert_eq!(tail.1.load(Relaxed), usize::from(head.len() < at && at <= whole.len()));
            let left = &whole[first.map_or(0, |first| first.len())..];
            prop_assert_eq!(value.prefixed(b"ab").read(), Some([b"ab", left].concat().into()));
            prop_assert_eq!(value.take::<8>(), left.first_chunk().copied());
        }
    }
}
