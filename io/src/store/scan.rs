//! Scans a base in key order. Values are stored in write order, so they are prefetched in batches.

use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;

use super::Result;
use super::base::BaseView;
use super::index::IndexRow;
use super::tail::ReadHooks;
use super::values::ValuePointer;
use crate::tuning::storage::STORE_FILES;

/// A cursor over all pairs of a base. At most two prefetch batches are ahead of the reader.
#[derive(Debug)]
pub(crate) struct BaseScan {
    base: BaseView,
    current: VecDeque<(Bytes, IndexRow)>,
    next: VecDeque<(Bytes, IndexRow)>,
    /// The last key that was taken from the index.
    after: Option<Bytes>,
}

impl BaseScan {
    /// Starts after a key, or at the first one.
    pub(crate) fn new(base: BaseView, after: Option<Bytes>) -> Self {
        Self { base, current: VecDeque::new(), next: VecDeque::new(), after }
    }

    pub(crate) fn base(&self) -> &BaseView {
        &self.base
    }

    /// After [`StoreError::CorruptValue`](super::StoreError::CorruptValue), the next call retries that pair.
    pub(crate) fn next_pair(&mut self, hooks: &ReadHooks) -> Result<Option<(Bytes, Bytes)>> {
        if self.current.is_empty() {
            self.current = if self.next.is_empty() { self.prefetch()? } else { std::mem::take(&mut self.next) };
            self.next = self.prefetch()?;
        }
        let Some((key, row)) = self.current.front() else { return Ok(None) };
        let value = row.read_reporting(key, hooks)?;
        Ok(self.current.pop_front().map(|(key, _)| (key, value)))
    }

    fn prefetch(&mut self) -> Result<VecDeque<(Bytes, IndexRow)>> {
        let mut rows = VecDeque::new();
        let mut bytes = 0;
        for pair in self.base.rows(self.after.as_deref().map_or(Unbounded, Excluded), Unbounded) {
            let (key, row) = pair?;
            bytes += key.len() + row.head.len() + row.tail.as_ref().map_or(0, |tail| tail.extent.len as usize);
            rows.push_back((key, row));
            if STORE_FILES.scan_bytes.is_reached_by(bytes) || STORE_FILES.scan_rows_max.is_reached_by(rows.len()) {
                break;
            }
        }
        ValuePointer::prefetch_all(rows.iter().filter_map(|(_, row)| row.tail.as_ref()));
        self.after = rows.back().map(|(key, _)| key.clone()).or(self.after.take());
        Ok(rows)
    }
}
