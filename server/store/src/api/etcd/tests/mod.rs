//! Calls the services like a gRPC client, without a socket.

mod limits;
mod watches;

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request, header};
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, BodyStream};
use prost::Message;
use quorate::{Bytes, Node, NodeConfig};
use quorate_kv::Kv;
use quorate_kv::api::{
    Compare, EventType, PutRequest, PutResponse, RangeRequest, RangeResponse, Request as Op, RequestOp, TxnRequest,
    TxnResponse,
};
use tower::ServiceExt;

use super::messages::{
    AlarmRequest, AlarmResponse, CompactionRequest, Empty, HeaderOnly, LeaseGrantRequest, LeaseGrantResponse, LeaseId,
    LeaseKeepAliveResponse, StatusResponse, WatchCancel, WatchCreate, WatchKind, WatchProgress, WatchRequest,
    WatchResponse,
};
use super::routes;
use crate::service::{Service, StoreOptions};

async fn start() -> Router {
    start_with(StoreOptions::default()).await
}

async fn start_with(options: StoreOptions) -> Router {
    let node = Node::start(NodeConfig::in_memory("n1"), Kv).await.expect("it starts");
    node.ready().await.expect("it leads");
    routes(Service::with_options(node, options)).0
}

/// A gRPC frame: the compression flag, the length and the message.
fn frame(message: &impl Message) -> Bytes {
    let bytes = message.encode_to_vec();
    [&[0][..], &u32::try_from(bytes.len()).expect("short").to_be_bytes(), &bytes].concat().into()
}

fn request(method: &str, body: Body) -> Request<Body> {
    let request = Request::post(format!("/etcdserverpb.{method}")).header(header::CONTENT_TYPE, "application/grpc");
    request.body(body).expect("a request")
}

/// The response, or the error's code and message.
async fn call<A: Message + Default>(app: &Router, method: &str, message: impl Message) -> Result<A, (String, String)> {
    let response = app.clone().oneshot(request(method, Body::from(frame(&message)))).await.expect("a response");
    let headers = response.headers().clone();
    let body = response.into_body().collect().await.expect("a complete response");
    let trailers = body.trailers().cloned().unwrap_or(headers);
    let text = |name: &str| read(&trailers, name);
    match text("grpc-status").as_str() {
        "0" => Ok(A::decode(&body.to_bytes()[5..]).expect("a message")),
        code => Err((code.to_owned(), text("grpc-message"))),
    }
}

fn read(headers: &HeaderMap, name: &str) -> String {
    let value = headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    crate::util::percent::decode(value).map(|text| String::from_utf8_lossy(&text).into_owned()).unwrap_or_default()
}

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

fn get(key: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

fn revision(header: Option<quorate_kv::api::ResponseHeader>) -> i64 {
    header.expect("every response has a header").revision
}

#[tokio::test]
async fn a_key_is_written_read_at_any_revision_and_compacted() {
    let app = start().await;
    let empty: RangeResponse = call(&app, "KV/Range", get("a")).await.expect("there is nothing");
    assert_eq!((revision(empty.header), empty.count), (1, 0), "0 would mean now");
    for (value, at) in [("1", 2), ("2", 3)] {
        let done: PutResponse = call(&app, "KV/Put", put("a", value)).await.expect("it is written");
        assert_eq!(revision(done.header), at);
    }
    let old: RangeResponse = call(&app, "KV/Range", RangeRequest { revision: 2, ..get("a") }).await.expect("history");
    assert_eq!((revision(old.header), &old.kvs[0].value[..]), (3, &b"1"[..]));
    let create = TxnRequest {
        compare: vec![Compare { key: "a".into(), target: 2, ..Compare::default() }],
        success: vec![RequestOp::from(Op::Put(put("a", "3")))],
        failure: vec![RequestOp::from(Op::Range(get("a")))],
    };
    let rejected: TxnResponse = call(&app, "KV/Txn", create).await.expect("it is there");
    assert!(!rejected.succeeded && rejected.responses.len() == 1);
    let compact = |revision| CompactionRequest { revision, physical: false };
    let done: HeaderOnly = call(&app, "KV/Compact", compact(3)).await.expect("it compacts");
    assert_eq!(revision(done.header), 3);
    for (method, code, text) in [(2, "11", "required revision has been compacted"), (9, "11", "is a future revision")] {
        let failed = call::<RangeResponse>(&app, "KV/Range", RangeRequest { revision: method, ..get("a") }).await;
        let (got, why) = failed.expect_err("it cannot be read");
        assert!(got == code && why.starts_with("etcdserver: mvcc: ") && why.ends_with(text), "{got} {why}");
    }
    let long = PutRequest { value: vec![0; 1536 << 10].into(), ..put("a", "") };
    let failed = call::<PutResponse>(&app, "KV/Put", long).await.expect_err("too long");
    assert_eq!(failed, ("3".to_owned(), "etcdserver: request is too large".to_owned()));
    let failed = call::<PutResponse>(&app, "KV/Put", PutRequest { lease: 7, ..put("a", "1") }).await;
    assert_eq!(failed.expect_err("no lease"), ("5".to_owned(), "etcdserver: requested lease not found".to_owned()));
}

#[tokio::test]
async fn revoking_a_lease_deletes_its_keys() {
    let app = start().await;
    let status: StatusResponse = call(&app, "Maintenance/Status", Empty {}).await.expect("a status");
    assert!(status.leader != 0 && status.db_size > 0 && status.version.starts_with("3."), "{status:?}");
    let lease: LeaseGrantResponse =
        call(&app, "Lease/LeaseGrant", LeaseGrantRequest { ttl: 60, id: 0 }).await.expect("a lease");
    let attached = PutRequest { lease: lease.id, ..put("a", "1") };
    let _: PutResponse = call(&app, "KV/Put", attached).await.expect("it is attached");
    let _: HeaderOnly = call(&app, "Lease/LeaseRevoke", LeaseId { id: lease.id }).await.expect("it ends");
    let gone: RangeResponse = call(&app, "KV/Range", get("a")).await.expect("a response");
    assert_eq!((gone.count, revision(gone.header)), (0, 3));
}

/// Opens a watch stream and returns a function that receives its next response.
async fn watch(app: &Router, requests: Vec<WatchKind>) -> impl AsyncFnMut() -> WatchResponse {
    let frames = requests.into_iter().map(|kind| Ok::<_, std::io::Error>(frame(&WatchRequest { kind: Some(kind) })));
    let body = Body::from_stream(stream::iter(frames).chain(stream::pending()));
    let response = app.clone().oneshot(request("Watch/Watch", body)).await.expect("a response");
    let mut body = BodyStream::new(response.into_body());
    let mut bytes = Vec::new();
    async move || {
        loop {
            if let Some(len) = bytes.get(1..5).map(|len: &[u8]| u32::from_be_bytes(len.try_into().expect("four"))) {
                let end = 5 + len as usize;
                if bytes.len() >= end {
                    let message = WatchResponse::decode(&bytes[5..end]).expect("a message");
                    bytes.drain(..end);
                    return message;
                }
            }
            let next = body.next().await.expect("it goes on").expect("no error");
            bytes.extend(next.into_data().expect("data"));
        }
    }
}

fn from(key: &'static str, start_revision: i64) -> WatchKind {
    WatchKind::Create(WatchCreate { key: key.into(), start_revision, prev_kv: true, ..WatchCreate::default() })
}

#[tokio::test]
async fn watch_sends_events_from_its_start_revision_then_progress() {
    let app = start().await;
    for value in ["1", "2"] {
        let _: PutResponse = call(&app, "KV/Put", put("a", value)).await.expect("it is written");
    }
    let mut next = watch(&app, vec![from("a", 3), from("b", 0), WatchKind::Progress(WatchProgress {})]).await;
    let first = next().await;
    let second = next().await;
    let changed = next().await;
    assert_eq!((first.watch_id, first.created, second.watch_id, second.created), (0, true, 1, true));
    let event = &changed.events[0];
    assert_eq!((changed.watch_id, changed.events.len(), event.r#type()), (0, 1, EventType::Put));
    assert_eq!(event.prev_kv.as_ref().map(|kv| &kv.value[..]), Some(&b"1"[..]));
    let progress = next().await;
    assert_eq!((progress.watch_id, revision(progress.header)), (-1, 3), "after all events up to there");
    let _: PutResponse = call(&app, "KV/Put", put("b", "1")).await.expect("it is written");
    let changed = next().await;
    assert_eq!((changed.watch_id, revision(changed.header)), (1, 4));
}

#[tokio::test]
async fn future_watcher_gets_no_progress_and_does_not_block_other_watchers() {
    let app =
        start_with(StoreOptions { progress_interval: Duration::from_millis(100), ..StoreOptions::default() }).await;
    let notified = |start_revision| {
        WatchKind::Create(WatchCreate { key: "a".into(), start_revision, progress_notify: true, ..Default::default() })
    };
    let mut next = watch(&app, vec![notified(100), notified(0)]).await;
    assert!(next().await.created && next().await.created);
    for _ in 0..2 {
        let progress = tokio::time::timeout(Duration::from_secs(60), next()).await.expect("a progress notification");
        assert_eq!((progress.watch_id, revision(progress.header)), (1, 1));
    }
}

#[tokio::test]
async fn compacted_watch_is_cancelled_with_the_compact_revision() {
    let app = start().await;
    for value in ["1", "2", "3"] {
        let _: PutResponse = call(&app, "KV/Put", put("a", value)).await.expect("it is written");
    }
    let _: HeaderOnly = call(&app, "KV/Compact", CompactionRequest { revision: 4, physical: false }).await.expect("ok");
    let mut next = watch(&app, vec![from("a", 2)]).await;
    assert!(next().await.created);
    let end = next().await;
    assert_eq!((end.canceled, end.compact_revision), (true, 4));
}

/// The node buffers only a few megabytes of events for all clients together.
#[tokio::test]
async fn slow_watcher_misses_no_events() {
    let app = start().await;
    let mut next = watch(&app, vec![from("a", 0), from("b", 0)]).await;
    assert!(next().await.created && next().await.created);
    for n in 0..24u8 {
        let value = Bytes::from(vec![n; 1 << 20]);
        let key = if n == 7 { "b" } else { "a" };
        let put = PutRequest { key: key.into(), value, ..PutRequest::default() };
        let _: PutResponse = call(&app, "KV/Put", put).await.expect("it is written");
    }
    let mut seen = Vec::new();
    while seen.len() < 24 {
        let WatchResponse { watch_id, events, .. } = next().await;
        seen.extend(events.into_iter().map(|event| (watch_id, event.kv.expect("a key"))));
    }
    let of = |id| seen.iter().filter(move |(watch, _)| *watch == id).map(|(_, kv)| kv.value[0]).collect::<Vec<_>>();
    assert_eq!((of(0), of(1)), ((0..24).filter(|n| *n != 7).collect(), vec![7]));
}

#[tokio::test]
async fn cancelled_watcher_gets_no_events_and_its_id_is_not_reused() {
    let app = start().await;
    let _: PutResponse = call(&app, "KV/Put", put("a", "1")).await.expect("it is written");
    let cancel = WatchKind::Cancel(WatchCancel { watch_id: 0 });
    let mut next = watch(&app, vec![from("a", 0), cancel, from("a", 2)]).await;
    assert!(next().await.created);
    let end = next().await;
    assert_eq!((end.watch_id, end.canceled, revision(end.header)), (0, true, 2));
    let again = next().await;
    assert_eq!((again.watch_id, again.created), (1, true), "a reused id could be cancelled by mistake");
    assert_eq!(next().await.events.len(), 1);
}

/// A compaction of other keys must not force the watcher to list its keys again.
#[tokio::test]
async fn watch_survives_compaction_of_unrelated_keys() {
    let app = start().await;
    let mut next = watch(&app, vec![from("a", 0)]).await;
    assert!(next().await.created);
    for n in 0..20u8 {
        let key = if n == 2 { "a" } else { "b" };
        let put = PutRequest { key: key.into(), value: vec![n; 1 << 20].into(), ..PutRequest::default() };
        let _: PutResponse = call(&app, "KV/Put", put).await.expect("it is written");
    }
    let _: HeaderOnly = call(&app, "KV/Compact", CompactionRequest { revision: 4, physical: false }).await.expect("ok");
    let changed = next().await;
    assert_eq!((changed.canceled, changed.events.len()), (false, 1));
}

/// Clients use one stream for all their leases.
#[tokio::test]
async fn keep_alives_are_batched_and_responses_keep_their_order() {
    let app = start().await;
    for id in [1, 2] {
        let _: LeaseGrantResponse =
            call(&app, "Lease/LeaseGrant", LeaseGrantRequest { ttl: 60 + id, id }).await.expect("a lease");
    }
    let requests: Vec<Bytes> = [2, 3, 1].map(|id| frame(&LeaseId { id })).into();
    let response =
        app.oneshot(request("Lease/LeaseKeepAlive", Body::from(requests.concat()))).await.expect("a response");
    let mut bytes = response.into_body().collect().await.expect("a complete response").to_bytes();
    let mut renewed = Vec::new();
    while !bytes.is_empty() {
        let len = u32::from_be_bytes(bytes[1..5].try_into().expect("four")) as usize;
        let message = LeaseKeepAliveResponse::decode(&bytes.split_to(5 + len)[5..]).expect("a message");
        renewed.push((message.id, message.ttl, revision(message.header)));
    }
    assert_eq!(renewed, [(2, 62, 1), (3, 0, 1), (1, 61, 1)]);
}

#[tokio::test]
async fn version_endpoint_returns_the_etcd_version() {
    let request = Request::get("/version").body(Body::empty()).expect("a request");
    let response = start().await.oneshot(request).await.expect("a response");
    let body = response.into_body().collect().await.expect("a body").to_bytes();
    let versions: serde_json::Value = serde_json::from_slice(&body).expect("JSON");
    assert!(versions["etcdserver"].as_str().is_some_and(|version| version.starts_with("3.6.")), "{versions}");
}

#[tokio::test]
async fn manual_alarm_blocks_puts_until_disarmed() {
    let app = start().await;
    for (action, listed, accepts_puts) in [(0, 0, true), (1, 1, false), (0, 1, false), (2, 1, true), (2, 0, true)] {
        let response: AlarmResponse =
            call(&app, "Maintenance/Alarm", AlarmRequest { action, member: 7, alarm: 1 }).await.expect("a list");
        let put = call::<PutResponse>(&app, "KV/Put", put("a", "1")).await;
        assert_eq!((response.alarms.len(), put.is_ok()), (listed, accepts_puts), "action {action}");
    }
}

#[tokio::test]
async fn an_unknown_method_and_a_message_that_is_too_long_have_the_codes_of_grpc() {
    let app = start().await;
    assert_eq!(call::<Empty>(&app, "KV/Scan", get("a")).await.expect_err("not there").0, "12");
    let long = PutRequest { value: vec![0; 2 << 20].into(), ..put("a", "") };
    assert_eq!(call::<Empty>(&app, "KV/Put", long).await.expect_err("too long").0, "8");
}
