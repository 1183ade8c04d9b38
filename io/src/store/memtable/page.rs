//! A node of the [memtable](super): a slotted page with its keys and inline data in one buffer.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::Range;

use crate::store::bounds::KeyBounds;

/// A page with more slots is split.
const SLOTS_MAX: usize = 32;
/// So is one with more bytes, because a write copies a page that a view shares.
const BYTES_MAX: usize = 8 << 10;
/// Long keys do not make a page split below this length, so that the tree stays shallow.
const SPLIT_SLOTS_MIN: usize = 4;

/// Sorted slots, each with a key, inline data and an item.
#[derive(Clone)]
pub(super) struct Page<T> {
    /// The four bytes of each key that follow the common prefix. A search reads only the keys with its own hint.
    hints: [u32; SLOTS_MAX + 1],
    /// The length of the prefix that all keys share. `bytes` starts with it.
    prefix_len: usize,
    slots: Vec<Slot<T>>,
    /// The key and the data of each slot, in any order, and garbage from replaced data.
    bytes: Vec<u8>,
}

#[derive(Clone)]
pub(super) struct Slot<T> {
    start: usize,
    key_len: usize,
    data_len: u16,
    /// The number of keys that this row or subtree has created, minus those that it has removed.
    pub(super) created: i32,
    pub(super) item: T,
}

impl<T> Slot<T> {
    fn span(&self) -> Range<usize> {
        self.start..self.start + self.key_len + usize::from(self.data_len)
    }
}

impl<T> Page<T> {
    pub(super) fn new() -> Self {
        Self { hints: [0; _], prefix_len: 0, slots: Vec::new(), bytes: Vec::new() }
    }

    pub(super) fn slots(&self) -> &[Slot<T>] {
        &self.slots
    }

    pub(super) fn slot_mut(&mut self, at: usize) -> &mut Slot<T> {
        &mut self.slots[at]
    }

    pub(super) fn key(&self, slot: &Slot<T>) -> &[u8] {
        &self.bytes[slot.start..][..slot.key_len]
    }

    pub(super) fn data(&self, slot: &Slot<T>) -> &[u8] {
        &self.bytes[slot.span()][slot.key_len..]
    }

    /// As [`slice::binary_search`].
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let prefix = &self.bytes[..self.prefix_len];
        let Some(hint) = key.strip_prefix(prefix).map(hint_of) else {
            return Err(if key < prefix { 0 } else { self.slots.len() });
        };
        // Counting has no branches, and loads all hints in parallel.
        let hints = &self.hints[..self.slots.len()];
        let first = hints.iter().filter(|other| **other < hint).count();
        let equal = hints[first..].iter().take_while(|other| **other == hint).count();
        let found = self.slots[first..first + equal].binary_search_by(|slot| self.key(slot).cmp(key));
        found.map(|at| first + at).map_err(|at| first + at)
    }

    /// The number of keys that are not beyond this upper bound.
    pub(super) fn rank(&self, end: Bound<&[u8]>) -> usize {
        match end {
            Included(key) => self.search(key).map_or_else(|at| at, |at| at + 1),
            Excluded(key) => self.search(key).unwrap_or_else(|at| at),
            Unbounded => self.slots.len(),
        }
    }

    /// The positions of the keys between the bounds.
    pub(super) fn within(&self, (from, to): KeyBounds<'_>) -> Range<usize> {
        let end = self.rank(to);
        before(from).map_or(0, |before| self.rank(before)).min(end)..end
    }

    /// Inserts a slot at the position that [`search`](Self::search) returned. The caller must then [`split`](Self::split).
    pub(super) fn insert(&mut self, at: usize, key: &[u8], data: &[u8], created: i32, item: T) {
        let has_prefix = !self.slots.is_empty() && key.starts_with(&self.bytes[..self.prefix_len]);
        let start = self.append(key, data);
        self.slots.insert(at, Slot { start, key_len: key.len(), data_len: len_of(data), created, item });
        if has_prefix {
            self.hints.copy_within(at..self.slots.len() - 1, at + 1);
            self.hints[at] = hint_of(&key[self.prefix_len..]);
        } else {
            self.compute_hints();
        }
    }

    /// Replaces the data of the slot with this position and key.
    pub(super) fn set_data(&mut self, at: usize, key: &[u8], data: &[u8]) {
        let slot = &self.slots[at];
        if data.len() <= slot.data_len.into() {
            self.bytes[slot.start + slot.key_len..][..data.len()].copy_from_slice(data);
        } else {
            self.slots[at].start = self.append(key, data);
        }
        self.slots[at].data_len = len_of(data);
    }

    /// If the page is too large, moves its upper half to a new page. If the last slot was just appended to the
    /// tree, only that one moves, so that sequential keys fill their pages.
    pub(super) fn split(&mut self, is_append: bool) -> Option<Self> {
        let len = self.slots.len();
        if len <= SLOTS_MAX && (len < SPLIT_SLOTS_MIN || self.bytes.len() <= BYTES_MAX) {
            return None;
        }
        let mut upper = Self { slots: Vec::with_capacity(len), ..Self::new() };
        upper.slots.extend(self.slots.drain(if is_append { len - 1 } else { len / 2 }..));
        // A page that receives more keys is likely to reach the same size again.
        let expected = self.bytes.len().min(2 * BYTES_MAX);
        upper.bytes = compacted(&self.bytes, &mut upper.slots, |live| live.max(expected));
        if is_append {
            self.bytes.truncate(self.bytes.len() - upper.bytes.len());
        } else {
            self.bytes = compacted(&self.bytes, &mut self.slots, |live| live.max(expected));
        }
        self.compute_hints();
        upper.compute_hints();
        Some(upper)
    }

    /// Returns the offset of the key. A full buffer is replaced by one without garbage.
    fn append(&mut self, key: &[u8], data: &[u8]) -> usize {
        let len = key.len() + data.len();
        if self.bytes.capacity() - self.bytes.len() < len {
            self.bytes = compacted(&self.bytes, &mut self.slots, |live| live + len + (live / 2).min(BYTES_MAX / 4));
        }
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(data);
        self.bytes.len() - len
    }

    fn compute_hints(&mut self) {
        let (Some(first), Some(last)) = (self.slots.first(), self.slots.last()) else { return };
        self.prefix_len = self.key(first).iter().zip(self.key(last)).take_while(|(a, b)| a == b).count();
        for (hint, slot) in self.hints.iter_mut().zip(&self.slots) {
            *hint = hint_of(&self.bytes[slot.start..][self.prefix_len..slot.key_len]);
        }
    }
}

/// The upper bound of the keys that precede a range; `None` if there are none.
pub(super) fn before(from: Bound<&[u8]>) -> Option<Bound<&[u8]>> {
    match from {
        Included(key) => Some(Excluded(key)),
        Excluded(key) => Some(Included(key)),
        Unbounded => None,
    }
}

/// Copies the bytes of `slots` to a new buffer, and updates their offsets. `capacity` gets the number of those bytes.
fn compacted<T>(bytes: &[u8], slots: &mut [Slot<T>], capacity: impl FnOnce(usize) -> usize) -> Vec<u8> {
    let mut live = Vec::with_capacity(capacity(slots.iter().map(|slot| slot.span().len()).sum()));
    for slot in slots {
        let span = slot.span();
        slot.start = live.len();
        live.extend_from_slice(&bytes[span]);
    }
    live
}

/// The first four bytes, padded with zeros. A greater key never has a smaller hint.
fn hint_of(suffix: &[u8]) -> u32 {
    let padded = || std::array::from_fn(|at| suffix.get(at).copied().unwrap_or(0));
    u32::from_be_bytes(suffix.first_chunk().copied().unwrap_or_else(padded))
}

fn len_of(data: &[u8]) -> u16 {
    u16::try_from(data.len()).expect("only short values are inline")
}
