//! Iterates over a key range in order, including deleted keys, with bounded memory.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::{StateRef, Value};

use super::history::{Previous, TOMBSTONE};
use super::record::{Record, Tombstone};
use super::visible::Visible;
use crate::KeyRange;
use crate::rows::{RECORD, after_prefix, row};
use crate::tuning::READS;

/// Merges the records and the tombstones of a range.
pub(crate) struct KeyCursor {
    records: RowReader,
    /// A live key has no tombstone.
    deleted: RowReader,
}

impl KeyCursor {
    /// A cursor over `from..end`, or to the last key. For a reader `at` an earlier revision it includes deleted keys.
    /// `expected` estimates how many keys will be read.
    pub(crate) fn new(from: &[u8], end: Option<&[u8]>, at: Option<u64>, expected: usize) -> Self {
        let rows = |kind, is_read| RowReader {
            kind,
            at,
            ahead: VecDeque::new(),
            from: row(kind, from),
            end: end.map_or_else(|| vec![kind + 1], |end| row(kind, end)),
            is_read,
            batch: expected.clamp(1, READS.batch_rows_max.get()),
        };
        Self { records: rows(RECORD, false), deleted: rows(TOMBSTONE, at.is_none()) }
    }

    /// A cursor over a range of more than one key, for a reader at an earlier revision.
    pub(crate) fn of(range: &KeyRange, at: u64, expected: usize) -> Self {
        let end = if let KeyRange::Between(_, end) = range { Some(&end[..]) } else { None };
        Self::new(range.first(), end, Some(at), expected)
    }

    /// The next key, with its record or tombstone.
    pub(crate) fn next(&mut self, state: &(impl StateRef + ?Sized)) -> Option<(Bytes, Previous)> {
        let is_deleted = match (self.records.peek(state), self.deleted.peek(state)) {
            (Some(record), Some(deleted)) => deleted < record,
            (record, _) => record.is_none(),
        };
        let (row, value) = if is_deleted { &mut self.deleted } else { &mut self.records }.ahead.pop_front()?;
        let now = if is_deleted {
            Tombstone::decode(value).map(Previous::Deleted)
        } else {
            Record::decode(value).map(Previous::Record)
        };
        Some((row.slice(1..), now.unwrap_or(Previous::Nothing)))
    }

    /// Skips past all keys with this prefix.
    pub(crate) fn skip(&mut self, prefix: &[u8]) {
        self.records.skip(prefix);
        self.deleted.skip(prefix);
    }
}

/// The remaining rows of one kind. They are read in batches, since a state has no iterators.
struct RowReader {
    kind: u8,
    at: Option<u64>,
    ahead: VecDeque<(Bytes, Value)>,
    /// The first unread row.
    from: Vec<u8>,
    end: Vec<u8>,
    is_read: bool,
    /// The next batch size: small after skipping a large group, since the next group may be large, too.
    batch: usize,
}

impl RowReader {
    fn peek(&mut self, state: &(impl StateRef + ?Sized)) -> Option<&[u8]> {
        if self.ahead.is_empty() && !self.is_read {
            let bytes_max = READS.batch_bytes_max.get();
            let mut bytes = 0;
            self.is_read = true;
            let mut add = |row: &Bytes, value: Value| {
                bytes += row.len() + value.len();
                self.ahead.push_back((row.clone(), value));
                self.is_read = self.ahead.len() < self.batch && bytes < bytes_max;
                self.is_read
            };
            let visible = Visible::at(state, self.at);
            let rows = &self.from[..]..&self.end[..];
            if self.kind == RECORD {
                visible.each_record(rows, &mut add)
            } else {
                visible.each_row(rows, &mut add)
            }
            READS.batch_rows_max.record(self.ahead.len() >= READS.batch_rows_max.get());
            READS.batch_bytes_max.record(bytes >= bytes_max);
            self.from = [&self.ahead.back()?.0[..], &[0]].concat();
            self.batch = (2 * self.batch).min(READS.batch_rows_max.get());
        }
        self.ahead.front().map(|(row, _)| &row[1..])
    }

    fn skip(&mut self, prefix: &[u8]) {
        let end = after_prefix(&row(self.kind, prefix));
        while self.ahead.front().is_some_and(|(row, _)| row[..] < end[..]) {
            self.ahead.pop_front();
        }
        if self.from < end {
            self.from = end;
            self.batch = 1;
        }
    }
}
