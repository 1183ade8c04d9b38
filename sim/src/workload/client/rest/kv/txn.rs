//! The JSON of `POST /txn`.

use model::api::KeyRange;
use model::api::kv::{Compare, CompareResult, Delete, KvResponse, Operand, Put, Range, RangeResult, Txn, TxnOp};
use serde_json::{Value, json};

use super::item::{base64_field, key_value, lease_text, list_of, value_field};
use crate::workload::client::rest::transport::encoded;

/// `None` if only etcd's API can express the transaction.
pub(super) fn request(txn: &Txn) -> Option<Value> {
    let ops = |ops: &[TxnOp]| ops.iter().map(op).collect::<Option<Vec<_>>>();
    let compares = txn.compare.iter().map(compare).collect::<Option<Vec<_>>>()?;
    Some(json!({"if": compares, "then": ops(&txn.success)?, "else": ops(&txn.failure)?}))
}

fn compare(Compare { range, result, operand }: &Compare) -> Option<Value> {
    let key = if range.is_single_key() { range.key.clone() } else { range.as_prefix()? };
    let mut json = json!({"key": encoded(&key), "prefix": !range.is_single_key()});
    let number = |number: &i64| u64::try_from(*number).ok().map(Value::from);
    let (field, value) = match (operand, result) {
        (Operand::CreateRevision(0), CompareResult::Equal | CompareResult::NotEqual) => {
            json["exists"] = (*result == CompareResult::NotEqual).into();
            return Some(json);
        }
        (Operand::Version(version), _) => ("version", number(version)?),
        (Operand::CreateRevision(revision), _) => ("create_revision", number(revision)?),
        (Operand::ModRevision(revision), _) => ("mod_revision", number(revision)?),
        // The server refuses to order a number as bytes.
        (Operand::Value(value), CompareResult::Less | CompareResult::Greater) if value_field(value).1.is_number() => {
            base64_field(value)
        }
        (Operand::Value(value), _) => value_field(value),
        (Operand::Lease(lease), _) => ("lease", lease_text(*lease).unwrap_or_else(|| "0".to_owned()).into()),
    };
    json[field] = value;
    json["op"] = ["==", ">", "<", "!="][*result as usize].into();
    Some(json)
}

fn op(op: &TxnOp) -> Option<Value> {
    let keys = |range: &KeyRange| {
        if range.is_single_key() {
            Some(json!({"key": encoded(&range.key)}))
        } else {
            Some(json!({"prefix": encoded(&range.as_prefix()?)}))
        }
    };
    match op {
        TxnOp::Range(get) if *get == Range { limit: get.limit.clamp(0, 1000), ..Range::of(get.range.clone()) } => {
            let mut json = keys(&get.range)?;
            json["limit"] = (get.limit > 0).then_some(get.limit).into();
            Some(json!({"get": json}))
        }
        TxnOp::Put(Put { key, value, lease, prev_kv: false, ignore_value: false, ignore_lease: false }) => {
            let (field, value) = value_field(value);
            Some(json!({"put": {"key": encoded(key), field: value, "lease": lease_text(*lease)}}))
        }
        TxnOp::Delete(Delete { range, prev_kv: false }) => {
            let mut json = keys(range)?;
            json["all"] = (*range == KeyRange::all()).into();
            Some(json!({"delete": json}))
        }
        _ => None,
    }
}

/// The results have no revisions. As in etcd, those before the first change get the previous revision.
pub(super) fn response(json: &Value) -> Option<KvResponse> {
    let is_change = |result: &Value| result["put"].is_object() || result["delete"]["count"].as_i64() > Some(0);
    let last = json["revision"].as_i64()?;
    let mut revision = last - i64::from(json["results"].as_array()?.iter().any(is_change));
    let responses = list_of(&json["results"], |result| {
        revision = if is_change(result) { last } else { revision };
        let (name, result) = result.as_object()?.iter().next()?;
        let count = result["count"].as_i64();
        Some(match name.as_str() {
            "get" => {
                let kvs = list_of(&result["items"], key_value)?;
                let more = result["more"].as_bool()?;
                KvResponse::Range(RangeResult { revision, kvs, more, count: count? })
            }
            "put" => KvResponse::Put { revision, prev_kv: None },
            "delete" => KvResponse::Delete { revision, deleted: count?, prev_kvs: Vec::new() },
            _ => return None,
        })
    })?;
    Some(KvResponse::Txn { revision: last, succeeded: json["succeeded"].as_bool()?, responses })
}
