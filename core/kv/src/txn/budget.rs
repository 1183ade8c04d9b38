//! The work budget of transactions. Replicas apply one command at a time, so a writing transaction delays all clients.
//!
//! The cost model is part of the machine version: a change would make replicas reject different transactions.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::{MeteredState, StateRef, Work, probe};

use super::plan::{SCAN, TxnPlan, TxnStep, plan};
use crate::api::{RangeRequest, Request, TxnRequest};
use crate::mvcc::events::each_key;
use crate::mvcc::history::{record_as_of, stored_record};
use crate::mvcc::range::check_revision;
use crate::mvcc::state::HistoryState;
use crate::mvcc::visible::Visible;
use crate::quota::Quota;
use crate::rows::RevisionCounter;
use crate::tuning::APPLY;
use crate::{KeyRange, KvError, KvResult};

/// A transaction gets one budget for this many operations. It is part of machine version 7.
const OPS_PER_BUDGET: u64 = 128;
/// The cost of writing the rows of a put.
const PUT: Work = Work::rows(5);
/// The budget multiplier of a read-only transaction, which delays no other.
pub(crate) const READ_ONLY_TIMES: u64 = 100;

/// The work that a transaction would take in this state:
///
/// - a row for each comparison and operation in either branch, and one more for each enclosing transaction;
/// - the rows and bytes that its comparisons read, up to the first key for which one is false;
/// - the rows and bytes of all keys in the ranges that it reads, regardless of `limit` and `count_only`; at an earlier
///   revision, also those of deleted keys and of the history;
/// - for each put, the key's record and five more rows, and the record's bytes again if the value is kept;
/// - 32 rows for each comparison or read of more than one key.
///
/// Deleted keys do not count. A [small](TxnRequest::is_small) transaction costs nothing.
///
/// # Errors
/// [`KvError::TooMuchWork`], or the transaction is not valid.
pub fn txn_work(state: &(impl StateRef + ?Sized), txn: &TxnRequest) -> KvResult<Work> {
    let quota = HistoryState::read(state).map(|history| history.quota).unwrap_or_default();
    let work_max = work_max_for(txn, quota);
    check_size(txn, work_max)?;
    txn.check_within(quota.txn_ops_max())?;
    plan_within(state, RevisionCounter::read(state).unwrap_or_default(), txn, work_max).map(|(_, work)| work)
}

impl TxnRequest {
    /// Whether the transaction's shape bounds its work: it has at most eight comparisons and operations, and reads only
    /// the current values of single keys.
    pub fn is_small(&self) -> bool {
        let reads_one = |request: &Option<Request>| match request {
            Some(Request::Range(range)) => range.range_end.is_empty() && range.revision <= 0,
            Some(Request::Txn(_)) => false,
            _ => true,
        };
        !APPLY.txn_small_parts.is_exceeded_by(self.compare.len() + self.success.len() + self.failure.len())
            && self.compare.iter().all(|compare| compare.range_end.is_empty())
            && self.success.iter().chain(&self.failure).all(|op| reads_one(&op.request))
    }

    /// The work of validating the transaction, regardless of the state.
    pub fn size(&self) -> Work {
        Work::rows(self.parts(1))
    }

    /// The lowest [`txn_ops_max`](crate::Settings::txn_ops_max) that admits the transaction.
    fn ops_needed(&self) -> usize {
        let nested = self.success.iter().chain(&self.failure).filter_map(|op| match &op.request {
            Some(Request::Txn(inner)) => Some(inner.ops_needed()),
            _ => None,
        });
        self.compare.len().max(self.success.len()).max(self.failure.len()) + nested.max().unwrap_or(0)
    }

    fn parts(&self, depth: u64) -> u64 {
        let inner = self.success.iter().chain(&self.failure).map(|op| match &op.request {
            Some(Request::Txn(inner)) => depth + inner.parts(depth + 1),
            _ => depth,
        });
        self.compare.len() as u64 * depth + inner.sum::<u64>()
    }
}

/// A transaction that needs a raised [`txn_ops_max`](crate::Settings::txn_ops_max) gets the budgets of the transactions
/// into which it could be split. Otherwise raising that limit would not admit it.
pub(crate) fn work_max_for(txn: &TxnRequest, quota: Quota) -> Work {
    let ops = (txn.ops_needed() as u64).min(quota.txn_ops_max().into());
    let budgets = ops.div_ceil(OPS_PER_BUDGET).max(1);
    let Work { rows, bytes } = quota.work_max();
    Work { rows: rows.saturating_mul(budgets), bytes: bytes.saturating_mul(budgets) }
}

/// Rejects a transaction whose validation alone would exceed the budget.
pub(crate) fn check_size(txn: &TxnRequest, work_max: Work) -> KvResult<()> {
    if txn.is_small() || !txn.size().exceeds(work_max) { Ok(()) } else { Err(KvError::TooMuchWork) }
}

/// The plan of a transaction, and its work.
pub(crate) fn plan_within<'a>(
    state: &(impl StateRef + ?Sized),
    current: RevisionCounter,
    txn: &'a TxnRequest,
    work_max: Work,
) -> KvResult<(TxnPlan<'a>, Work)> {
    if txn.is_small() {
        return Ok((plan(state, &MeteredState::new(state, Work::UNLIMITED), current, txn), Work::default()));
    }
    let metered = MeteredState::new(state, work_max);
    metered.charge(txn.size());
    let plan = plan(state, &metered, current, txn);
    charge(state, &metered, &plan, &mut BTreeSet::new());
    probe!("txn: the work is exactly at the budget", metered.used().rows == work_max.rows);
    if metered.is_exhausted() { Err(KvError::TooMuchWork) } else { Ok((plan, metered.used())) }
}

/// Charges for what the plan's operations will read. `put` collects the keys that they put.
fn charge<'a, S: StateRef + ?Sized>(
    state: &S,
    metered: &MeteredState<'_, S>,
    plan: &TxnPlan<'a>,
    put: &mut BTreeSet<&'a Bytes>,
) {
    for step in plan.steps.iter().take_while(|_| !metered.is_exhausted()) {
        match step {
            TxnStep::Nested(inner) => charge(state, metered, inner, put),
            TxnStep::Op(Request::Range(range)) => charge_range(state, metered, range, put),
            TxnStep::Op(Request::Put(request)) => {
                let kept = stored_record(metered, &request.key).filter(|_| request.ignore_value);
                metered.charge(Work { bytes: kept.map_or(0, |kept| kept.value.len() as u64), ..PUT });
                put.insert(&request.key);
            }
            TxnStep::Op(Request::DeleteRange(_) | Request::Txn(_)) => {}
        }
    }
}

fn charge_range<S: StateRef + ?Sized>(
    state: &S,
    metered: &MeteredState<'_, S>,
    range: &RangeRequest,
    put: &BTreeSet<&Bytes>,
) {
    let keys = range.key_range();
    let current = RevisionCounter::read(state).unwrap_or_default();
    if !matches!(keys, KeyRange::Key(_)) {
        metered.charge(SCAN);
        // The read also visits the transaction's earlier puts.
        let mut own = put.range::<&Bytes, _>(keys.first()..).take_while(|key| keys.contains(key));
        own.all(|key| metered.charge(Work::row(key.len())));
    }
    match u64::try_from(range.revision) {
        Ok(at @ 1..) if check_revision(state, current.revision, range.revision).is_ok() => {
            each_key(metered, &keys, &mut |now| {
                record_as_of(metered, at, now);
                true
            });
        }
        _ => Visible::with(state, current).metered(metered).each_key(&keys, &mut |_, _| true),
    }
}
