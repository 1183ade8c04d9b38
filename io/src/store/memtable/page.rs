//! A node of the [memtable](super): a slotted page with its keys and inline data in one buffer.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::Range;
use std::sync::Arc;

use crate::store::bounds::KeyBounds;
use crate::tuning::storage::MEMTABLE;

/// Sorted slots, each with a key, inline data and an item.
#[derive(Clone)]
pub(super) struct Page<T> {
    /// The four bytes of each key that follow the common prefix. A search reads only the keys with its own hint.
    hints: [u32; MEMTABLE.page_slots_max.default + 1],
    /// The length of a prefix that all keys share. `bytes` starts with it.
    prefix_len: usize,
    slots: Vec<Slot<T>>,
    /// The key and the data of each slot, in any order, and garbage from replaced data.
    bytes: Vec<u8>,
}

#[derive(Clone)]
pub(super) struct Slot<T> {
    start: u16,
    key_len: u16,
    data_len: u16,
    long_key: Option<Arc<[u8]>>,
    /// The number of keys that this row or subtree has created, minus those that it has removed.
    pub(super) created: i32,
    pub(super) item: T,
}

impl<T> Slot<T> {
    fn span(&self) -> Range<usize> {
        self.start.into()..self.data_span().end
    }

    fn data_span(&self) -> Range<usize> {
        let start = usize::from(self.start + self.key_len);
        start..start + usize::from(self.data_len)
    }

    fn key<'a>(&'a self, bytes: &'a [u8]) -> &'a [u8] {
        self.long_key.as_deref().unwrap_or_else(|| &bytes[self.start.into()..self.data_span().start])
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

    pub(super) fn key<'a>(&'a self, slot: &'a Slot<T>) -> &'a [u8] {
        slot.key(&self.bytes)
    }

    pub(super) fn data(&self, slot: &Slot<T>) -> &[u8] {
        &self.bytes[slot.data_span()]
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

    /// Inserts a slot at the position that [`search`](Self::search) returned. [`split`](Self::split) must follow.
    pub(super) fn insert(&mut self, at: usize, key: &[u8], data: &[u8], created: i32, item: T) {
        let has_prefix = !self.slots.is_empty() && key.starts_with(&self.bytes[..self.prefix_len]);
        let start = self.append(key, data);
        let long_key = MEMTABLE.inline_key_bytes_max.is_exceeded_by(key.len()).then(|| key.into());
        let key_len = len_of(inline_part(key));
        let data_len = len_of(data);
        self.slots.insert(at, Slot { start, key_len, data_len, long_key, created, item });
        if has_prefix {
            self.hints.copy_within(at..self.slots.len() - 1, at + 1);
            self.hints[at] = hint_of(&key[self.prefix_len..]);
        } else {
            self.compute_hints();
        }
    }

    /// Replaces the data of the slot with this position and key.
    pub(super) fn set_data(&mut self, at: usize, key: &[u8], data: &[u8]) {
        let old = self.slots[at].data_span();
        if data.len() <= old.len() {
            self.bytes[old.start..][..data.len()].copy_from_slice(data);
        } else {
            self.slots[at].start = self.append(key, data);
        }
        self.slots[at].data_len = len_of(data);
        // A layer's size counts only live bytes, so deletes must free the others.
        if data.len() < old.len() && 2 * live_bytes(&self.slots) < self.bytes.capacity() {
            self.bytes = compacted(&self.bytes, &mut self.slots, |live| live + live / 4);
        }
    }

    /// If the page is too large, moves its upper half to a new page. If the last slot was just appended to the
    /// tree, only that one moves, so that sequential keys fill their pages.
    pub(super) fn split(&mut self, is_append: bool) -> Option<Self> {
        let len = self.slots.len();
        if !MEMTABLE.page_slots_max.is_exceeded_by(len) && !self.has_too_many_bytes() {
            return None;
        }
        let mut upper = Self { slots: Vec::with_capacity(len), ..Self::new() };
        upper.slots.extend(self.slots.drain(if is_append { len - 1 } else { len / 2 }..));
        // A page that receives more keys is likely to reach the same size again.
        let expected = self.bytes.len();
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

    /// The live bytes are only summed if the buffer with its garbage is too long.
    fn has_too_many_bytes(&self) -> bool {
        let bytes_max = MEMTABLE.page_bytes_max.get();
        MEMTABLE.page_bytes_max.record(self.bytes.len() > bytes_max && live_bytes(&self.slots) > bytes_max)
    }

    /// Returns the offset of the key. A full buffer is replaced by one without garbage.
    fn append(&mut self, key: &[u8], data: &[u8]) -> u16 {
        let key = inline_part(key);
        let len = key.len() + data.len();
        if self.bytes.capacity() - self.bytes.len() < len {
            let spare_max = MEMTABLE.page_bytes_max.get() / 4;
            self.bytes = compacted(&self.bytes, &mut self.slots, |live| live + len + (live / 2).min(spare_max));
        }
        let start = len_of(&self.bytes);
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(data);
        start
    }

    fn compute_hints(&mut self) {
        let (Some(first), Some(last)) = (self.slots.first(), self.slots.last()) else { return };
        self.prefix_len = inline_part(self.key(first)).iter().zip(self.key(last)).take_while(|(a, b)| a == b).count();
        for (hint, slot) in self.hints.iter_mut().zip(&self.slots) {
            *hint = hint_of(&slot.key(&self.bytes)[self.prefix_len..]);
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
    let mut live = Vec::with_capacity(capacity(live_bytes(slots)));
    for slot in slots {
        let span = slot.span();
        slot.start = len_of(&live);
        live.extend_from_slice(&bytes[span]);
    }
    live
}

fn live_bytes<T>(slots: &[Slot<T>]) -> usize {
    slots.iter().map(|slot| slot.span().len()).sum()
}

fn inline_part(key: &[u8]) -> &[u8] {
    &key[..key.len().min(MEMTABLE.inline_key_bytes_max.get())]
}

/// The first four bytes, padded with zeros. A greater key never has a smaller hint.
fn hint_of(suffix: &[u8]) -> u32 {
    let padded = || std::array::from_fn(|at| suffix.get(at).copied().unwrap_or(0));
    u32::from_be_bytes(suffix.first_chunk().copied().unwrap_or_else(padded))
}

fn len_of(bytes: &[u8]) -> u16 {
    u16::try_from(bytes.len()).expect("a page has at most 33 short keys and values")
}

#[test]
fn garbage_does_not_split_a_page() {
    let mut page = Page::new();
    for key in 0..17 {
        page.insert(key.into(), &[key], &[0; 511], 0, ());
    }
    let mut last = page.split(true).expect("it is full");
    last.set_data(0, &[16], &[]);
    last.bytes.reserve(2 * MEMTABLE.page_bytes_max.get());
    for len in 1..500 {
        last.set_data(0, &[16], &vec![0; len]);
        assert!(last.split(false).is_none());
    }
}

#[test]
fn tombstones_free_the_bytes_of_their_values() {
    let mut page = Page::new();
    for key in 0..16 {
        page.insert(key.into(), &[key], &[0; 500], 0, ());
    }
    for key in 0..16 {
        page.set_data(key.into(), &[key], &[]);
    }
    assert!(page.bytes.capacity() <= 2 * 16);
}
