//! The base of an in-memory store, which is lost when the process exits.

use std::ops::Bound::{self, Included};
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::Result;
use super::counts::{KeySource, RowCounts, RowCountsWriter};
use super::thresholds::Thresholds;

/// A persistent map: clones share unchanged nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemoryBase {
    pub(super) rows: OrdMap<Bytes, Bytes>,
    pub(super) counts: Arc<RowCounts>,
}

impl MemoryBase {
    pub(crate) fn add(&mut self, pairs: Vec<(Bytes, Bytes)>) {
        self.change(pairs.into_iter().map(|(key, value)| (key, Some(value))));
    }

    /// Writes keys; `None` deletes.
    pub(crate) fn change(&mut self, changes: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) {
        let mut counts = RowCountsWriter::new(&self.counts, Thresholds::default().bucket_rows);
        for (key, change) in changes {
            let exists = change.is_some();
            let old = match change {
                Some(value) => self.rows.insert(key.clone(), value),
                None => self.rows.remove(&key),
            };
            counts.record(&key, old.is_some(), exists);
        }
        counts.balance(self).expect("in-memory reads cannot fail");
        self.counts = Arc::new(counts.counts());
    }
}

impl KeySource for MemoryBase {
    fn each_key(&self, from: &[u8], to: Bound<&[u8]>, each: &mut dyn FnMut(&[u8]) -> bool) -> Result<()> {
        let _ = self.rows.range::<_, [u8]>((Included(from), to)).all(|(key, _)| each(key));
        Ok(())
    }
}
