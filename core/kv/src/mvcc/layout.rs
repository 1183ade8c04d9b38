//! Which bytes of each row a node keeps in its index: everything but the clients' values.

use bytes::Bytes;
use quorate_core::Layout;

use super::history::{CHANGE, HistoryEntry, Previous};
use super::record::Record;
use crate::rows::{ATTACHED, RECORD};
use crate::tuning::READS;

pub(crate) fn layout() -> Layout {
    Layout::default().with_heads(head_len).counting(&[&[ATTACHED], &[RECORD]]).describing(describe)
}

fn head_len(key: &[u8], row: &Bytes) -> usize {
    let record = match key.first() {
        Some(&RECORD) => Record::decode(row.clone().into()),
        Some(&CHANGE) => match HistoryEntry::decode(row.clone().into()) {
            Some(HistoryEntry { before: Previous::Record(record), .. }) => Some(record),
            _ => None,
        },
        _ => None,
    };
    match record {
        Some(record) => row.len() - record.value.len(),
        None if READS.indexed_row_bytes_max.is_exceeded_by(row.len()) => 0,
        None => row.len(),
    }
}

/// Names a row by its client's key and the revision that wrote the value, both of which are in the key or the head.
fn describe(key: &[u8], head: &[u8]) -> String {
    let head = Bytes::copy_from_slice(head).into();
    let value = match key.split_first() {
        Some((&RECORD, key)) => Record::decode(head).map(|record| (Bytes::copy_from_slice(key), record)),
        Some((&CHANGE, _)) => match HistoryEntry::decode(head) {
            Some(HistoryEntry { key, before: Previous::Record(record), .. }) => Some((key, record)),
            _ => None,
        },
        _ => None,
    };
    match value {
        Some((key, record)) => format!("the value of key \"{}\" at revision {}", key.escape_ascii(), record.at.main),
        None => format!("the internal row \"{}\"", key.escape_ascii()),
    }
}
