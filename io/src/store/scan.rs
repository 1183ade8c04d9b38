//! Reads all pairs of a base in key order. Values lie in the order of their writes, so the disk is asked for many at once.

use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;

use super::Result;
use super::base::BaseView;
use super::index::IndexRow;
use super::values::ValuePointer;

/// So many rows, or so many bytes, are prefetched together. At most twice as many are ahead of the reader.
const BATCH_ROWS: usize = 512;
const BATCH_BYTES: usize = 2 << 20;

/// See the module.
#[derive(Debug)]
pub(crate) struct BaseScan {
    base: BaseView,
    current: VecDeque<(Bytes, IndexRow)>,
    next: VecDeque<(Bytes, IndexRow)>,
    /// The last key that was taken from the index.
    after: Option<Bytes>,
}

impl BaseScan {
    /// Begins after a key, or with the first one.
    pub(crate) fn new(base: BaseView, after: Option<Bytes>) -> Self {
        Self { base, current: VecDeque::new(), next: VecDeque::new(), after }
    }

    pub(crate) fn base(&self) -> &BaseView {
        &self.base
    }

    pub(crate) fn next_pair(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        if self.current.is_empty() {
            self.current = if self.next.is_empty() { self.prefetch()? } else { std::mem::take(&mut self.next) };
            self.next = self.prefetch()?;
        }
        self.current.pop_front().map(|(key, row)| Ok((key, row.read()?))).transpose()
    }

    fn prefetch(&mut self) -> Result<VecDeque<(Bytes, IndexRow)>> {
        let (mut rows, mut bytes) = (VecDeque::new(), 0);
        for pair in self.base.rows(self.after.as_deref().map_or(Unbounded, Excluded), Unbounded).take(BATCH_ROWS) {
            let (key, row) = pair?;
            bytes += key.len() + row.head.len() + row.tail.as_ref().map_or(0, |tail| tail.extent.len as usize);
            rows.push_back((key, row));
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        ValuePointer::prefetch_all(rows.iter().filter_map(|(_, row)| row.tail.as_ref()));
        self.after = rows.back().map(|(key, _)| key.clone()).or(self.after.take());
        Ok(rows)
    }
}
