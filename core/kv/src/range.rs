//! Reading ranges of keys, now or at an earlier revision.

use std::cmp::Ordering;

use bytes::Bytes;

use quorate_core::StateRef;

use crate::api::{KeyValue, RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget};
use crate::beginning::compacted;
use crate::cursor::KeyCursor;
use crate::history::{Before, back_to, latest};
use crate::record::Record;
use crate::rows::{self, RECORD};
use crate::{Refusal, Span};

/// What a key in a response takes in memory beside its bytes and those of its value.
const KV_BYTES: usize = 160;

/// Is asked before a read holds more memory, with the bytes that it would hold in all. If it returns `false`, the read ends.
pub type Reserve<'a> = &'a mut dyn FnMut(usize) -> bool;

/// Answers a request to read. The state may have changes of a revision that is not complete: `revision` is that one then.
///
/// # Errors
/// The request makes no sense, or the store cannot be read at that revision.
pub fn range(state: &(impl StateRef + ?Sized), request: &RangeRequest) -> Result<RangeResponse, Refusal> {
    range_within(state, request, &mut |_| true)
}

/// As [`range`], within the memory that `reserve` allows.
///
/// # Errors
/// As [`range`], and [`Refusal::TooLarge`].
pub fn range_within(
    state: &(impl StateRef + ?Sized),
    request: &RangeRequest,
    reserve: Reserve<'_>,
) -> Result<RangeResponse, Refusal> {
    request.check()?;
    let current = rows::revision(state);
    check_revision(state, current, request.revision)?;
    let at = u64::try_from(request.revision).ok().filter(|revision| *revision > 0 && *revision < current);
    let mut found = Found::new(request, reserve);
    let span = request.span();
    match (span.one(), at) {
        // A single key is looked up, which is cheaper than a range.
        (Some(key), None) => {
            crate::history::current(state, key).into_iter().for_each(|now| found.add(key.clone(), now))
        }
        (Some(key), Some(at)) => {
            back_to(state, at, latest(state, key)).into_iter().for_each(|then| found.add(key.clone(), then))
        }
        (None, None) => find_now(state, &span, &mut found),
        (None, Some(at)) => find_at(state, &span, at, &mut found),
    }
    found.response(current)
}

/// The memory that the keys of a response take.
pub(crate) fn memory_of(kv: &KeyValue) -> usize {
    KV_BYTES + kv.key.len() + kv.value.len()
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

/// Calls `each` for the keys that are there now, in their order, until it returns `false`.
pub(crate) fn each_now(state: &(impl StateRef + ?Sized), span: &Span, each: &mut dyn FnMut(Bytes, Record) -> bool) {
    match span.one() {
        Some(key) => drop(crate::history::current(state, key).map(|record| each(key.clone(), record))),
        None => span.scan(state, RECORD, &mut |row, value| {
            Record::decode(value.clone()).is_none_or(|record| each(row.slice(1..), record))
        }),
    }
}

/// About how many bytes have to be held to answer a request, as far as they are not more than so many. A single key counts as none.
pub(crate) fn bytes_for(state: &(impl StateRef + ?Sized), request: &RangeRequest, bytes_max: usize) -> usize {
    let span = request.span();
    let keys_max = if sort_of(request).is_none() { limit_of(request) } else { usize::MAX };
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
    span.scan(state, RECORD, &mut |row, value| {
        if found.only_counts() {
            // What a key has does not matter: a list of many pages counts all keys for each of them.
            found.count += 1;
        } else if let Some(record) = Record::decode(value.clone()) {
            found.add(row.slice(1..), record);
        }
        found.fits
    });
}

/// Finds the keys that were there at a revision, in their order.
fn find_at(state: &(impl StateRef + ?Sized), span: &Span, revision: u64, found: &mut Found<'_>) {
    let end = if let Span::Between(_, end) = span { Some(&end[..]) } else { None };
    let mut keys = KeyCursor::new(span.first(), end, true, 64);
    while found.fits
        && let Some((key, now)) = keys.next(state)
    {
        match now {
            Before::Record(now) if found.only_counts() && now.create_revision <= revision => found.count += 1,
            now => back_to(state, revision, now).into_iter().for_each(|record| found.add(key.clone(), record)),
        }
    }
}

fn limit_of(request: &RangeRequest) -> usize {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

/// By what the keys are sorted, if not in the order in which they are found.
fn sort_of(request: &RangeRequest) -> Option<(SortTarget, SortOrder)> {
    match (request.sort_target(), request.sort_order()) {
        (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => None,
        (target, SortOrder::None) => Some((target, SortOrder::Ascend)),
        sort => Some(sort),
    }
}

/// What was found for a request so far.
struct Found<'a> {
    request: &'a RangeRequest,
    limit: usize,
    sort: Option<(SortTarget, SortOrder)>,
    count: i64,
    more: bool,
    kvs: Vec<KeyValue>,
    /// The memory of `kvs`, and whether `reserve` has allowed it.
    bytes: usize,
    fits: bool,
    reserve: Reserve<'a>,
}

impl<'a> Found<'a> {
    fn new(request: &'a RangeRequest, reserve: Reserve<'a>) -> Self {
        let (limit, sort) = (limit_of(request), sort_of(request));
        Self { request, limit, sort, count: 0, more: false, kvs: Vec::new(), bytes: 0, fits: true, reserve }
    }

    /// Whether it does not matter any more what the keys have.
    fn only_counts(&self) -> bool {
        self.request.count_only || (self.more && self.sort.is_none())
    }

    fn add(&mut self, key: Bytes, mut record: Record) {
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
        if self.kvs.len() >= self.limit.saturating_mul(2) {
            self.keep_first();
        }
        if request.keys_only && !matches!(self.sort, Some((SortTarget::Value, _))) {
            record.value = Bytes::new();
        }
        let kv = record.shown(key);
        self.bytes += memory_of(&kv);
        self.fits = (self.reserve)(self.bytes);
        self.kvs.push(kv);
    }

    /// Sorts the keys, and drops those beyond the limit.
    fn keep_first(&mut self) {
        let Some((target, order)) = self.sort else { return };
        // Stable: equal ones stay in the order of their keys.
        self.kvs.sort_by(|a, b| {
            let ordering = compare(target, a, b);
            if order == SortOrder::Descend { ordering.reverse() } else { ordering }
        });
        if self.kvs.len() > self.limit {
            self.more = true;
            self.bytes -= self.kvs.drain(self.limit..).map(|kv| memory_of(&kv)).sum::<usize>();
        }
    }

    fn response(mut self, revision: u64) -> Result<RangeResponse, Refusal> {
        if !self.fits {
            return Err(Refusal::TooLarge);
        }
        self.keep_first();
        if self.request.keys_only {
            self.kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        Ok(RangeResponse { header: ResponseHeader::at(revision), kvs: self.kvs, more: self.more, count: self.count })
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
