//! Paginated listing by prefix, at any revision. A page has no count, so it reads little more than it returns.

use bytes::Bytes;
use quorate_core::{StateRef, Value};

use super::cursor::KeyCursor;
use super::history::record_as_of;
use super::range::{KV_BYTES, Reserve, check_read_revision};
use crate::api::KeyValue;
use crate::rows::{RECORD, after_prefix, row};
use crate::{KvError, KvResult};

/// A request for a page of keys.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Only keys that begin with these bytes.
    pub prefix: Bytes,
    /// Only keys and groups greater than this key, which need not exist.
    pub after: Option<Bytes>,
    /// If not empty, groups keys up to its first occurrence after the prefix, like files in a directory.
    pub delimiter: Bytes,
    /// The revision to read at; `None` for the current one.
    pub revision: Option<u64>,
    /// Whether to omit the values.
    pub keys_only: bool,
    /// The maximum number of keys and groups.
    pub items_max: usize,
    /// The page ends with the item that takes it above this many bytes.
    pub bytes_max: usize,
}

/// The result of a [`Listing`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListPage {
    /// The ungrouped keys, in order.
    pub kvs: Vec<KeyValue>,
    /// The groups, in order.
    pub groups: Vec<Bytes>,
    /// The [`after`](Listing::after) of the next page; `None` if this is the last one.
    pub next: Option<Bytes>,
}

/// The size of an item besides its key and value.
const NUMBERS_BYTES: usize = 25;

impl Listing {
    /// Reads the page.
    ///
    /// # Errors
    /// The revision is compacted or in the future.
    pub fn page(&self, state: &(impl StateRef + ?Sized)) -> KvResult<ListPage> {
        self.page_within(state, &mut |_| true)
    }

    /// As [`page`](Self::page). `reserve` is called with the memory of the page, before its values are read.
    ///
    /// # Errors
    /// As [`page`](Self::page), and [`KvError::TooLarge`].
    pub fn page_within(&self, state: &(impl StateRef + ?Sized), reserve: Reserve<'_>) -> KvResult<ListPage> {
        let at_revision = check_read_revision(state, self.revision)?;
        let mut keys = self.cursor(at_revision);
        let mut page = ListPage::default();
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        while let Some((key, now)) = keys.next(state) {
            let Some(record) = record_as_of(state, at_revision.unwrap_or(u64::MAX), now) else { continue };
            if records.len() + page.groups.len() >= self.items_max || bytes > self.bytes_max {
                page.next = last;
                break;
            }
            if let Some(group) = self.group_of(&key) {
                keys.skip(&group);
                bytes += group.len();
                page.groups.push(last.insert(group).clone());
            } else {
                let record = if self.keys_only { record.without_value() } else { record };
                bytes += key.len() + record.value.len() + NUMBERS_BYTES;
                records.push((last.insert(key).clone(), record));
            }
        }
        if !reserve(bytes + KV_BYTES * (records.len() + page.groups.len())) {
            return Err(KvError::TooLarge);
        }
        Value::prefetch(records.iter().map(|(_, record)| &record.value));
        page.kvs = records.into_iter().map(|(key, record)| record.into_kv(key)).collect();
        Ok(page)
    }

    fn cursor(&self, at: Option<u64>) -> KeyCursor {
        let end = after_prefix(&row(RECORD, &self.prefix));
        let group = self.after.as_ref().and_then(|after| self.group_of(after));
        let after = self.after.as_ref().filter(|_| group.is_none()).map(|after| [&after[..], &[0]].concat());
        let from = after.as_deref().unwrap_or_default().max(&self.prefix[..]);
        let expected = if self.delimiter.is_empty() { self.items_max.saturating_add(1) } else { 1 };
        let mut keys = KeyCursor::new(from, end.strip_prefix(&[RECORD]), at, expected);
        if let Some(group) = &group {
            keys.skip(group);
        }
        keys
    }

    fn group_of(&self, key: &Bytes) -> Option<Bytes> {
        let rest = key.strip_prefix(&self.prefix[..]).filter(|_| !self.delimiter.is_empty())?;
        let at = rest.windows(self.delimiter.len()).position(|part| part == self.delimiter)?;
        Some(key.slice(..self.prefix.len() + at + self.delimiter.len()))
    }
}
