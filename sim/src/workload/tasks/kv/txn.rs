//! Transactions: those of Kubernetes, and random ones.

use model::api::KeyRange;
use model::api::kv::{Compare, CompareResult, Delete, KvRequest, Operand, Put, Range, Txn, TxnOp};

use super::flow::compare_or_get;
use crate::workload::features::Feature;
use crate::workload::tasks::{Draw, Task};

const NESTING_MAX: u32 = 2;

pub(crate) fn draw_txn(draw: &mut Draw<'_>) -> Option<Task> {
    let txn = match draw.rng.below(10) {
        0..4 => as_kubernetes(draw),
        4 => only_reads(draw),
        _ => random(draw, if draw.is_rest() { 0 } else { NESTING_MAX }),
    };
    Some(KvRequest::Txn(txn).into())
}

/// Creates a key that the client does not know. Otherwise updates or deletes it, or reads it if it has changed.
pub(super) fn as_kubernetes(draw: &mut Draw<'_>) -> Txn {
    let key = draw.key();
    let lease = if draw.chance(250) { draw.lease() } else { 0 };
    let seen = draw.seen(&key).mod_revision;
    let op = if seen > 0 && draw.chance(draw.workload.delete_per_mille) {
        TxnOp::Delete(Delete { range: KeyRange::key(key.clone()), prev_kv: false })
    } else {
        TxnOp::Put(Put { key: key.clone(), value: draw.value(), lease, ..Put::default() })
    };
    let mut txn = compare_or_get(key, Operand::ModRevision(seen), op);
    txn.failure.retain(|_| seen > 0);
    txn
}

/// It is serializable only if all of its ranges are.
fn only_reads(draw: &mut Draw<'_>) -> Txn {
    let compare = compares(draw);
    let is_stale = !draw.is_rest() && draw.is_stale();
    let [success, failure] = [(); 2].map(|()| {
        let count = draw.rng.below(3);
        (0..count).map(|_| TxnOp::Range(Range { serializable: is_stale && draw.chance(850), ..range(draw) })).collect()
    });
    Txn { compare, success, failure }
}

fn random(draw: &mut Draw<'_>, nesting: u32) -> Txn {
    Txn { compare: compares(draw), success: branch(draw, 5, nesting), failure: branch(draw, 2, nesting) }
}

/// Leaves out an operation that would change a key again, unless the request is to be invalid.
fn branch(draw: &mut Draw<'_>, ops_max: u64, nesting: u32) -> Vec<TxnOp> {
    let mut ops = Vec::new();
    for _ in 0..draw.rng.below(ops_max + 1) {
        ops.push(match draw.rng.below(10) {
            0..3 => TxnOp::Range(range(draw)),
            3 | 4 => TxnOp::Delete(draw.delete()),
            5 if nesting > 0 => TxnOp::Txn(random(draw, nesting - 1)),
            _ => TxnOp::Put(draw.put()),
        });
        if KvRequest::Txn(Txn::of(ops.clone())).validate().is_err() && !(draw.has(Feature::Invalid) && draw.chance(100))
        {
            ops.pop();
        }
    }
    ops
}

fn range(draw: &mut Draw<'_>) -> Range {
    let is_past = !draw.is_rest() && draw.has(Feature::History) && draw.chance(150);
    let range = draw.any_range();
    Range { revision: if is_past { draw.past_revision() } else { range.revision }, ..range }
}

fn compares(draw: &mut Draw<'_>) -> Vec<Compare> {
    (0..draw.one_of(&[0, 1, 1, 2])).map(|_| compare(draw)).collect()
}

fn compare(draw: &mut Draw<'_>) -> Compare {
    let key = draw.key();
    let seen = draw.seen(&key);
    let operand = match draw.rng.below(6) {
        0 => Operand::Version(seen.version),
        1 => Operand::CreateRevision(seen.create_revision),
        2 => Operand::ModRevision(seen.mod_revision),
        3 => Operand::ModRevision(draw.past_revision()),
        4 => Operand::Value(seen.value),
        _ => Operand::Lease(if draw.chance(500) { seen.lease } else { draw.lease() }),
    };
    let range = if draw.chance(400) { draw.range() } else { KeyRange::key(key) };
    Compare { range, result: draw.one_of(&CompareResult::ALL), operand }
}
