//! Pages of keys, now or at an earlier revision. Unlike a [range](crate::range), a page counts nothing: it reads little more than it has.

use std::collections::VecDeque;
use std::ops::Bound;

use bytes::Bytes;

use quorate_core::StateRef;

use crate::Refusal;
use crate::api::KeyValue;
use crate::history::{Before, TOMBSTONE, back_to};
use crate::range::check_past;
use crate::read::after_prefix;
use crate::record::{Record, Tombstone};
use crate::rows::{RECORD, row};

/// Which keys a page has.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Only keys that begin with these bytes.
    pub prefix: Bytes,
    /// Only keys and groups greater than this, which need not be there.
    pub after: Option<Bytes>,
    /// If it is not empty, keys that have it after the prefix are one group, up to and with it: as the files of a folder are.
    pub delimiter: Bytes,
    /// At which revision; `None`: now.
    pub revision: Option<u64>,
    /// Whether the values are left empty.
    pub keys_only: bool,
    /// The most keys and groups to return.
    pub items_max: usize,
    /// Stop with the one that makes them longer than this many bytes.
    pub bytes_max: usize,
}

/// A page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    /// The keys that are in no group, in their order.
    pub kvs: Vec<KeyValue>,
    /// The groups, in their order.
    pub groups: Vec<Bytes>,
    /// The [`after`](Listing::after) of the next page; `None` if this is the last one.
    pub next: Option<Bytes>,
}

/// What a key counts beside its bytes and those of its value.
const NUMBERS_BYTES: usize = 25;

impl Listing {
    /// Reads the page.
    ///
    /// # Errors
    /// The store cannot be read at that revision.
    pub fn page(&self, state: &(impl StateRef + ?Sized)) -> Result<Listed, Refusal> {
        let past = check_past(state, self.revision)?;
        let mut records = Rows::new(RECORD, self);
        // A key that is there now has no tombstone.
        let mut deleted = Rows { is_read: past.is_none(), ..Rows::new(TOMBSTONE, self) };
        let (mut page, mut bytes, mut last) = (Listed::default(), 0, None);
        while let Some((key, now)) = next_key(state, &mut records, &mut deleted) {
            let Some(record) = back_to(state, past.unwrap_or(u64::MAX), now) else { continue };
            if page.kvs.len() + page.groups.len() >= self.items_max || bytes > self.bytes_max {
                page.next = last;
                break;
            }
            if let Some(group) = self.group_of(&key) {
                records.skip(&group);
                deleted.skip(&group);
                bytes += group.len();
                page.groups.push(last.insert(group).clone());
            } else {
                let value = if self.keys_only { Bytes::new() } else { record.value.clone() };
                bytes += key.len() + value.len() + NUMBERS_BYTES;
                page.kvs.push(KeyValue { value, ..record.shown(last.insert(key).clone()) });
            }
        }
        Ok(page)
    }

    fn group_of(&self, key: &Bytes) -> Option<Bytes> {
        let rest = key.strip_prefix(&self.prefix[..]).filter(|_| !self.delimiter.is_empty())?;
        let at = rest.windows(self.delimiter.len()).position(|part| part == self.delimiter)?;
        Some(key.slice(..self.prefix.len() + at + self.delimiter.len()))
    }
}

/// The least key of both kinds of rows, and what it is now.
fn next_key(state: &(impl StateRef + ?Sized), records: &mut Rows, deleted: &mut Rows) -> Option<(Bytes, Before)> {
    let is_deleted = match (records.peek(state), deleted.peek(state)) {
        (Some(record), Some(deleted)) => deleted < record,
        (record, _) => record.is_none(),
    };
    let (row, value) = if is_deleted { deleted } else { records }.ahead.pop_front()?;
    let now = match is_deleted {
        true => Tombstone::decode(value).map(Before::Deleted),
        false => Record::decode(value).map(Before::Record),
    };
    Some((row.slice(1..), now.unwrap_or(Before::Nothing)))
}

/// The rows of one kind that a listing has not passed yet. They are read some at a time, since a state has no iterators.
struct Rows {
    kind: u8,
    ahead: VecDeque<(Bytes, Bytes)>,
    /// The least row that is not read yet.
    from: Vec<u8>,
    end: Vec<u8>,
    is_read: bool,
    /// How many to read next: few after a large group, since the next one may be large, too.
    batch: usize,
}

impl Rows {
    const BATCH_MAX: usize = 1_024;
    const BATCH_BYTES_MAX: usize = 256 << 10;

    fn new(kind: u8, listing: &Listing) -> Self {
        let from = row(kind, &listing.prefix);
        let batch = if listing.delimiter.is_empty() { listing.items_max.min(Self::BATCH_MAX) + 1 } else { 1 };
        let mut rows = Self { kind, ahead: VecDeque::new(), end: after_prefix(&from), from, is_read: false, batch };
        if let Some(after) = &listing.after {
            match listing.group_of(after) {
                Some(group) => rows.skip(&group),
                None => rows.from = rows.from.max([&[kind], &after[..], &[0]].concat()),
            }
        }
        rows
    }

    /// The next key.
    fn peek(&mut self, state: &(impl StateRef + ?Sized)) -> Option<&[u8]> {
        // An ordered map may panic on a range that ends before it begins.
        if self.ahead.is_empty() && !self.is_read && self.from < self.end {
            let mut bytes = 0;
            self.is_read = true;
            state.range(Bound::Included(&self.from), Bound::Excluded(&self.end), &mut |row, value| {
                self.ahead.push_back((row.clone(), value.clone()));
                bytes += row.len() + value.len();
                self.is_read = self.ahead.len() < self.batch && bytes < Self::BATCH_BYTES_MAX;
                self.is_read
            });
            self.from = [&self.ahead.back()?.0[..], &[0]].concat();
            self.batch = (2 * self.batch).min(Self::BATCH_MAX);
        }
        self.ahead.front().map(|(row, _)| &row[1..])
    }

    /// Passes all keys of a group.
    fn skip(&mut self, group: &[u8]) {
        let end = after_prefix(&row(self.kind, group));
        while self.ahead.front().is_some_and(|(row, _)| row[..] < end[..]) {
            self.ahead.pop_front();
        }
        if self.from < end {
            (self.from, self.batch) = (end, 1);
        }
    }
}
