//! Which bytes of each row a node keeps in its index: everything but the clients' values.

use bytes::Bytes;
use quorate_core::Layout;

use super::history::{CHANGE, HistoryEntry, Previous};
use super::record::Record;
use crate::rows::{ATTACHED, RECORD};

/// Rows without a client's value, such as users and roles, are read often. They stay in the index up to this length.
const OTHER_BYTES_MAX: usize = 8 << 10;

pub(crate) fn layout() -> Layout {
    Layout::default().with_heads(head_len).counting(&[&[ATTACHED], &[RECORD]])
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
        None if row.len() <= OTHER_BYTES_MAX => row.len(),
        None => 0,
    }
}
