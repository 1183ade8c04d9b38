//! Describes a record in a few bytes, so that an export can sort it and read its value later without a lookup.
//!
//! A snapshot is in revision order, so these lookups would be random, and most would miss the cache of the index.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::store_index::{Extent, FileId, StoredRow};
use quorate_core::{Value, ValueTail, probe};

use crate::mvcc::record::Record;
use crate::rows::{self, RECORD};
use crate::tuning::ETCD_FILES;

/// The value files that the described records refer to. Each is held open by one of its tails.
#[derive(Default)]
pub(super) struct ValueFiles(BTreeMap<FileId, Arc<dyn ValueTail>>);

impl ValueFiles {
    /// The record as an index stores it. `None` if that is long, or if the end of its value is only in memory.
    pub(super) fn describe(&mut self, record: &Record) -> Option<Vec<u8>> {
        if ETCD_FILES.described_bytes_max.is_exceeded_by(record.value.parts().0.len()) {
            return None;
        }
        let (head, tail) = record.encode().into_parts();
        let mut row = StoredRow { head: &head, tail: None };
        if let Some(tail) = tail {
            let extent = tail.extent()?;
            self.0.entry(extent.file).or_insert(tail);
            row.tail = Some(extent);
        }
        let mut described = Vec::with_capacity(1 + size_of::<Extent>() + head.len());
        row.encode(&mut described);
        Some(described)
    }

    /// The inverse of [`describe`](Self::describe). `None` for other bytes.
    pub(super) fn record(&self, key: &[u8], described: &Bytes) -> Option<Record> {
        let row = StoredRow::decode(described)?;
        probe!("etcd snapshot: a value is read from its value file without a lookup", row.tail.is_some());
        let tail = match row.tail {
            Some(extent) => Some(self.0.get(&extent.file)?.in_same_file(extent, &rows::row(RECORD, key), row.head)?),
            None => None,
        };
        Record::decode(Value::from_parts(described.slice_ref(row.head), tail))
    }
}
