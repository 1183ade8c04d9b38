//! Reading ranges of keys, now or at an earlier revision.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;

use quorate_core::StateRef;

use crate::api::{KeyValue, RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget};
use crate::beginning::compacted;
use crate::history::{Before, TOMBSTONE, back_to};
use crate::record::{Record, Tombstone};
use crate::rows::{self, RECORD};
use crate::{Refusal, Span};

/// Answers a request to read. The state may have changes of a revision that is not complete: `revision` is that one then.
///
/// # Errors
/// The request makes no sense, or the store cannot be read at that revision.
pub fn range(state: &(impl StateRef + ?Sized), request: &RangeRequest) -> Result<RangeResponse, Refusal> {
    request.check()?;
    let current = rows::revision(state);
    check_revision(state, current, request.revision)?;
    let at = u64::try_from(request.revision).ok().filter(|revision| *revision > 0 && *revision < current);
    let mut found = Found::new(request);
    let span = request.span();
    match at {
        None => find_now(state, &span, &mut found),
        Some(at) => find_at(state, &span, at, &mut found),
    }
    Ok(found.answer(current))
}

/// Whether the store can be read at a revision; 0 and less is now.
pub(crate) fn check_revision(state: &(impl StateRef + ?Sized), current: u64, revision: i64) -> Result<(), Refusal> {
    let Some(revision) = u64::try_from(revision).ok().filter(|revision| *revision > 0) else { return Ok(()) };
    if revision > current {
        return Err(Refusal::FutureRevision);
    }
    if revision < compacted(state, current) { Err(Refusal::Compacted) } else { Ok(()) }
}

/// The same for a revision that is `None` for now. Returns it if it is an earlier one.
pub(crate) fn check_past(state: &(impl StateRef + ?Sized), revision: Option<u64>) -> Result<Option<u64>, Refusal> {
    let Some(revision) = revision else { return Ok(None) };
    let current = rows::revision(state);
    match () {
        () if revision > current => Err(Refusal::FutureRevision),
        () if revision < compacted(state, current) => Err(Refusal::Compacted),
        () => Ok((revision < current).then_some(revision)),
    }
}

/// Calls `each` for the rows of a kind, with their keys.
fn each_row(state: &(impl StateRef + ?Sized), span: &Span, kind: u8, each: &mut dyn FnMut(Bytes, Bytes)) {
    span.scan(state, kind, &mut |row, value| {
        each(row.slice(1..), value.clone());
        true
    });
}

/// Calls `each` for the keys that are there now, in their order.
pub(crate) fn each_now(state: &(impl StateRef + ?Sized), span: &Span, each: &mut dyn FnMut(Bytes, Record)) {
    if let Some(key) = span.one() {
        // A single key is looked up, which is cheaper than a range.
        if let Some(record) = crate::history::current(state, key) {
            each(key.clone(), record);
        }
        return;
    }
    each_row(state, span, RECORD, &mut |key, value| {
        if let Some(record) = Record::decode(value) {
            each(key, record);
        }
    });
}

/// About how many bytes have to be held to answer a request, as far as they are not more than so many. A single key counts as none.
pub(crate) fn bytes_for(state: &(impl StateRef + ?Sized), request: &RangeRequest, bytes_max: usize) -> usize {
    let (span, found) = (request.span(), Found::new(request));
    let keys_max = if found.sort.is_none() { found.limit } else { usize::MAX };
    if span.one().is_some() || request.count_only {
        return 0;
    }
    let (mut keys, mut bytes) = (0, 0);
    span.scan(state, RECORD, &mut |row, value| {
        (keys, bytes) = (keys + 1, bytes + row.len() + value.len());
        keys < keys_max && bytes <= bytes_max
    });
    bytes
}

/// Finds the keys that are there now, in their order.
fn find_now(state: &(impl StateRef + ?Sized), span: &Span, found: &mut Found<'_>) {
    if span.one().is_some() {
        return each_now(state, span, &mut |key, record| found.add(key, record));
    }
    each_row(state, span, RECORD, &mut |key, value| {
        if found.only_counts() {
            // What a key has does not matter: a list of many pages counts all keys for each of them.
            found.count += 1;
        } else if let Some(record) = Record::decode(value) {
            found.add(key, record);
        }
    });
}

/// Finds the keys that were there at a revision, in their order.
fn find_at(state: &(impl StateRef + ?Sized), span: &Span, revision: u64, found: &mut Found<'_>) {
    // A key that is there now cannot have a tombstone.
    let mut deleted = BTreeMap::new();
    each_row(state, span, TOMBSTONE, &mut |key, value| {
        let record = Tombstone::decode(value).and_then(|now| back_to(state, revision, Before::Deleted(now)));
        deleted.extend(record.map(|record| (key, record)));
    });
    each_row(state, span, RECORD, &mut |key, value| {
        while let Some(earlier) = deleted.first_entry().filter(|entry| *entry.key() < key) {
            let (key, record) = earlier.remove_entry();
            found.add(key, record);
        }
        let Some(now) = Record::decode(value) else { return };
        if found.only_counts() && now.create_revision <= revision {
            found.count += 1;
        } else if let Some(record) = back_to(state, revision, Before::Record(now)) {
            found.add(key, record);
        }
    });
    deleted.into_iter().for_each(|(key, record)| found.add(key, record));
}

/// What was found for a request so far.
struct Found<'a> {
    request: &'a RangeRequest,
    limit: usize,
    /// By what the keys are sorted, if not in the order in which they are found.
    sort: Option<(SortTarget, SortOrder)>,
    count: i64,
    more: bool,
    kvs: Vec<KeyValue>,
}

impl<'a> Found<'a> {
    fn new(request: &'a RangeRequest) -> Self {
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let sort = match (request.sort_target(), request.sort_order()) {
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => None,
            (target, SortOrder::None) => Some((target, SortOrder::Ascend)),
            sort => Some(sort),
        };
        Self { request, limit, sort, count: 0, more: false, kvs: Vec::new() }
    }

    /// Whether it does not matter any more what the keys have.
    fn only_counts(&self) -> bool {
        self.request.count_only || self.more
    }

    fn add(&mut self, key: Bytes, record: Record) {
        self.count += 1;
        let request = self.request;
        let is_within = |revision: u64, min: i64, max: i64| {
            let revision = revision.cast_signed();
            (min <= 0 || revision >= min) && (max <= 0 || revision <= max)
        };
        if self.only_counts()
            || !is_within(record.at.revision, request.min_mod_revision, request.max_mod_revision)
            || !is_within(record.create_revision, request.min_create_revision, request.max_create_revision)
        {
            return;
        }
        if self.sort.is_none() && self.kvs.len() >= self.limit {
            self.more = true;
            return;
        }
        self.kvs.push(record.shown(key));
    }

    fn answer(mut self, revision: u64) -> RangeResponse {
        if let Some((target, order)) = self.sort {
            // Stable: equal ones stay in the order of their keys.
            self.kvs.sort_by(|a, b| {
                let ordering = compare(target, a, b);
                if order == SortOrder::Descend { ordering.reverse() } else { ordering }
            });
            self.more = self.kvs.len() > self.limit;
            self.kvs.truncate(self.limit);
        }
        if self.request.keys_only {
            self.kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        RangeResponse { header: ResponseHeader::at(revision), kvs: self.kvs, more: self.more, count: self.count }
    }
}

fn compare(target: SortTarget, a: &KeyValue, b: &KeyValue) -> Ordering {
    match target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    }
}
