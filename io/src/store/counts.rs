//! Counts rows without scanning them. Keys are divided into buckets of a few hundred rows, and each bucket stores the
//! number of rows before it. A count takes two binary searches and a partial scan of two buckets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use bytes::Bytes;
use quorate_core::probe;

use super::bounds::{end_of, start_of};
use super::{Result, StoreError};

/// The keys of the rows that are counted.
pub(super) trait KeySource {
    /// Calls `each` for the keys in a range, in order, until it returns `false`.
    fn each_key(&self, from: &[u8], to: Bound<&[u8]>, each: &mut dyn FnMut(&[u8]) -> bool) -> Result<()>;
}

/// The counts of an immutable set of rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RowCounts {
    /// Each bucket's lower bound and the number of rows before it. The first bound is the empty key.
    buckets: Vec<(Bytes, u64)>,
    rows: u64,
}

impl Default for RowCounts {
    fn default() -> Self {
        Self::of([])
    }
}

impl RowCounts {
    /// Takes each bucket's lower bound and number of rows, in order.
    pub(super) fn of(buckets: impl IntoIterator<Item = (Bytes, u64)>) -> Self {
        let mut counts = Self { buckets: vec![(Bytes::new(), 0)], rows: 0 };
        for (first, rows) in buckets {
            if !first.is_empty() {
                counts.buckets.push((first, counts.rows));
            }
            counts.rows = counts.rows.saturating_add(rows);
        }
        counts
    }

    pub(super) fn rows(&self) -> u64 {
        self.rows
    }

    /// The inverse of [`RowCounts::of`].
    pub(super) fn buckets(&self) -> impl Iterator<Item = (Bytes, u64)> {
        let ends = self.buckets.iter().skip(1).map(|(_, before)| *before).chain([self.rows]);
        self.buckets.iter().zip(ends).map(|((first, before), end)| (first.clone(), end - before))
    }

    /// The number of keys in a non-empty range.
    pub(super) fn count(&self, keys: &impl KeySource, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Result<u64> {
        let visit = |from: &[u8], to| {
            let mut visited = 0;
            keys.each_key(from, to, &mut |_| {
                visited += 1;
                true
            })?;
            Ok::<_, StoreError>(visited)
        };
        let bucket_of = |key: &[u8]| self.buckets.partition_point(|(first, _)| first[..] <= *key) - 1;
        let start = start_of(from);
        let end = end_of(to);
        let first = bucket_of(&start);
        let last = end.as_deref().map_or(self.buckets.len() - 1, bucket_of);
        if first == last {
            return visit(&start, to);
        }
        // The rest of the first bucket, the whole ones, and the start of the last.
        let [(second, before_second), (last, before_last)] = [first + 1, last].map(|at| &self.buckets[at]);
        let visited = visit(&start, Excluded(second))? + visit(last, to)?;
        Ok(visited + before_last - before_second)
    }
}

/// Keeps the counts up to date while rows change.
#[derive(Debug)]
pub(super) struct RowCountsWriter {
    /// The number of rows in each bucket, by its lower bound.
    buckets: BTreeMap<Bytes, u64>,
    /// The lower bound of every bucket whose count has changed since the buckets were last balanced.
    changed: BTreeSet<Bytes>,
    bucket_rows: u64,
}

impl RowCountsWriter {
    pub(super) fn new(counts: &RowCounts, bucket_rows: u64) -> Self {
        Self { buckets: counts.buckets().collect(), changed: BTreeSet::new(), bucket_rows }
    }

    /// Records that a key was written or removed.
    pub(super) fn record(&mut self, key: &[u8], existed: bool, exists: bool) {
        if existed != exists {
            self.add(Included(key), i64::from(exists) - i64::from(existed));
        }
    }

    /// Adjusts the last bucket that starts within `up_to`.
    fn add(&mut self, up_to: Bound<&[u8]>, more: i64) {
        if let Some((first, rows)) = self.buckets.range_mut::<[u8], _>((Unbounded, up_to)).next_back() {
            *rows = rows.saturating_add_signed(more);
            // Keys mostly come in ascending order.
            if self.changed.last() != Some(first) {
                self.changed.insert(first.clone());
            }
        }
    }

    /// Splits buckets above twice the target size, and merges those below a quarter into their predecessor. Returns the
    /// buckets that changed since the last call with their row counts; `None` for a removed bucket.
    pub(super) fn balance(&mut self, keys: &impl KeySource) -> Result<Vec<(Bytes, Option<u64>)>> {
        let mut changes = Vec::new();
        while let Some(mut first) = self.changed.pop_last() {
            let mut rows = self.buckets[&first];
            if 4 * rows < self.bucket_rows && !first.is_empty() {
                probe!("counts: a bucket far below bucket_rows is merged");
                self.buckets.remove(&first);
                self.add(Excluded(&first), rows.cast_signed());
                changes.push((first, None));
                continue;
            }
            probe!("counts: a bucket of exactly twice bucket_rows is kept", rows == 2 * self.bucket_rows);
            let mut split = Vec::new();
            if rows > 2 * self.bucket_rows {
                probe!("counts: a bucket above twice bucket_rows is split");
                let mut passed = 0;
                keys.each_key(&first.clone(), Unbounded, &mut |key| {
                    if passed == self.bucket_rows {
                        split.push((std::mem::replace(&mut first, Bytes::copy_from_slice(key)), passed));
                        rows -= passed;
                        passed = 0;
                    }
                    passed += 1;
                    rows > 2 * self.bucket_rows
                })?;
            }
            for (first, rows) in split.into_iter().chain([(first, rows)]) {
                self.buckets.insert(first.clone(), rows);
                changes.push((first, Some(rows)));
            }
        }
        Ok(changes)
    }

    pub(super) fn counts(&self) -> RowCounts {
        RowCounts::of(self.buckets.iter().map(|(first, rows)| (first.clone(), *rows)))
    }
}
