//! Sends seeded, malformed requests to every route. Nothing may panic, only blocking methods may wait, and every
//! response must be well-formed.
//!
//! No request contains a URL, so the node dials nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt;
use prost::encoding::encode_varint;
use quorate::{Node, NodeConfig};
use quorate_kv::Kv;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use serde_json::{Deserializer, Value, json};
use tokio::time::timeout;
use tonic::{Code, Status};
use tower::ServiceExt;

const REQUESTS_EACH: usize = 60;
const NUMBERS: [i64; 10] = [0, 0, 1, 1, 2, 3, -1, 9_000_000_001, i64::MAX, i64::MIN];
const NUMBER_FIELDS: &str = "ID TTL lease limit revision start_revision watch_id sort_order sort_target result target \
                             version rev action alarm memberID targetID";
const MESSAGE_FIELDS: &str =
    "create_request cancel_request progress_request leader request_put request_range request_delete_range request_txn";

#[tokio::test]
async fn every_route_handles_malformed_requests() {
    let node = Node::start(NodeConfig::in_memory("n1"), Kv).await.expect("it starts");
    node.ready().await.expect("it leads");
    let app = super::etcd(node.clone());
    let mut fuzzer = RequestFuzzer(SmallRng::seed_from_u64(1));
    let paths = paths(&app);
    let mut succeeded = BTreeSet::new();
    for path in &paths {
        let may_wait =
            ["/watch", "/observe", "/lock", "/campaign"].iter().any(|end| path.to_lowercase().ends_with(end));
        for _ in 0..REQUESTS_EACH {
            let body = fuzzer.body(path.starts_with("/v3/"));
            let what = format!("{path} {}", body.escape_ascii());
            match timeout(Duration::from_millis(if may_wait { 10 } else { 60_000 }), call(&app, path, body)).await {
                Ok(Some(Code::Ok)) => drop(succeeded.insert(path)),
                Ok(code) => assert!(code.is_some(), "a malformed response or an internal error: {what}"),
                Err(_) => assert!(may_wait, "no response: {what}"),
            }
        }
    }
    assert!(paths.len() >= 95 && succeeded.len() >= 30, "{} routes; only {succeeded:?} succeed", paths.len());
    node.stop().await.expect("it has not failed");
}

/// `Debug` is the only way to list a router's paths. Alarms come last, because they make the store reject other
/// requests.
fn paths(app: &Router) -> Vec<String> {
    let is_method = |path: &&str| path.starts_with("/v3/") || (path.starts_with('/') && path.contains('.'));
    let mut paths =
        Vec::from_iter(format!("{app:?}").split('"').filter(is_method).map(|path| path.replace(['{', '}'], "")));
    paths.sort_by_key(|path| (path.to_lowercase().ends_with("/alarm"), path.clone()));
    paths
}

/// The response's status code; `None` if there is none, or if it is an internal error of the node.
async fn call(app: &Router, path: &str, body: Vec<u8>) -> Option<Code> {
    let response = app.clone().oneshot(Request::post(path).body(Body::from(body)).ok()?).await.ok()?;
    let (head, body) = response.into_parts();
    let body = body.collect().await.ok()?;
    if !path.starts_with("/v3/") {
        let status = Status::from_header_map(body.trailers().unwrap_or(&head.headers))?;
        // gRPC also uses this code for decoding errors.
        let is_fault = status.code() == Code::Internal && status.message().starts_with("etcdserver");
        return (!is_fault).then_some(status.code());
    }
    let lines: Vec<Value> = Deserializer::from_slice(&body.to_bytes()).into_iter().collect::<Result<_, _>>().ok()?;
    let code = if head.status.is_success() {
        lines.last().and_then(|last| last["error"]["code"].as_i64()).unwrap_or(0)
    } else {
        lines.last()?["code"].as_i64()?
    };
    Some(Code::from_i32(code.try_into().ok()?)).filter(|code| *code != Code::Internal)
}

struct RequestFuzzer(SmallRng);

impl RequestFuzzer {
    fn below(&mut self, end: usize) -> usize {
        self.0.next_u32() as usize % end
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn body(&mut self, is_json: bool) -> Vec<u8> {
        let mut body = if is_json { self.json(2).to_string().into_bytes() } else { self.protobuf(2) };
        self.corrupt(&mut body);
        if !is_json {
            body = [&[0][..], &(body.len() as u32).to_be_bytes(), &body].concat();
        }
        self.corrupt(&mut body);
        body
    }

    /// Mostly does nothing, so that enough requests get past the decoder.
    fn corrupt(&mut self, bytes: &mut Vec<u8>) {
        let at = self.below(bytes.len() + 1);
        match self.below(16) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, self.below(256) as u8),
            2 => bytes.extend_from_within(..),
            3 if at < bytes.len() => bytes[at] ^= 1 << self.below(8),
            _ => {}
        }
    }

    fn protobuf(&mut self, depth: usize) -> Vec<u8> {
        let mut out = Vec::new();
        for _ in 0..self.below(4) {
            let field: u8 = self.pick(&[1, 1, 1, 1, 2, 2, 2, 3, 3, 4, 5, 6, 7]);
            let (kind, number, bytes) = match self.below(3) {
                0 => (0, Some(self.pick(&NUMBERS).cast_unsigned()), Vec::new()),
                1 if depth > 0 => (2, None, self.protobuf(depth - 1)),
                _ => (2, None, vec![self.pick(b"ab\0\xff"); self.pick(&[0, 1, 1, 1, 4_096, 4_097])]),
            };
            out.push(field << 3 | kind);
            encode_varint(number.unwrap_or(bytes.len() as u64), &mut out);
            out.extend(bytes);
        }
        out
    }

    /// An object with the fields of all requests. Each method ignores unknown fields.
    fn json(&mut self, depth: usize) -> Value {
        let mut object = json!({});
        let kinds =
            ["key name value range_end", NUMBER_FIELDS, "prev_kv keys physical", MESSAGE_FIELDS, "compare success"];
        for (kind, names) in kinds.iter().enumerate() {
            for name in names.split(' ') {
                object[name] = match if self.below(30) == 0 { self.below(kinds.len()) } else { kind } {
                    0 => self.pick(&["YQ==", "Yg", "AA==", "/w==", ""]).into(),
                    _ if self.below(3) > 0 => continue,
                    1 => self.pick(&NUMBERS).into(),
                    2 => true.into(),
                    _ if depth == 0 => Value::Null,
                    3 => self.json(depth - 1),
                    _ => json!([self.json(depth - 1)]),
                };
            }
        }
        object
    }
}
