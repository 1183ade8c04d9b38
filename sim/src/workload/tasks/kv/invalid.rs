//! Requests that the server must reject in any state, and some that it must just accept.

use model::api::kv::{Delete, Format, Get, KvRequest, Malformed, Put, Range, Set, Txn, TxnOp};
use model::api::{ByteString, KeyRange};

use crate::workload::tasks::Draw;

const QUERY: &str = "invalid-query";
const REQUEST: &str = "invalid-request";
/// Documents with escapes. The second has a lone surrogate, so listings show it in base64.
const ESCAPED: [&str; 2] = [r#""\"\n""#, r#""\ud83d\ude00\ud800""#];
/// One level more than a document may have.
const TOO_DEEP: &str = concat!(
    "[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[",
    "]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]",
);

/// The method and target, the headers, the body, and the type of the problem.
type RawRequest = (&'static str, &'static [(&'static str, &'static str)], &'static str, &'static str);

const MALFORMED: &[RawRequest] = &[
    ("GET /kv/a/%3", &[], "", "invalid-key"),
    ("GET /kv/a/0?revision=0", &[], "", QUERY),
    ("GET /kv/a/0?consistency=weak", &[], "", QUERY),
    ("GET /kv/a/0?consistency=stale&consistency=stale", &[], "", QUERY),
    ("GET /kv/a/0", &[("if-match", "1")], "", REQUEST),
    ("GET /kv?limit=0", &[], "", QUERY),
    ("GET /kv?limit=1001", &[], "", QUERY),
    ("GET /kv?keys_only=1", &[], "", QUERY),
    ("GET /kv?delimiter=", &[], "", QUERY),
    ("GET /kv?after=~6", &[], "", QUERY),
    ("GET /kv?after=~61.2&revision=3", &[], "", QUERY),
    ("GET /history/a/0?before=0", &[], "", QUERY),
    ("PUT /kv/a/0", &[], "text", "invalid-json"),
    ("PUT /kv/a/0", &[], "1 2", "invalid-json"),
    ("PUT /kv/a/0", &[], "\u{feff}1", "invalid-json"),
    ("PUT /kv/a/0", &[], TOO_DEEP, "invalid-json"),
    ("PUT /kv/a/0?ttl=0", &[], "1", QUERY),
    ("PUT /kv/a/0?ttl=1&lease=1", &[], "1", QUERY),
    ("PUT /kv/a/0?lease=0", &[], "1", QUERY),
    ("PUT /kv/a/0?revision=1", &[], "1", QUERY),
    ("PUT /kv/a/0", &[("if-match", "*"), ("if-none-match", "*")], "1", REQUEST),
    ("PUT /kv/a/0", &[("if-none-match", "\"*\"")], "1", REQUEST),
    ("PUT /kv/a/0", &[("if-unmodified-since", "Thu, 01 Jan 1970 00:00:00 GMT")], "1", REQUEST),
    ("PUT /kv/a/0", &[("content-range", "bytes 0-0/2")], "1", REQUEST),
    ("PUT /kv/a/0", &[("content-encoding", "gzip")], "1", REQUEST),
    ("DELETE /kv/a/0?prefix=a", &[], "", QUERY),
    ("PUT /kv/a/0", &[("idempotency-key", "\"\"")], "1", REQUEST),
    ("PUT /kv/a/0", &[("idempotency-key", "a"), ("idempotency-key", "b")], "1", REQUEST),
    ("DELETE /kv", &[], "", QUERY),
    ("DELETE /kv?prefix=a&all=true", &[], "", QUERY),
    ("DELETE /kv?prefix=a", &[("if-match", "*")], "", REQUEST),
    ("POST /kv/a/0", &[], "1", "method-not-allowed"),
    ("POST /txn", &[], "[]", REQUEST),
    ("POST /txn", &[], r#"{"than": []}"#, REQUEST),
    ("POST /txn", &[], r#"{"if": [{"key": "a/0"}]}"#, REQUEST),
    ("POST /txn", &[], r#"{"if": [{"key": "a/0", "op": "<", "exists": true}]}"#, REQUEST),
    ("POST /txn", &[], r#"{"then": [{"put": {"key": "a/0"}}]}"#, REQUEST),
    ("POST /txn", &[], r#"{"then": [{"put": {"key": "a/0", "value_base64": "A"}}]}"#, REQUEST),
    ("POST /txn", &[], r#"{"then": [{"put": {"key": "a/0", "value": 1, "value_base64": "MQ=="}}]}"#, REQUEST),
    ("POST /txn", &[], r#"{"then": [{"get": {"key": "a/0", "prefix": "a"}}]}"#, REQUEST),
    ("POST /txn", &[], r#"{"then": [{"get": {"prefix": "a", "limit": 0}}]}"#, REQUEST),
    ("POST /txn", &[], r#"{"then": [{"delete": {"prefix": ""}}]}"#, REQUEST),
];

pub(super) fn draw(draw: &mut Draw<'_>) -> KvRequest {
    // The second length is the longest valid one.
    let key = ByteString::from(&format!("a/{}", "k".repeat(4095))[..draw.one_of(&[0, 4096, 4097])]);
    let put = match draw.rng.below(3) {
        0 => Put { key: key.clone(), ..draw.put() },
        1 => Put { value: draw.value(), ignore_value: true, ..draw.put() },
        _ => Put { lease: 1, ignore_lease: true, ..draw.put() },
    };
    match (draw.is_rest(), draw.rng.below(8)) {
        (true, 0) => KvRequest::Get(Get { key, ..draw.get() }),
        (true, 1) => KvRequest::Set(Set { key, ..draw.set() }),
        (true, 2) => KvRequest::Set(Set { value: draw.one_of(&ESCAPED).into(), format: Format::Json, ..draw.set() }),
        (true, _) => {
            let (line, headers, body, problem) = draw.one_of(MALFORMED);
            KvRequest::Malformed(Malformed::Rest { line, headers, body, problem })
        }
        (false, 0) => KvRequest::Range(Range::of(KeyRange { key, end: draw.one_of(&["", "b"]).into() })),
        (false, 1) => KvRequest::Delete(Delete { range: KeyRange::key(key), prev_kv: false }),
        (false, 2 | 3) => KvRequest::Put(put),
        (false, 4 | 5) => KvRequest::Txn(Txn { failure: vec![TxnOp::Put(put)], ..Txn::of([TxnOp::Put(draw.put())]) }),
        (false, _) => {
            let all = [Malformed::UnknownSortOrder, Malformed::UnknownSortTarget, Malformed::EmptyTxnOp];
            KvRequest::Malformed(draw.one_of(&all))
        }
    }
}
