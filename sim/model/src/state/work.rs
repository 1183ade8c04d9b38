//! The work of a transaction, as the manual's table "Work budget" counts it.
//!
//! The rows are exact unless the transaction reads an old revision, a range that is being swept, or a range for
//! which a comparison is false. The bytes depend on the store's encoding. So the model has two bounds.

use super::State;
use super::settings::payload_bytes;
use crate::api::kv::{KeyValue, Txn, TxnOp};
use crate::api::settings::Limits;
use crate::api::{ByteString, KeyRange};

const SCAN_ROWS: u64 = 32;
const PUT_ROWS: u64 = 5;
/// What a row takes at most besides its key and value, in the store or in a response.
pub(crate) const ROW_OVERHEAD_BYTES: u64 = 160;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Work {
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WorkBounds {
    pub(crate) least: Work,
    pub(crate) most: Work,
}

impl Work {
    pub(crate) fn exceeds(self, limits: &Limits) -> bool {
        self.rows > limits.txn_rows_max || self.bytes > limits.txn_bytes_max
    }
}

impl WorkBounds {
    fn add_rows(&mut self, rows: u64) {
        self.least.rows += rows;
        self.most.rows += rows;
    }

    /// Adds a row that is certainly read, or only possibly.
    fn add_row(&mut self, bytes: u64, is_certain: bool) {
        self.most = Work { rows: self.most.rows + 1, bytes: self.most.bytes + bytes + ROW_OVERHEAD_BYTES };
        if is_certain {
            self.least = Work { rows: self.least.rows + 1, bytes: self.least.bytes + bytes };
        }
    }
}

impl State {
    pub(crate) fn work(&self, txn: &Txn) -> WorkBounds {
        let mut work = WorkBounds::default();
        if !is_small(txn, self.thresholds.txn_small_parts) {
            work.add_rows(parts(txn, 1));
            self.add_branch(&mut work, txn, &mut Vec::new());
        }
        work
    }

    /// `put` collects the keys of the puts so far, which later scans visit too.
    fn add_branch<'a>(&self, work: &mut WorkBounds, txn: &'a Txn, put: &mut Vec<&'a ByteString>) {
        let succeeded = txn.compare.iter().all(|compare| {
            let holds = self.holds(compare);
            self.add_read(work, &compare.range, 0, holds);
            holds
        });
        for op in if succeeded { &txn.success } else { &txn.failure } {
            match op {
                TxnOp::Range(read) => {
                    self.add_read(work, &read.range, read.revision, true);
                    let visited = put.iter().filter(|key| !read.range.is_single_key() && read.range.contains(key));
                    for key in visited {
                        work.add_row(key.len() as u64, true);
                    }
                }
                TxnOp::Put(request) => {
                    self.add_read(work, &KeyRange::key(request.key.clone()), 0, true);
                    let kept = self.mvcc.keys().get(&request.key).filter(|_| request.ignore_value);
                    work.least.bytes += kept.map_or(0, |kv| kv.value.len() as u64);
                    work.most.bytes += kept.map_or(0, |kv| kv.value.len() as u64);
                    work.add_rows(PUT_ROWS);
                    put.push(&request.key);
                }
                TxnOp::Delete(_) => {}
                TxnOp::Txn(nested) => self.add_branch(work, nested, put),
            }
        }
    }

    /// Adds a read, which may end after any key unless it `is_complete`.
    fn add_read(&self, work: &mut WorkBounds, range: &KeyRange, revision: i64, is_complete: bool) {
        if !range.is_single_key() {
            work.add_rows(SCAN_ROWS);
        } else if !self.mvcc.keys().contains_key(&range.key) {
            work.add_rows(1);
            work.most.bytes += range.key.len() as u64 + ROW_OVERHEAD_BYTES;
        }
        for kv in self.mvcc.range(range) {
            work.add_row(payload_bytes(kv), is_complete);
        }
        if revision > 0 {
            // The keys that do not exist now are in another part of the store.
            work.most.rows += SCAN_ROWS;
            work.most.bytes += 4 * ROW_OVERHEAD_BYTES;
        }
        // The store may still have the record of a deleted key. An old value is found through the later changes.
        let first = if revision > 0 { 0 } else { self.settings.unswept.unwrap_or(i64::MAX) };
        let events = self.mvcc.revisions_from(first).flat_map(|revision| &revision.events);
        for event in events.filter(|event| range.contains(&event.key)) {
            let bytes = event.key.len() as u64 + event.prev_kv.as_ref().map_or(0, payload_bytes);
            let rows = u64::from(event.kv.is_none()) + u64::from(revision > 0 && event.revision > revision);
            for _ in 0..rows {
                work.add_row(bytes, false);
            }
        }
    }

    /// The memory that the keys in a transaction's ranges take in a response.
    pub(crate) fn response_bytes(&self, txn: &Txn) -> u64 {
        let bytes = |kv: &KeyValue| payload_bytes(kv) + ROW_OVERHEAD_BYTES;
        let ranges = txn.ops().filter_map(|op| if let TxnOp::Range(read) = op { Some(read) } else { None });
        let kvs = ranges.flat_map(|read| {
            let keys = self.mvcc.keys_at(if read.revision > 0 { read.revision } else { i64::MAX });
            keys.range::<ByteString, _>(read.range.bounds())
        });
        kvs.map(|(_, kv)| bytes(kv)).sum()
    }

    /// Whether a transaction may read too many bytes. The store estimates them from the current keys of its ranges.
    pub(crate) fn may_read_too_much(&self, txn: &Txn) -> bool {
        let ops = txn.ops().flat_map(TxnOp::flattened);
        let ranges = ops.filter_map(|op| if let TxnOp::Range(read) = op { Some(&read.range) } else { None });
        let kvs = ranges.flat_map(|range| self.mvcc.range(range));
        kvs.map(|kv| payload_bytes(kv) + ROW_OVERHEAD_BYTES).sum::<u64>() > self.thresholds.txn_read_bytes_max
    }
}

fn is_small(txn: &Txn, parts_max: usize) -> bool {
    let is_simple = |op: &TxnOp| match op {
        TxnOp::Range(read) => read.range.is_single_key() && read.revision <= 0,
        TxnOp::Put(_) | TxnOp::Delete(_) => true,
        TxnOp::Txn(_) => false,
    };
    txn.compare.len() + txn.ops().count() <= parts_max
        && txn.compare.iter().all(|compare| compare.range.is_single_key())
        && txn.ops().all(is_simple)
}

/// Each comparison and operation of both branches counts `depth` rows, and one more for each level of nesting.
pub(crate) fn parts(txn: &Txn, depth: u64) -> u64 {
    let nested = |op: &TxnOp| if let TxnOp::Txn(nested) = op { parts(nested, depth + 1) } else { 0 };
    txn.compare.len() as u64 * depth + txn.ops().map(|op| depth + nested(op)).sum::<u64>()
}
