//! A layer (memtable): the changes of a range of entries, in memory.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;

use bytes::Bytes;
use quorate_core::Value;

use super::Result;
use super::bloom::BloomFilter;
use super::bounds::{KeyBounds, ScanDirection};
use super::key::BatchKey;
use super::memtable::{Memtable, Row, RowValue};
use super::overlay::{ScanEntry, ScanKey};
use crate::tuning::storage::LAYER;

/// The memory overhead of a row in a layer: its slot, and its share of the free space of its page.
pub(super) const ROW_BYTES: u64 = 160;

/// The changes of a batch.
pub(super) type WriteSet = BTreeMap<BatchKey, BatchRow>;

#[derive(Debug)]
pub(super) struct BatchRow {
    /// `None` deletes the key.
    pub(super) value: Option<Value>,
    /// In a counted prefix, 1 if the batch creates the key, and -1 if it removes it.
    pub(super) created: i32,
}

/// Changes since the layer below: values and tombstones, in key order.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemLayer {
    pub(super) rows: Memtable,
    pub(crate) bytes: u64,
    /// How many rows sorted after all others when their batch was added.
    appended: usize,
    filter: Option<BloomFilter>,
}

impl MemLayer {
    /// The value or tombstone of a key, if this layer changed it.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<RowValue<'_>>> {
        let Some(filter) = &self.filter else { return self.rows.get(key) };
        if !filter.may_contain(key) {
            return None;
        }
        let row = self.rows.get(key);
        // Beyond the filter's capacity, it has false positives.
        LAYER.filter_words.record(row.is_none());
        row
    }

    pub(super) fn set(&mut self, key: &[u8], BatchRow { value, created }: BatchRow) {
        let size = |row: Option<RowValue<'_>>| ROW_BYTES + (key.len() + row.map_or(0, RowValue::memory_bytes)) as u64;
        self.bytes += size(value.as_ref().map(RowValue::Shared));
        if self.filter.is_none() && LAYER.filter_rows_min.is_reached_by(self.rows.len()) {
            self.filter = Some(BloomFilter::of(self.iter().map(|(key, _)| key)));
        }
        if let Some(filter) = &self.filter {
            filter.insert(key);
        }
        self.rows.insert(key, value, created, |old| self.bytes -= size(old));
    }

    pub(super) fn add(&mut self, changes: WriteSet) {
        let last = self.rows.scan((Unbounded, Unbounded), ScanDirection::Reverse).next();
        self.appended += changes.keys().rev().take_while(|key| last.is_some_and(|(last, _)| ***key > *last)).count();
        for (key, row) in changes {
            self.set(&key, row);
        }
    }

    pub(super) fn scan<'a>(
        &'a self,
        bounds: KeyBounds<'a>,
        direction: ScanDirection,
    ) -> impl Iterator<Item = Result<ScanEntry<'a>>> {
        self.rows
            .scan(bounds, direction)
            .map(|(key, value)| Ok((ScanKey::Borrowed(key), value.map(RowValue::to_value))))
    }

    /// Whether three quarters of the rows were appended, like those of a history.
    pub(super) fn is_mostly_appended(&self) -> bool {
        4 * self.appended >= 3 * self.rows.len()
    }

    /// Whether dropping the layer takes significant time.
    pub(crate) fn is_large(&self) -> bool {
        LAYER.small_rows_max.is_exceeded_by(self.rows.len())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        self.rows.scan((Unbounded, Unbounded), ScanDirection::Forward)
    }

    /// The changes with whole values, for an in-memory base.
    pub(crate) fn materialize(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        self.iter().map(|(key, value)| (Bytes::copy_from_slice(key), value.and_then(|value| value.to_value().read())))
    }
}

#[test]
fn a_layer_is_mostly_appended_once_its_history_outgrows_its_keys() {
    let is_mostly_appended = |keys: u32| {
        let mut layer = MemLayer::default();
        for revision in 0..1_000_u32 {
            let rows = [(b'k', revision % keys), (0xff, revision)];
            let key = |(kind, number): (u8, u32)| BatchKey::copy_of(&[&[kind][..], &number.to_be_bytes()].concat());
            layer.add(rows.map(|row| (key(row), BatchRow { value: None, created: 0 })).into());
        }
        layer.is_mostly_appended()
    };
    assert_eq!([1, 330, 340, 1_000].map(is_mostly_appended), [true, true, false, false]);
}
