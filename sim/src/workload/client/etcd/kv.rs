//! etcd's `KV` service.

use std::time::Duration;

use futures_util::stream;
use model::api::kv::{
    Compare, Delete, KeyValue, KvRequest, KvResponse, Malformed, Operand, Put, Range, RangeResult, Txn, TxnOp,
};
use model::api::{KeyRange, Rejection, Response};
use model::call::{Outcome, Protocol};
use model::text::or_none;
use openraft_rt::AsyncRuntime;
use quorate_sim::platform::SimRuntime;

use super::message::{Fields, Message};
use super::transport::{Method, call, open};
use crate::workload::client::exchange::Exchange;

const RANGE: Method = ("etcdserverpb.KV/Range", "kv/range");
const RANGE_STREAM: Method = ("etcdserverpb.KV/RangeStream", "");
const PUT: Method = ("etcdserverpb.KV/Put", "kv/put");
const DELETE: Method = ("etcdserverpb.KV/DeleteRange", "kv/deleterange");
const TXN: Method = ("etcdserverpb.KV/Txn", "kv/txn");
const COMPACT: Method = ("etcdserverpb.KV/Compact", "kv/compaction");

/// A slow reader pauses after this many chunks.
const PAUSES_MAX: usize = 3;

pub(super) fn supports(request: &KvRequest, protocol: Protocol) -> bool {
    use KvRequest::*;
    match request {
        Range(_) | Put(_) | Delete(_) | Txn(_) | Compact { .. } => true,
        Get(_) | Set(_) | Remove { .. } | List(_) | History(_) | Malformed(self::Malformed::Rest { .. }) => false,
        RangeStream { .. } | Malformed(_) => protocol == Protocol::Grpc,
    }
}

pub(super) async fn send(exchange: &Exchange, request: &KvRequest) -> Result<KvResponse, Outcome> {
    let (method, message, decode): (_, _, fn(&Fields) -> KvResponse) = match request {
        KvRequest::Range(range) => (RANGE, range_request(range), |it| KvResponse::Range(range_response(it))),
        KvRequest::RangeStream { range, pause_ms } => return range_stream(exchange, range, *pause_ms).await,
        KvRequest::Put(put) => (PUT, put_request(put), put_response),
        KvRequest::Delete(delete) => (DELETE, delete_request(delete), delete_response),
        KvRequest::Txn(txn) => (TXN, txn_request(txn), txn_response),
        KvRequest::Compact { revision, physical } => {
            let message = Message::new().int((1, "revision"), *revision).bool((2, "physical"), *physical);
            (COMPACT, message, |it| KvResponse::Compact { revision: it.revision() })
        }
        KvRequest::Malformed(malformed) => return Err(send_malformed(exchange, *malformed).await),
        _ => unreachable!("only REST has this request"),
    };
    let response = call(exchange, method, message).await?;
    check_header(exchange, &response).map(|()| decode(&response))
}

/// Records the chunks but the last as messages, and returns all of them merged.
async fn range_stream(exchange: &Exchange, range: &Range, pause_ms: u64) -> Result<KvResponse, Outcome> {
    let mut responses = open(exchange, RANGE_STREAM, stream::iter([range_request(range)])).await;
    let mut kvs = Vec::new();
    let mut chunks = 0;
    while let Some(chunk) = responses.next().await?.and_then(|it| it.message((1, "range_response"))) {
        let found = range_response(&chunk);
        kvs.extend_from_slice(&found.kvs);
        if found.revision != 0 && responses.next().await?.is_none() {
            return check_header(exchange, &chunk).map(|()| KvResponse::Range(RangeResult { kvs, ..found }));
        } else if (found.revision, found.more, found.count) != (0, false, 0) {
            break;
        }
        exchange.receive(Response::Kv(KvResponse::Range(found)));
        chunks += 1;
        if pause_ms > 0 && chunks <= PAUSES_MAX {
            SimRuntime::sleep(Duration::from_millis(pause_ms)).await;
        }
    }
    Err(Outcome::Unexpected("exactly the last chunk must have the header, `more` and `count`".to_owned()))
}

async fn send_malformed(exchange: &Exchange, malformed: Malformed) -> Outcome {
    let range = keys(&KeyRange::key("a/0"));
    let (method, message) = match malformed {
        Malformed::UnknownSortOrder => (RANGE, range.int((5, "sort_order"), 3)),
        Malformed::UnknownSortTarget => (RANGE, range.int((6, "sort_target"), 5)),
        Malformed::EmptyTxnOp => (TXN, Message::new().messages((3, "failure"), [Message::new()])),
        Malformed::Rest { .. } => unreachable!("only REST has this request"),
    };
    match call(exchange, method, message).await {
        Ok(response) => Outcome::Unexpected(response.to_string()),
        // etcd has this error for it, too.
        Err(Outcome::Rejected(Rejection::KeyNotFound)) if method == TXN => Outcome::Rejected(Rejection::Malformed),
        Err(outcome) => outcome,
    }
}

fn check_header(exchange: &Exchange, response: &Fields) -> Result<(), Outcome> {
    let header = response.message((1, "header"));
    let is_valid = header.as_ref().is_some_and(|header| {
        header.uint((1, "cluster_id")) == exchange.server.public_ids().cluster
            && header.uint((2, "member_id")) != 0
            && header.uint((4, "raft_term")) != 0
    });
    if is_valid { Ok(()) } else { Err(Outcome::Unexpected(format!("the header is {}", or_none(header)))) }
}

fn keys(range: &KeyRange) -> Message {
    Message::new().bytes((1, "key"), &range.key).bytes((2, "range_end"), &range.end)
}

fn range_request(range: &Range) -> Message {
    keys(&range.range)
        .int((3, "limit"), range.limit)
        .int((4, "revision"), range.revision)
        .enumeration((5, "sort_order"), range.sort_order as usize, &["NONE", "ASCEND", "DESCEND"])
        .enumeration((6, "sort_target"), range.sort_target as usize, &["KEY", "VERSION", "CREATE", "MOD", "VALUE"])
        .bool((7, "serializable"), range.serializable)
        .bool((8, "keys_only"), range.keys_only)
        .bool((9, "count_only"), range.count_only)
        .int((10, "min_mod_revision"), range.min_mod_revision)
        .int((11, "max_mod_revision"), range.max_mod_revision)
        .int((12, "min_create_revision"), range.min_create_revision)
        .int((13, "max_create_revision"), range.max_create_revision)
}

fn put_request(put: &Put) -> Message {
    Message::new()
        .bytes((1, "key"), &put.key)
        .bytes((2, "value"), &put.value)
        .int((3, "lease"), put.lease)
        .bool((4, "prev_kv"), put.prev_kv)
        .bool((5, "ignore_value"), put.ignore_value)
        .bool((6, "ignore_lease"), put.ignore_lease)
}

fn delete_request(delete: &Delete) -> Message {
    keys(&delete.range).bool((3, "prev_kv"), delete.prev_kv)
}

fn txn_request(txn: &Txn) -> Message {
    let op = |op: &TxnOp| match op {
        TxnOp::Range(range) => Message::new().message((1, "request_range"), range_request(range)),
        TxnOp::Put(put) => Message::new().message((2, "request_put"), put_request(put)),
        TxnOp::Delete(delete) => Message::new().message((3, "request_delete_range"), delete_request(delete)),
        TxnOp::Txn(txn) => Message::new().message((4, "request_txn"), txn_request(txn)),
    };
    Message::new()
        .messages((1, "compare"), txn.compare.iter().map(compare))
        .messages((2, "success"), txn.success.iter().map(op))
        .messages((3, "failure"), txn.failure.iter().map(op))
}

fn compare(compare: &Compare) -> Message {
    let (target, message) = match &compare.operand {
        Operand::Version(version) => (0, Message::new().int((4, "version"), *version)),
        Operand::CreateRevision(revision) => (1, Message::new().int((5, "create_revision"), *revision)),
        Operand::ModRevision(revision) => (2, Message::new().int((6, "mod_revision"), *revision)),
        Operand::Value(value) => (3, Message::new().bytes((7, "value"), value)),
        Operand::Lease(lease) => (4, Message::new().int((8, "lease"), *lease)),
    };
    message
        .enumeration((1, "result"), compare.result as usize, &["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
        .enumeration((2, "target"), target, &["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])
        .bytes((3, "key"), &compare.range.key)
        .bytes((64, "range_end"), &compare.range.end)
}

pub(super) fn key_value(kv: &Fields) -> KeyValue {
    KeyValue {
        key: kv.bytes((1, "key")),
        create_revision: kv.int((2, "create_revision")),
        mod_revision: kv.int((3, "mod_revision")),
        version: kv.int((4, "version")),
        value: kv.bytes((5, "value")),
        lease: kv.int((6, "lease")),
    }
}

fn range_response(it: &Fields) -> RangeResult {
    let kvs = it.messages((2, "kvs")).iter().map(key_value).collect();
    RangeResult { revision: it.revision(), kvs, more: it.bool((3, "more")), count: it.int((4, "count")) }
}

fn put_response(it: &Fields) -> KvResponse {
    KvResponse::Put { revision: it.revision(), prev_kv: it.message((2, "prev_kv")).as_ref().map(key_value) }
}

fn delete_response(it: &Fields) -> KvResponse {
    let prev_kvs = it.messages((3, "prev_kvs")).iter().map(key_value).collect();
    KvResponse::Delete { revision: it.revision(), deleted: it.int((2, "deleted")), prev_kvs }
}

fn txn_response(it: &Fields) -> KvResponse {
    let op = |op: &Fields| {
        None.or_else(|| Some(KvResponse::Range(range_response(&op.message((1, "response_range"))?))))
            .or_else(|| Some(put_response(&op.message((2, "response_put"))?)))
            .or_else(|| Some(delete_response(&op.message((3, "response_delete_range"))?)))
            .or_else(|| Some(txn_response(&op.message((4, "response_txn"))?)))
    };
    let responses = it.messages((3, "responses")).iter().map(|it| op(it).expect("a response is not empty")).collect();
    KvResponse::Txn { revision: it.revision(), succeeded: it.bool((2, "succeeded")), responses }
}
