//! Transactions (etcd's `Txn`), in three phases. First, all comparisons are evaluated against the initial state, which
//! selects the branches. Then the selected operations are validated against the same state; an error changes nothing.
//! Finally they are applied in order, and each sees the effects of those before it.

pub(crate) mod budget;
pub(crate) mod estimate;
pub(crate) mod plan;
pub(crate) mod replay;

use prost::Message as _;
use quorate_core::{MeteredState, StateMut, StateRef, Work, probe};

use self::budget::READ_ONLY_TIMES;
use self::plan::{TxnPlan, TxnStep, plan};
use crate::api::{
    DeleteRangeResponse, KeyValue, PutRequest, PutResponse, Request, Response, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};
use crate::key_range_set::KeyRangeSet;
use crate::mvcc::range::{bytes_for, check_revision, memory_of, range, range_within};
use crate::mvcc::state::{HistoryState, last_compaction};
use crate::mvcc::visible::Visible;
use crate::mvcc::write::WriteTxn;
use crate::mvcc::{history, sweep};
use crate::quota::Quota;
use crate::rows::{RECORD, RevisionCounter, revision};
use crate::tuning::APPLY;
use crate::{
    KeyRange, KvError, KvOutcome, KvResult, Reserve, V2_QUOTAS, V4_WORK_BUDGET, V6_ETCD_MIGRATION, V7_COMPACTION_PACE,
    lease,
};

/// The most bytes of keys and values in the response that a replica builds for a write.
///
/// The estimate of what a writing transaction reads omits single keys, old and previous values, and its own puts. A
/// response that exceeds this limit is dropped, and [`replay_txn`](crate::replay_txn) rebuilds it. The changes are
/// still applied, so the limit is not part of the machine version. It must never be lowered: nodes rely on a dropped
/// response being larger, whichever release has dropped it.
pub const WRITE_RESPONSE_BYTES_MAX: usize = 2 * APPLY.txn_read_bytes_max.default;

/// The bytes that remain for the keys of a response; `None` once it is exceeded.
struct ResponseBudget(Option<usize>);

impl ResponseBudget {
    fn fit(&mut self, kv: KeyValue) -> Option<KeyValue> {
        self.0 = self.0?.checked_sub(kv.encoded_len());
        self.0.map(|_| kv)
    }
}

/// Applies a transaction.
///
/// # Errors
/// The transaction is invalid, or does not match the state. Nothing was changed.
pub(crate) fn apply(
    state: &mut dyn StateMut,
    version: u32,
    current: RevisionCounter,
    quota: Quota,
    txn: &TxnRequest,
) -> KvResult<KvOutcome> {
    let work_max = match version {
        ..V4_WORK_BUDGET => None,
        V4_WORK_BUDGET..V7_COMPACTION_PACE => Some(quota.work_max()),
        _ => Some(budget::work_max_for(txn, quota)),
    };
    work_max.map_or(Ok(()), |work_max| budget::check_size(txn, work_max))?;
    txn.check_within(quota.txn_ops_max())?;
    quota.check_write(current, txn.may_put())?;
    let plan = match work_max {
        Some(work_max) => budget::plan_within(state, current, txn, work_max)?.0,
        None => plan(state, &MeteredState::new(state, Work::UNLIMITED), current, txn),
    };
    check(state, version, current.revision, &plan, &mut 0)?;
    let mut writer = WriteTxn::within(state, current, sweep::step_size(version, quota));
    let mut budget = ResponseBudget(Some(WRITE_RESPONSE_BYTES_MAX));
    let response = execute(&mut writer, &plan, &mut budget, &mut KeyRangeSet::default())?;
    Ok(match budget.0 {
        Some(_) => KvOutcome::Txn(TxnResponse { header: ResponseHeader::at(writer.revision()), ..response }),
        None => KvOutcome::ResponseTooLarge { succeeded: plan.succeeded },
    })
}

/// Executes a read-only transaction.
///
/// # Errors
/// The transaction is invalid, does not match the state, or would write.
pub fn read_txn(state: &(impl StateRef + ?Sized), txn: &TxnRequest) -> KvResult<TxnResponse> {
    read(state, txn, None, &mut |_| true)
}

/// As [`read_txn`], within the memory that `reserve` allows.
///
/// # Errors
/// As [`read_txn`], and [`KvError::TooLarge`].
pub fn read_txn_within(
    state: &(impl StateRef + ?Sized),
    txn: &TxnRequest,
    reserve: Reserve<'_>,
) -> KvResult<TxnResponse> {
    read(state, txn, None, reserve)
}

/// As [`read_txn`], with the limit of a writing transaction: 16 MiB of keys and values.
///
/// # Errors
/// As [`read_txn`], and [`KvError::TooLarge`].
pub fn read_short_txn(state: &(impl StateRef + ?Sized), txn: &TxnRequest) -> KvResult<TxnResponse> {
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
) -> KvResult<TxnResponse> {
    read(state, txn, Some(APPLY.txn_read_bytes_max.get()), reserve)
}

fn read(
    state: &(impl StateRef + ?Sized),
    txn: &TxnRequest,
    bytes_max: Option<usize>,
    reserve: Reserve<'_>,
) -> KvResult<TxnResponse> {
    let quota = HistoryState::read(state).map(|history| history.quota).unwrap_or_default();
    txn.check_within(quota.txn_ops_max())?;
    quota.check_write(RevisionCounter::default(), false)?;
    let Work { rows, bytes } = budget::work_max_for(txn, quota);
    let work_max = Work { rows: rows.saturating_mul(READ_ONLY_TIMES), bytes: bytes.saturating_mul(READ_ONLY_TIMES) };
    let (work_max, held_max) = if txn.is_small() { (Work::UNLIMITED, u64::MAX) } else { (work_max, bytes) };
    let metered = MeteredState::new(state, work_max);
    let plan = plan(state, &metered, RevisionCounter::read(state).unwrap_or_default(), txn);
    let response = read_ranges(&metered, &plan, bytes_max, held_max, reserve);
    if metered.is_exhausted() { Err(KvError::TooMuchWork) } else { response }
}

/// One range may be as large as in a request of its own. Those before the last may hold `held_max` bytes: otherwise a
/// short request could read the same keys a hundred times.
fn read_ranges(
    state: &MeteredState<'_, impl StateRef + ?Sized>,
    plan: &TxnPlan<'_>,
    mut bytes_left: Option<usize>,
    held_max: u64,
    reserve: Reserve<'_>,
) -> KvResult<TxnResponse> {
    let mut responses = Vec::new();
    let mut held = 0;
    for step in &plan.steps {
        let TxnStep::Op(Request::Range(request)) = step else { return Err(KvError::KeyNotFound) };
        check_negative(state, request.revision)?;
        if held as u64 > held_max {
            return Err(KvError::TooMuchWork);
        }
        if let Some(left) = &mut bytes_left {
            let one = request.key_range().one().and_then(|key| history::current(state, key));
            let bytes = one.map_or_else(|| bytes_for(state, request, *left), |record| record.value.len());
            probe!("txn: a read-only transaction exceeds the read limit of a write", bytes > *left);
            *left = left.checked_sub(bytes).ok_or(KvError::TooLarge)?;
        }
        let found = range_within(state, request, &mut |bytes| reserve(held + bytes))?;
        // A node whose store is not converted yet visits the keys that it counts.
        state.charge(Work::rows(found.count.unsigned_abs().saturating_sub(found.kvs.len() as u64)));
        held += found.kvs.iter().map(memory_of).sum::<usize>();
        responses.push(Response::Range(found).into());
    }
    Ok(TxnResponse { header: ResponseHeader::at(revision(state)), succeeded: plan.succeeded, responses })
}

/// Checks that all operations of a plan can be applied, and adds the bytes that they read to `read`.
fn check(state: &dyn StateMut, version: u32, current: u64, plan: &TxnPlan<'_>, read: &mut usize) -> KvResult<()> {
    plan.steps.iter().try_for_each(|step| match step {
        TxnStep::Nested(inner) => check(state, version, current, inner, read),
        // etcd checks the key before the lease here, and the lease first in a single put.
        TxnStep::Op(Request::Put(put)) if version >= V6_ETCD_MIGRATION && lacks_key(state, put) => {
            Err(KvError::KeyNotFound)
        }
        TxnStep::Op(Request::Range(range)) => {
            if version >= V2_QUOTAS {
                check_negative(state, range.revision)?;
            }
            check_revision(state, current, range.revision)?;
            *read += bytes_for(state, range, APPLY.txn_read_bytes_max.get());
            if APPLY.txn_read_bytes_max.is_exceeded_by(*read) { Err(KvError::TooLarge) } else { Ok(()) }
        }
        TxnStep::Op(Request::Put(put)) => check_put(state, put, false),
        TxnStep::Op(Request::DeleteRange(_) | Request::Txn(_)) => Ok(()),
    })
}

/// Checks that a put can be applied. `grants_lease` means that the same command creates its lease.
pub(crate) fn check_put(state: &dyn StateMut, put: &PutRequest, grants_lease: bool) -> KvResult<()> {
    if put.lease != 0 && !grants_lease && lease::lease(state, put.lease).is_none() {
        return Err(KvError::LeaseNotFound);
    }
    if lacks_key(state, put) { Err(KvError::KeyNotFound) } else { Ok(()) }
}

/// Whether the put keeps the value or the lease of a key that does not exist.
fn lacks_key(state: &dyn StateMut, put: &PutRequest) -> bool {
    (put.ignore_value || put.ignore_lease) && history::current(state, &put.key).is_none()
}

/// Only in a transaction is a negative revision checked against the last compaction. Elsewhere it is the current one.
fn check_negative(state: &(impl StateRef + ?Sized), revision: i64) -> KvResult<()> {
    if revision < 0 && revision < last_compaction(state) { Err(KvError::Compacted) } else { Ok(()) }
}

/// `emptied` collects the ranges that are deleted.
fn execute(
    writer: &mut WriteTxn<'_>,
    plan: &TxnPlan<'_>,
    budget: &mut ResponseBudget,
    emptied: &mut KeyRangeSet,
) -> KvResult<TxnResponse> {
    let mut responses = Vec::with_capacity(plan.steps.len());
    for step in &plan.steps {
        responses.push(match step {
            TxnStep::Nested(inner) => {
                let response = execute(writer, inner, budget, emptied)?;
                Response::Txn(TxnResponse { header: Some(ResponseHeader::default()), ..response }).into()
            }
            TxnStep::Op(request) => execute_op(writer, request, budget, emptied)?,
        });
    }
    Ok(TxnResponse { header: None, succeeded: plan.succeeded, responses })
}

fn execute_op(
    writer: &mut WriteTxn<'_>,
    request: &Request,
    budget: &mut ResponseBudget,
    emptied: &mut KeyRangeSet,
) -> KvResult<ResponseOp> {
    let response = match request {
        Request::Range(_) if budget.0.is_none() => return Ok(ResponseOp::default()),
        Request::Range(request) => {
            let mut found = range(writer.state(), request)?;
            found.kvs = found.kvs.into_iter().map_while(|kv| budget.fit(kv)).collect();
            Response::Range(found)
        }
        Request::Put(put) => {
            let (_, old) = writer.put(put, false);
            let prev_kv = old.filter(|_| put.prev_kv).and_then(|old| budget.fit(old.into_kv(put.key.clone())));
            Response::Put(PutResponse { header: ResponseHeader::at(writer.revision()), prev_kv })
        }
        Request::DeleteRange(delete) => {
            // No key is put into a range that the transaction deletes, so no part of it needs a second scan.
            let ranges = match delete.key_range() {
                KeyRange::Between(first, end) if first >= end => Vec::new(),
                one @ KeyRange::Key(_) => vec![one],
                range => emptied.insert(&range),
            };
            let mut deleted = 0;
            let mut prev_kvs = Vec::new();
            for range in &ranges {
                if delete.prev_kv && budget.0.is_some() {
                    Visible::now(writer.state()).each_key(range, &mut |key, old| {
                        prev_kvs.extend(budget.fit(old.into_kv(key)));
                        budget.0.is_some()
                    });
                }
                let rows = range.rows(RECORD);
                deleted += match range.one() {
                    Some(key) => u64::from(writer.delete(key).is_some()),
                    None => writer.delete_rows(&rows.start[..]..&rows.end),
                };
            }
            let header = ResponseHeader::at(writer.revision());
            Response::DeleteRange(DeleteRangeResponse { header, deleted: deleted.cast_signed(), prev_kvs })
        }
        // The plan has already resolved nested transactions.
        Request::Txn(_) => return Ok(ResponseOp::default()),
    };
    Ok(response.into())
}
