//! The transactions of each operation.

use bytes::Bytes;
use quorate_kv::KvCommand;
use quorate_kv::api::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Operand, PutRequest, RangeRequest, Request, RequestOp,
    TxnRequest,
};

use super::limits::{BATCH_KEYS, FIXED_KEYS, VALUE_BYTES};
use super::op::{KeySet, Op, ScanMode, ScanTxn};

/// The rows that the budget counts for a put, and for starting a scan: see [`quorate_kv::txn_work`].
const PUT_ROWS: u64 = 7;
const SCAN_ROWS: u64 = 32;

pub(super) fn put_own(op: &Op) -> TxnRequest {
    txn([put(op, op.own_key(), 0)])
}

pub(super) fn batches(op: &Op, keys: &KeySet, lease: i64) -> Vec<TxnRequest> {
    let numbers: Vec<_> = keys.numbers().collect();
    let batch = |numbers: &[u32]| txn(numbers.iter().map(|number| put(op, keys.key(*number), lease)));
    numbers.chunks(BATCH_KEYS as usize).map(batch).collect()
}

pub(super) fn delete(keys: &KeySet) -> TxnRequest {
    let (key, range_end) = keys.bounds();
    txn([Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })])
}

/// The data keys and the fixed keys.
pub(super) fn all_keys(revision: u64) -> RangeRequest {
    RangeRequest { key: "d".into(), range_end: "g".into(), revision: revision.cast_signed(), ..RangeRequest::default() }
}

/// A transaction with the fewest ranges of fixed keys that together count exactly `rows`.
pub(super) fn scan(op: &Op, ScanTxn { rows, mode, is_nested, .. }: ScanTxn) -> TxnRequest {
    let (rows, overhead) = (rows - PUT_ROWS - u64::from(is_nested), SCAN_ROWS + 1 + u64::from(is_nested));
    let ranges = rows.div_ceil(overhead + u64::from(FIXED_KEYS));
    let (keys, mut scans) = (rows - ranges * overhead, TxnRequest::default());
    for number in 0..ranges {
        let (key, range_end) = KeySet::Fixed(0..((keys + number) / ranges) as u32).bounds();
        let range = RangeRequest { key, range_end, limit: 1, ..RangeRequest::default() };
        match mode {
            ScanMode::Compare => scans.compare.push(all_exist(range)),
            ScanMode::Count => scans.success.push(Request::Range(RangeRequest { count_only: true, ..range }).into()),
            ScanMode::FirstKey => scans.success.push(Request::Range(range).into()),
            ScanMode::AtRevision(at) => {
                scans.success.push(Request::Range(RangeRequest { revision: at.cast_signed(), ..range }).into())
            }
        }
    }
    let mut whole = if is_nested { txn([Request::Txn(scans)]) } else { scans };
    whole.success.push(put(op, op.own_key(), 0).into());
    whole
}

pub(super) fn txn(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    TxnRequest { success: requests.into_iter().map(RequestOp::from).collect(), ..TxnRequest::default() }
}

pub(super) fn describe(command: &Bytes) -> String {
    match KvCommand::decode(command) {
        Ok(KvCommand::Txn(TxnRequest { compare, success, .. })) => {
            let (conditions, operations, last) =
                (compare.len(), success.len(), success.last().and_then(|op| op.request.as_ref()));
            format!(
                "a transaction with {conditions} conditions and {operations} operations, of which the last is {last:?}"
            )
        }
        Ok(decoded) => format!("{decoded:?}"),
        Err(_) => format!("a command of {} B", command.len()),
    }
}

fn put(op: &Op, key: Bytes, lease: i64) -> Request {
    let value = format!("{:0VALUE_BYTES$x}", op.id()).into();
    Request::Put(PutRequest { key, value, lease, ..PutRequest::default() })
}

fn all_exist(RangeRequest { key, range_end, .. }: RangeRequest) -> Compare {
    let (result, target) = (CompareResult::Greater.into(), CompareTarget::Version.into());
    Compare { result, target, key, operand: Some(Operand::Version(0)), range_end }
}
