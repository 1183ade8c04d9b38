//! The plan of a transaction: the branches that it takes at every level. All comparisons see the initial state.

use quorate_core::{MeteredState, StateRef, Work};

use crate::KeyRange;
use crate::api::{Compare, CompareResult, CompareTarget, Operand, Request, RequestOp, TxnRequest};
use crate::mvcc::range::EachRecord;
use crate::mvcc::record::Record;
use crate::mvcc::visible::Visible;
use crate::rows::RevisionCounter;

/// The cost of starting a scan.
pub(crate) const SCAN: Work = Work::rows(32);

pub(crate) struct TxnPlan<'a> {
    pub(crate) succeeded: bool,
    pub(crate) steps: Vec<TxnStep<'a>>,
}

pub(crate) enum TxnStep<'a> {
    Op(&'a Request),
    Nested(TxnPlan<'a>),
}

/// Evaluates the comparisons. The result is meaningless if they exhaust the meter.
pub(crate) fn plan<'a, S: StateRef + ?Sized>(
    state: &S,
    meter: &MeteredState<'_, S>,
    current: RevisionCounter,
    txn: &'a TxnRequest,
) -> TxnPlan<'a> {
    plan_with(txn, &|compare| holds(state, meter, current, compare))
}

/// Selects the branches with `holds`, which evaluates a comparison.
pub(super) fn plan_with<'a>(txn: &'a TxnRequest, holds: &impl Fn(&Compare) -> bool) -> TxnPlan<'a> {
    let succeeded = txn.compare.iter().all(holds);
    let ops = if succeeded { &txn.success } else { &txn.failure };
    let step = |op: &'a RequestOp| match op.request.as_ref()? {
        Request::Txn(inner) => Some(TxnStep::Nested(plan_with(inner, holds))),
        request => Some(TxnStep::Op(request)),
    };
    TxnPlan { succeeded, steps: ops.iter().filter_map(step).collect() }
}

fn holds<S: StateRef + ?Sized>(
    state: &S,
    meter: &MeteredState<'_, S>,
    current: RevisionCounter,
    compare: &Compare,
) -> bool {
    if !compare.range_end.is_empty() {
        meter.charge(SCAN);
    }
    let range = KeyRange::new(&compare.key, &compare.range_end);
    holds_for_all(compare, |each| Visible::with(state, current).metered(meter).each_key(&range, each))
}

/// Whether a comparison holds for all keys that `records` yields, or for a missing key if there is none.
pub(super) fn holds_for_all(compare: &Compare, records: impl FnOnce(EachRecord<'_>)) -> bool {
    let mut any = false;
    let mut all = true;
    records(&mut |_, record| {
        any = true;
        all = holds_for(compare, Some(&record));
        all
    });
    if any { all } else { holds_for(compare, None) }
}

fn holds_for(compare: &Compare, record: Option<&Record>) -> bool {
    let number = match (compare.target(), &compare.operand) {
        (CompareTarget::Version, Some(Operand::Version(number)))
        | (CompareTarget::Create, Some(Operand::CreateRevision(number)))
        | (CompareTarget::Mod, Some(Operand::ModRevision(number)))
        | (CompareTarget::Lease, Some(Operand::Lease(number))) => *number,
        _ => 0,
    };
    let ordering = match (compare.target(), record) {
        // A missing key has no value, so every comparison of it is false. Its other fields are 0.
        (CompareTarget::Value, None) => return false,
        (_, None) => 0.cmp(&number),
        (CompareTarget::Value, Some(record)) => match &compare.operand {
            Some(Operand::Value(value)) => record.read_value().cmp(value),
            _ => record.value.len().cmp(&0),
        },
        (CompareTarget::Version, Some(record)) => record.version.cast_signed().cmp(&number),
        (CompareTarget::Create, Some(record)) => record.create_revision.cast_signed().cmp(&number),
        (CompareTarget::Mod, Some(record)) => record.at.main.cast_signed().cmp(&number),
        (CompareTarget::Lease, Some(record)) => record.lease.cmp(&number),
    };
    match compare.result() {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
        CompareResult::NotEqual => ordering.is_ne(),
    }
}
