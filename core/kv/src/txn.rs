//! Carrying out a transaction. First all conditions are compared with the state as it was, which fixes the way through inner transactions. Then
//! the operations on that way are checked against the same state, and any error leaves everything as it was. Only then they are done, in
//! their order, and each sees those before it.

use prost::Message as _;
use quorate_core::{Metered, StateMut, StateRef, Work};

use crate::api::{
    DeleteRangeResponse, KeyValue, PutRequest, PutResponse, Request, Response, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};
use crate::beginning::{Beginning, last_compaction};
use crate::budget::{self, READ_ONLY_TIMES};
use crate::change::{Changing, New};
use crate::guard::Guard;
use crate::range::{bytes_for, check_revision, memory_of, range, range_within};
use crate::rows::{Counter, RECORD, revision};
use crate::span_set::SpanSet;
use crate::visible::Visible;
use crate::way::{Step, Way, way};
use crate::{BOUNDED, Done, GUARDED, Refusal, Reserve, Span, history, lease, sweep};

/// Every replica makes the answer of a transaction that writes, while nothing else is applied. So the ranges that it reads may have this many bytes.
const READ_BYTES_MAX: usize = 16 << 20;
/// What is known beforehand leaves out single keys, old and previous values, and what the transaction itself puts. If all of that has more bytes, the
/// answer is given up. The changes are made all the same, so this limit is no part of the machine's version.
const ANSWER_BYTES_MAX: usize = 2 * READ_BYTES_MAX;

/// The bytes that are left for the keys of an answer; `None` once they were too many.
struct Room(Option<usize>);

impl Room {
    fn fit(&mut self, kv: KeyValue) -> Option<KeyValue> {
        self.0 = self.0?.checked_sub(kv.encoded_len());
        self.0.map(|_| kv)
    }
}

/// Carries out a transaction.
///
/// # Errors
/// It makes no sense, or does not fit to the state. Nothing was changed.
pub(crate) fn apply(
    state: &mut dyn StateMut,
    version: u32,
    current: Counter,
    guard: Guard,
    txn: &TxnRequest,
) -> Result<Done, Refusal> {
    let work_max = (version >= BOUNDED).then(|| guard.work_max());
    work_max.map_or(Ok(()), |work_max| budget::check_size(txn, work_max))?;
    txn.check_within(guard.txn_ops_max())?;
    guard.admits(current, txn.may_put())?;
    let way = match work_max {
        Some(work_max) => budget::way_within(state, current, txn, work_max)?.0,
        None => way(state, &Metered::new(state, Work::UNLIMITED), current, txn),
    };
    check(state, version, current.revision, &way, &mut 0)?;
    let mut changing = Changing::within(state, current, sweep::step_size(version, guard));
    let mut room = Room(Some(ANSWER_BYTES_MAX));
    let done = carry_out(&mut changing, &way, &mut room, &mut SpanSet::default())?;
    Ok(match room.0 {
        Some(_) => Done::Txn(TxnResponse { header: ResponseHeader::at(changing.revision()), ..done }),
        None => Done::Unanswered { succeeded: way.succeeded },
    })
}

/// Answers a transaction that changes nothing.
///
/// # Errors
/// It makes no sense, does not fit to the state, or would change something.
pub fn read_txn(state: &(impl StateRef + ?Sized), txn: &TxnRequest) -> Result<TxnResponse, Refusal> {
    read(state, txn, None, &mut |_| true)
}

/// As [`read_txn`], within the memory that `reserve` allows.
///
/// # Errors
/// As [`read_txn`], and [`Refusal::TooLarge`].
pub fn read_txn_within(
    state: &(impl StateRef + ?Sized),
    txn: &TxnRequest,
    reserve: Reserve<'_>,
) -> Result<TxnResponse, Refusal> {
    read(state, txn, None, reserve)
}

/// As [`read_txn`], with the limit that a transaction has which writes: 16 MiB of keys and values.
///
/// # Errors
/// As [`read_txn`], and [`Refusal::TooLarge`].
pub fn read_short_txn(state: &(impl StateRef + ?Sized), txn: &TxnRequest) -> Result<TxnResponse, Refusal> {
    read_short_txn_within(state, txn, &mut |_| true)
}

/// As [`read_short_txn`], within the memory that `reserve` allows.
///
/// # Errors
/// As [`read_short_txn`].
pub fn read_short_txn_within(
    state: &(impl StateRef + ?Sized),
    txn: &TxnRequest,
    reserve: Reserve<'_>,
) -> Result<TxnResponse, Refusal> {
    read(state, txn, Some(READ_BYTES_MAX), reserve)
}

fn read(
    state: &(impl StateRef + ?Sized),
    txn: &TxnRequest,
    bytes_max: Option<usize>,
    reserve: Reserve<'_>,
) -> Result<TxnResponse, Refusal> {
    let guard = Beginning::read(state).map(|beginning| beginning.guard).unwrap_or_default();
    txn.check_within(guard.txn_ops_max())?;
    guard.admits(Counter::default(), false)?;
    let Work { rows, bytes } = guard.work_max();
    let work_max = Work { rows: rows.saturating_mul(READ_ONLY_TIMES), bytes: bytes.saturating_mul(READ_ONLY_TIMES) };
    let (work_max, held_max) = if txn.is_small() { (Work::UNLIMITED, u64::MAX) } else { (work_max, bytes) };
    let metered = Metered::new(state, work_max);
    let way = way(state, &metered, Counter::read(state).unwrap_or_default(), txn);
    let response = read_ranges(&metered, &way, bytes_max, held_max, reserve);
    if metered.is_exhausted() { Err(Refusal::TooMuchWork) } else { response }
}

/// One range may be as large as in a request of its own. Those before the last may hold `held_max` bytes: a short request could otherwise
/// ask for the same keys a hundred times.
fn read_ranges(
    state: &Metered<'_, impl StateRef + ?Sized>,
    way: &Way<'_>,
    mut bytes_left: Option<usize>,
    held_max: u64,
    reserve: Reserve<'_>,
) -> Result<TxnResponse, Refusal> {
    let (mut responses, mut held) = (Vec::new(), 0);
    for step in &way.steps {
        let Step::Do(Request::Range(request)) = step else { return Err(Refusal::KeyNotFound) };
        check_negative(state, request.revision)?;
        if held as u64 > held_max {
            return Err(Refusal::TooMuchWork);
        }
        if let Some(left) = &mut bytes_left {
            let one = request.span().one().and_then(|key| history::current(state, key));
            let bytes = one.map_or_else(|| bytes_for(state, request, *left), |record| record.value.len());
            *left = left.checked_sub(bytes).ok_or(Refusal::TooLarge)?;
        }
        let found = range_within(state, request, &mut |bytes| reserve(held + bytes))?;
        // A node that is not converted yet visits the keys that it counts.
        state.charge(Work::rows(found.count.unsigned_abs().saturating_sub(found.kvs.len() as u64)));
        held += found.kvs.iter().map(memory_of).sum::<usize>();
        responses.push(Response::Range(found).into());
    }
    Ok(TxnResponse { header: ResponseHeader::at(revision(state)), succeeded: way.succeeded, responses })
}

/// Whether all operations of a way can be carried out. Counts the bytes that they read.
fn check(state: &dyn StateMut, version: u32, current: u64, way: &Way<'_>, read: &mut usize) -> Result<(), Refusal> {
    way.steps.iter().try_for_each(|step| match step {
        Step::Inner(inner) => check(state, version, current, inner, read),
        Step::Do(Request::Range(range)) => {
            if version >= GUARDED {
                check_negative(state, range.revision)?;
            }
            check_revision(state, current, range.revision)?;
            *read += bytes_for(state, range, READ_BYTES_MAX);
            if *read > READ_BYTES_MAX { Err(Refusal::TooLarge) } else { Ok(()) }
        }
        Step::Do(Request::Put(put)) => check_put(state, put),
        Step::Do(Request::DeleteRange(_) | Request::Txn(_)) => Ok(()),
    })
}

fn check_put(state: &dyn StateMut, put: &PutRequest) -> Result<(), Refusal> {
    if put.lease != 0 && lease::lease(state, put.lease).is_none() {
        return Err(Refusal::LeaseNotFound);
    }
    let keeps = put.ignore_value || put.ignore_lease;
    if keeps && history::current(state, &put.key).is_none() {
        return Err(Refusal::KeyNotFound);
    }
    Ok(())
}

/// Outside of a transaction a negative revision means now.
fn check_negative(state: &(impl StateRef + ?Sized), revision: i64) -> Result<(), Refusal> {
    if revision < 0 && revision < last_compaction(state) { Err(Refusal::Compacted) } else { Ok(()) }
}

/// `emptied` collects the ranges that are deleted.
fn carry_out(
    changing: &mut Changing<'_>,
    way: &Way<'_>,
    room: &mut Room,
    emptied: &mut SpanSet,
) -> Result<TxnResponse, Refusal> {
    let mut responses = Vec::with_capacity(way.steps.len());
    for step in &way.steps {
        responses.push(match step {
            Step::Inner(inner) => {
                let done = carry_out(changing, inner, room, emptied)?;
                Response::Txn(TxnResponse { header: Some(ResponseHeader::default()), ..done }).into()
            }
            Step::Do(request) => carry_out_one(changing, request, room, emptied)?,
        });
    }
    Ok(TxnResponse { header: None, succeeded: way.succeeded, responses })
}

fn carry_out_one(
    changing: &mut Changing<'_>,
    request: &Request,
    room: &mut Room,
    emptied: &mut SpanSet,
) -> Result<ResponseOp, Refusal> {
    let response = match request {
        Request::Range(_) if room.0.is_none() => return Ok(ResponseOp::default()),
        Request::Range(request) => {
            let mut found = range(changing.state(), request)?;
            found.kvs = found.kvs.into_iter().map_while(|kv| room.fit(kv)).collect();
            Response::Range(found)
        }
        Request::Put(put) => {
            let old =
                if put.ignore_value || put.ignore_lease { history::current(changing.state(), &put.key) } else { None };
            let mut new = New { value: put.value.clone().into(), lease: put.lease, is_json: false };
            if let Some(old) = old {
                if put.ignore_value {
                    (new.value, new.is_json) = (old.value, old.is_json);
                }
                if put.ignore_lease {
                    new.lease = old.lease;
                }
            }
            let (_, old) = changing.put(&put.key, new);
            let prev_kv = old.filter(|_| put.prev_kv).and_then(|old| room.fit(old.shown(put.key.clone())));
            Response::Put(PutResponse { header: ResponseHeader::at(changing.revision()), prev_kv })
        }
        Request::DeleteRange(delete) => {
            // No key is put into a range that the transaction deletes, so no part of it needs a second scan.
            let spans = match delete.span() {
                Span::Between(first, end) if first >= end => Vec::new(),
                one @ Span::Key(_) => vec![one],
                span => emptied.insert(&span),
            };
            let (mut deleted, mut prev_kvs) = (0, Vec::new());
            for span in &spans {
                if delete.prev_kv && room.0.is_some() {
                    Visible::now(changing.state()).each_key(span, &mut |key, old| {
                        prev_kvs.extend(room.fit(old.shown(key)));
                        room.0.is_some()
                    });
                }
                let rows = span.rows(RECORD);
                deleted += match span.one() {
                    Some(key) => u64::from(changing.delete(key).is_some()),
                    None => changing.delete_rows(&rows.start[..]..&rows.end),
                };
            }
            Response::DeleteRange(DeleteRangeResponse {
                header: ResponseHeader::at(changing.revision()),
                deleted: deleted.cast_signed(),
                prev_kvs,
            })
        }
        // Its way was found before.
        Request::Txn(_) => return Ok(ResponseOp::default()),
    };
    Ok(response.into())
}
