//! Range reads (etcd's `Range`) at any revision.

use std::cmp::Ordering;

use bytes::Bytes;
use quorate_core::{StateRef, Value, probe};

use super::count::{RemainingCount, count_for};
use super::cursor::KeyCursor;
use super::history::{self, record_as_of, record_at};
use super::record::Record;
use super::state::compacted;
use super::visible::Visible;
use crate::api::{KeyValue, RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget};
use crate::rows::{self, RECORD};
use crate::tuning::READS;
use crate::{KeyRange, KvError, KvResult};

/// The memory of a response item besides its key and value.
pub(crate) const KV_BYTES: usize = 160;

/// Called before a read takes more memory, with the total bytes that it would hold. Returning `false` aborts the read.
pub type Reserve<'a> = &'a mut dyn FnMut(usize) -> bool;

/// Called for keys in order, until it returns `false`.
pub(crate) type EachRecord<'a> = &'a mut dyn FnMut(Bytes, Record) -> bool;

/// Executes a range request. Within a transaction, it sees the changes so far and reports their revision.
///
/// # Errors
/// The request is invalid, or its revision is compacted or in the future.
pub fn range(state: &(impl StateRef + ?Sized), request: &RangeRequest) -> KvResult<RangeResponse> {
    range_within(state, request, &mut |_| true)
}

/// As [`range`], within the memory that `reserve` allows.
///
/// # Errors
/// As [`range`], and [`KvError::TooLarge`].
pub fn range_within(
    state: &(impl StateRef + ?Sized),
    request: &RangeRequest,
    reserve: Reserve<'_>,
) -> KvResult<RangeResponse> {
    range_page(state, request, None, reserve)
}

/// As [`range_within`], for a page of a list. With the [`RemainingCount`] of an earlier page, counting is free, however
/// much was written since the list's revision.
///
/// # Errors
/// As [`range_within`].
pub fn range_page(
    state: &(impl StateRef + ?Sized),
    request: &RangeRequest,
    earlier: Option<&RemainingCount>,
    reserve: Reserve<'_>,
) -> KvResult<RangeResponse> {
    find(state, request, earlier, usize::MAX, reserve).map(|(response, _)| response)
}

/// Also returns whether `bytes_max` cut the response short. It then has neither `more` nor its count.
pub(crate) fn find(
    state: &(impl StateRef + ?Sized),
    request: &RangeRequest,
    earlier: Option<&RemainingCount>,
    bytes_max: usize,
    reserve: Reserve<'_>,
) -> KvResult<(RangeResponse, bool)> {
    let (current, at) = revisions_of(state, request)?;
    let mut found = RangeResult::new(request, bytes_max, reserve);
    let range = request.key_range();
    match (range.one(), at) {
        // A point lookup is cheaper than a scan.
        (Some(key), None) => {
            if let Some(now) = history::current(state, key) {
                found.add(key.clone(), now);
            }
        }
        (Some(key), Some(at)) => {
            if let Some(then) = record_at(state, key, at) {
                found.add(key.clone(), then);
            }
        }
        (None, _) if request.count_only => found.stop = Some(StopReason::Uncounted),
        (None, at) => each_at(state, &range, at, found.limit, &mut |key, record| {
            found.add(key, record);
            found.stop.is_none()
        }),
    }
    if found.stop == Some(StopReason::Uncounted) {
        found.count = count_for(state, request, at, earlier).cast_signed();
    }
    let is_full = found.stop == Some(StopReason::Full);
    Ok((found.response(current)?, is_full))
}

/// Applies the options of a request to the keys that `records` yields, and reports `revision`. It visits all of them.
pub(crate) fn range_of(
    request: &RangeRequest,
    revision: u64,
    records: impl FnOnce(EachRecord<'_>),
    reserve: Reserve<'_>,
) -> KvResult<RangeResponse> {
    let mut found = RangeResult::new(request, usize::MAX, reserve);
    records(&mut |key, record| {
        found.add(key, record);
        found.stop != Some(StopReason::NoMemory)
    });
    found.response(revision)
}

/// Estimates the memory that a range request takes, up to `bytes_max`. It reads no value. A request that sorts or
/// filters may return other keys than those that are measured.
pub fn range_bytes(state: &(impl StateRef + ?Sized), request: &RangeRequest, bytes_max: usize) -> usize {
    let Ok((_, at)) = revisions_of(state, request) else { return 0 };
    if request.count_only {
        return 0;
    }
    let range = request.key_range();
    let memory =
        |key: &Bytes, record: &Record| KV_BYTES + key.len() + if request.keys_only { 0 } else { record.value.len() };
    if let Some(key) = range.one() {
        let record = at.map_or_else(|| history::current(state, key), |at| record_at(state, key, at));
        return record.map_or(0, |record| memory(key, &record)).min(bytes_max);
    }
    // A sorted read holds up to twice its limit.
    let limit = limit_of(request).saturating_mul(if request.sort().is_some() { 2 } else { 1 });
    let mut keys = 0;
    let mut bytes = 0;
    each_at(state, &range, at, limit, &mut |key, record| {
        keys += 1;
        bytes += memory(&key, &record);
        keys < limit && bytes < bytes_max
    });
    bytes.min(bytes_max)
}

/// Validates a request. Returns the store's revision, and the request's if it is earlier.
pub(crate) fn revisions_of(state: &(impl StateRef + ?Sized), request: &RangeRequest) -> KvResult<(u64, Option<u64>)> {
    request.check()?;
    let current = rows::revision(state);
    check_revision(state, current, request.revision)?;
    Ok((current, u64::try_from(request.revision).ok().filter(|revision| *revision > 0 && *revision < current)))
}

/// The memory that an item of a response takes.
pub(crate) fn memory_of(kv: &KeyValue) -> usize {
    KV_BYTES + kv.key.len() + kv.value.len()
}

/// Checks that a revision is readable; 0 or less is the current revision.
pub(crate) fn check_revision(state: &(impl StateRef + ?Sized), current: u64, revision: i64) -> KvResult<()> {
    let Some(revision) = u64::try_from(revision).ok().filter(|revision| *revision > 0) else { return Ok(()) };
    if revision > current {
        return Err(KvError::FutureRevision);
    }
    if revision < compacted(state, current) { Err(KvError::Compacted) } else { Ok(()) }
}

/// Checks that a revision is readable, and returns it unless it is the current one (`None`).
pub(crate) fn check_read_revision(state: &(impl StateRef + ?Sized), revision: Option<u64>) -> KvResult<Option<u64>> {
    let Some(revision) = revision else { return Ok(None) };
    let current = rows::revision(state);
    if revision > current {
        Err(KvError::FutureRevision)
    } else if revision < compacted(state, current) {
        Err(KvError::Compacted)
    } else {
        Ok((revision < current).then_some(revision))
    }
}

/// Estimates the size of a response, stopping above `bytes_max`. A single key counts as 0.
pub(crate) fn bytes_for(state: &(impl StateRef + ?Sized), request: &RangeRequest, bytes_max: usize) -> usize {
    let range = request.key_range();
    let keys_max = if request.sort().is_none() { limit_of(request) } else { usize::MAX };
    if range.one().is_some() || request.count_only {
        return 0;
    }
    let rows = range.rows(RECORD);
    let mut keys = 0;
    let mut bytes = 0;
    Visible::now(state).each_record(&rows.start[..]..&rows.end, &mut |row, value| {
        keys += 1;
        bytes += row.len() + value.len();
        keys < keys_max && bytes <= bytes_max
    });
    bytes
}

/// Calls `each` for the keys of a multi-key range, until it returns `false`. `limit` estimates how many are read.
pub(crate) fn each_at(
    state: &(impl StateRef + ?Sized),
    range: &KeyRange,
    at: Option<u64>,
    limit: usize,
    each: EachRecord<'_>,
) {
    let Some(at) = at else { return Visible::now(state).each_key(range, each) };
    let mut keys = KeyCursor::of(range, at, READS.first_batch_keys.limit(limit.saturating_add(1)));
    while let Some((key, now)) = keys.next(state) {
        if record_as_of(state, at, now).is_some_and(|record| !each(key, record)) {
            return;
        }
    }
}

pub(crate) fn limit_of(request: &RangeRequest) -> usize {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

/// Why a scan stopped before the end of its range.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StopReason {
    /// Only its key count is still needed.
    Uncounted,
    /// The rest belongs to the next chunk.
    Full,
    /// `reserve` denied the memory.
    NoMemory,
}

/// The partial result of a request. Values are read at the end, and only for the returned keys.
struct RangeResult<'a> {
    request: &'a RangeRequest,
    limit: usize,
    sort: Option<(SortTarget, SortOrder)>,
    count: i64,
    more: bool,
    stop: Option<StopReason>,
    bytes_max: usize,
    records: Vec<(Bytes, Record)>,
    /// The memory of `records` with their values.
    bytes: usize,
    reserve: Reserve<'a>,
}

impl<'a> RangeResult<'a> {
    fn new(request: &'a RangeRequest, bytes_max: usize, reserve: Reserve<'a>) -> Self {
        let limit = limit_of(request);
        let sort = request.sort();
        Self {
            request,
            limit,
            sort,
            count: 0,
            more: false,
            stop: None,
            bytes_max,
            records: Vec::new(),
            bytes: 0,
            reserve,
        }
    }

    fn add(&mut self, key: Bytes, mut record: Record) {
        self.count += 1;
        let request = self.request;
        let is_within = |revision: u64, min: i64, max: i64| {
            let revision = revision.cast_signed();
            (min <= 0 || revision >= min) && (max <= 0 || revision <= max)
        };
        if request.count_only
            || !is_within(record.at.main, request.min_mod_revision, request.max_mod_revision)
            || !is_within(record.create_revision, request.min_create_revision, request.max_create_revision)
        {
            return;
        }
        if self.sort.is_none() && self.records.len() >= self.limit {
            self.more = true;
            self.stop = Some(StopReason::Uncounted);
            return;
        }
        if self.bytes >= self.bytes_max.max(1) {
            self.stop = Some(StopReason::Full);
            return;
        }
        if self.records.len() >= self.limit.saturating_mul(2) {
            probe!("range: a sorted read drops keys while it scans");
            self.keep_first();
        }
        if matches!(self.sort, Some((SortTarget::Value, _))) {
            record.value = record.read_value().into();
        } else if request.keys_only {
            record = record.without_value();
        }
        let found = (key, record);
        self.bytes += memory_for(&found);
        self.stop = (!(self.reserve)(self.bytes)).then_some(StopReason::NoMemory);
        self.records.push(found);
    }

    /// Sorts the keys, and drops those beyond the limit.
    fn keep_first(&mut self) {
        let Some((target, order)) = self.sort else { return };
        // The sort is stable: ties stay in key order.
        self.records.sort_by(|a, b| {
            let ordering = compare(target, a, b);
            if order == SortOrder::Descend { ordering.reverse() } else { ordering }
        });
        if self.records.len() > self.limit {
            self.more = true;
            self.bytes -= self.records.drain(self.limit..).map(|found| memory_for(&found)).sum::<usize>();
        }
    }

    fn response(mut self, revision: u64) -> KvResult<RangeResponse> {
        // Reserve again: if the caller has abandoned this attempt, the values are not read.
        if self.stop == Some(StopReason::NoMemory) || !(self.reserve)(self.bytes) {
            return Err(KvError::TooLarge);
        }
        self.keep_first();
        let keys_only = self.request.keys_only;
        Value::prefetch(self.records.iter().map(|(_, record)| &record.value));
        let to_kv = |(key, record): (_, Record)| if keys_only { record.without_value() } else { record }.into_kv(key);
        let kvs = self.records.into_iter().map(to_kv).collect();
        Ok(RangeResponse { header: ResponseHeader::at(revision), kvs, more: self.more, count: self.count })
    }
}

/// As [`memory_of`], before the value is read.
fn memory_for((key, record): &(Bytes, Record)) -> usize {
    KV_BYTES + key.len() + record.value.len()
}

fn compare(target: SortTarget, (a_key, a): &(Bytes, Record), (b_key, b): &(Bytes, Record)) -> Ordering {
    match target {
        SortTarget::Key => a_key.cmp(b_key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.at.main.cmp(&b.at.main),
        SortTarget::Value => a.read_value().cmp(&b.read_value()),
    }
}
