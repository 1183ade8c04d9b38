//! Tests of one node's metrics, without a socket.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request};
use axum::response::Response;
use axum::routing::post;
use futures_util::{FutureExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use prost::Message;
use quorate::{Bytes, Node, NodeConfig};
use quorate_kv::api::{PutRequest, RangeRequest};
use quorate_kv::{KeyRange, Limits};
use tower::ServiceExt;

use super::{CountingKv, MetricsExporter, RouteSet};
use crate::api::problem::BodyReadError;
use crate::api::{router, with_metrics};
use crate::service::{EventFilter, Service, WatchSpec, WatchStream};

struct Server {
    store: Service,
    metrics: MetricsExporter,
    app: Router,
}

impl Server {
    async fn start() -> Self {
        let machine = Arc::new(CountingKv::default());
        let node = Node::start(NodeConfig::in_memory("n1"), machine.clone()).await.expect("it starts");
        node.ready().await.expect("it leads");
        let store = Service::new(node);
        let metrics = MetricsExporter::new(store.clone(), Some(machine));
        store.register_queries();
        Self { app: with_metrics(router(store.clone(), Limits::default()).0, &metrics), store, metrics }
    }

    async fn send(&self, method: &str, path: &str, body: impl Into<Body>) -> Response {
        let request = Request::builder().method(method).uri(path).body(body.into()).expect("a request");
        self.app.clone().oneshot(request).await.expect("a response")
    }

    /// Returns the sizes of the request and the response.
    async fn call(&self, method: &str, message: impl Message) -> (usize, usize) {
        let length = u32::try_from(message.encoded_len()).expect("short").to_be_bytes();
        let frame = [&[0][..], &length, &message.encode_to_vec()].concat();
        let request = Request::post(format!("/etcdserverpb.KV/{method}")).header("content-type", "application/grpc");
        let response = self.app.clone().oneshot(request.body(Body::from(frame.clone())).expect("a request")).await;
        (frame.len(), bytes(response.expect("a response")).await.len())
    }

    async fn page(&self) -> String {
        self.metrics.scrape().await.expect("a page")
    }

    async fn assert_lines(&self, lines: &[&str]) {
        let page = self.page().await;
        for line in lines {
            assert!(page.lines().any(|found| found == *line), "{line} is not in\n{page}");
        }
    }
}

async fn bytes(response: Response) -> Bytes {
    response.into_body().collect().await.expect("a whole response").to_bytes()
}

fn put(key: &'static str, value_bytes: usize) -> PutRequest {
    PutRequest { key: key.into(), value: vec![0; value_bytes].into(), ..PutRequest::default() }
}

fn handled(method: &str, code: &str, count: u64) -> String {
    let labels = format!(r#"grpc_method="{method}",grpc_service="etcdserverpb.KV",grpc_type="unary""#);
    format!(r#"grpc_server_handled_total{{grpc_code="{code}",{labels}}} {count}"#)
}

#[tokio::test]
async fn request_durations_have_etcds_types_outcomes_and_buckets() {
    let server = Server::start().await;
    server.call("Put", put("a", 1)).await;
    server.call("Put", PutRequest { lease: 7, ..put("a", 1) }).await;
    server.call("Range", RangeRequest { key: "a".into(), revision: 99, ..RangeRequest::default() }).await;
    server.send("POST", "/v3/kv/range", r#"{"key": "YQ=="}"#).await;
    server.send("POST", "/v3/kv/txn", r#"{"success": [{"request_range": {"key": "YQ=="}}]}"#).await;
    server.send("POST", "/v3/kv/txn", r#"{"failure": [{"request_put": {"key": "YQ=="}}]}"#).await;
    server.send("POST", "/v3/kv/compaction", r#"{"revision": 2}"#).await;
    server.send("POST", "/v3/maintenance/status", "{}").await;
    let page = server.page().await;
    let series = |suffix: &str| -> Vec<_> {
        let name = format!("etcd_server_request_duration_seconds_{suffix}");
        page.lines().filter_map(|line| line.strip_prefix(&name)).collect()
    };
    let expected = [
        r#"{success="false",type="Range"} 1"#,
        r#"{success="true",type="Range"} 1"#,
        r#"{success="true",type="ReadonlyTxn"} 1"#,
        r#"{success="true",type="Put"} 2"#,
        r#"{success="true",type="Txn"} 1"#,
        r#"{success="true",type="Compaction"} 1"#,
    ];
    assert_eq!(series("count"), expected);
    let buckets: Vec<_> = series("bucket").into_iter().filter(|line| line.contains("\"Put\"")).collect();
    assert_eq!(buckets.len(), 15, "{buckets:?}");
    assert!(buckets[0].contains(r#"le="0.001""#) && buckets[13].contains(r#"le="8.192""#), "{buckets:?}");
    assert!(buckets[14].ends_with(" 2"), "{buckets:?}");
}

#[tokio::test]
async fn scrape_writes_nothing_and_does_not_start_the_history() {
    let server = Server::start().await;
    server.send("DELETE", "/kv/a", "").await;
    let before = server.store.node().metrics().last_index;
    let response = server.send("GET", "/metrics?any=thing", "").await;
    assert_eq!(response.headers()["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    assert_eq!(response.headers()["cache-control"], "no-store");
    server.assert_lines(&["quorate_keys 0", "quorate_revision 0", &format!("quorate_last_index {before}")]).await;
    assert!(!quorate_kv::keeps_history(&server.store.node().store().view()));
    assert_eq!(server.send("POST", "/metrics", "").await.status(), 405);
}

#[tokio::test]
async fn version_metric_matches_the_version_endpoint() {
    let server = Server::start().await;
    let versions = bytes(server.send("GET", "/version", "").await).await;
    let versions: serde_json::Value = serde_json::from_slice(&versions).expect("JSON");
    server.assert_lines(&[&format!("etcd_server_version{{server_version={}}} 1", versions["etcdserver"])]).await;
}

#[tokio::test]
async fn clients_cannot_add_labels() {
    let mut server = Server::start().await;
    server.app = Router::new().layer(server.metrics.layer(RouteSet::Native));
    let paths = ["/kv/a", "/kv/b/c", "/x", "/v3/x", "/etcdserverpb.KV/X", "/v3/kv/put", "/v3beta/kv/put"];
    for path in paths.into_iter().chain(["/cluster/nodes/a", "/cluster/nodes/a/promote"]) {
        server.send("POST", path, "").await;
    }
    server.send("BREW", "/", "").await;
    server.app = Router::new().layer(server.metrics.layer(RouteSet::Dialect));
    server.send("GET", "/kv/a", "").await;
    let page = server.page().await;
    let ended = page.lines().filter_map(|line| line.strip_prefix(r#"quorate_http_requests_total{code="404","#));
    let expected = [
        r#"method="POST",route="/kv/{key}"} 2"#,
        r#"method="POST",route="other"} 3"#,
        r#"method="POST",route="/v3/kv/put"} 2"#,
        r#"method="POST",route="/cluster/nodes/{name}"} 1"#,
        r#"method="POST",route="/cluster/nodes/{name}/promote"} 1"#,
        r#"method="other",route="/"} 1"#,
        r#"method="GET",route="dialect"} 1"#,
    ];
    assert_eq!(ended.collect::<BTreeSet<_>>(), expected.into());
}

#[tokio::test]
async fn calls_are_counted_with_their_codes_and_bytes() {
    let server = Server::start().await;
    let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    let calls = [
        server.call("Put", put("a", 900)).await,
        server.call("Put", put("", 1)).await,
        server.call("Range", range).await,
    ];
    let (received, sent) = calls.iter().fold((0, 0), |sum, call| (sum.0 + call.0, sum.1 + call.1));
    server.assert_lines(&[&handled("Put", "OK", 1), &handled("Put", "InvalidArgument", 1)]).await;
    server.assert_lines(&[&handled("Put", "Canceled", 0), &handled("Range", "OK", 1)]).await;
    server.assert_lines(&[&format!("etcd_network_client_grpc_received_bytes_total {received}")]).await;
    server.assert_lines(&[&format!("etcd_network_client_grpc_sent_bytes_total {sent}")]).await;
    server.assert_lines(&["etcd_mvcc_put_total 1", "etcd_mvcc_range_total 1"]).await;
}

#[tokio::test]
async fn a_call_ends_with_its_trailers_or_when_its_client_leaves() {
    let mut server = Server::start().await;
    let fails_late = async || {
        let trailers = HeaderMap::from_iter([(tonic::Status::GRPC_STATUS, 14.into())]);
        let frames = [Frame::data(Bytes::from("some")), Frame::trailers(trailers)];
        Body::new(StreamBody::new(stream::iter(frames.map(Ok::<_, Infallible>))))
    };
    let routes = Router::new().route("/etcdserverpb.KV/Txn", post(fails_late)).fallback(std::future::pending::<()>);
    server.app = routes.layer(server.metrics.layer(RouteSet::Native));
    let read = server.send("POST", "/etcdserverpb.KV/Txn", "").await;
    let unread = server.send("POST", "/etcdserverpb.KV/Txn", "").await;
    bytes(read).await;
    server.assert_lines(&[&handled("Txn", "Unavailable", 1), &handled("Txn", "Canceled", 0)]).await;
    drop(unread);
    for path in ["/etcdserverpb.KV/Put", "/kv"] {
        assert!(server.send("POST", path, "").now_or_never().is_none());
    }
    server.assert_lines(&[&handled("Txn", "Canceled", 1), &handled("Put", "Canceled", 1)]).await;
    server.assert_lines(&[r#"quorate_http_requests_total{code="499",method="POST",route="/kv"} 1"#]).await;
}

#[tokio::test]
async fn body_read_error_passes_through_the_metrics_layer() {
    let server = Server::start().await;
    let body = Body::new(StreamBody::new(stream::iter([Err::<Frame<Bytes>, _>(BodyReadError::Stopping)])));
    assert_eq!(server.send("PUT", "/kv/a", body).await.status(), 503);
}

#[tokio::test]
async fn a_watcher_is_slow_while_it_needs_the_history() {
    let server = Server::start().await;
    server.call("Put", put("a", 1)).await;
    let from = |next| WatchSpec {
        range: KeyRange::Key("a".into()),
        next,
        filter: EventFilter::ALL_EVENTS,
        takes_fragments: false,
    };
    let mut watch = WatchStream::new(server.store.clone());
    watch.add(Some(1), from(0)).await.expect("it watches");
    watch.add(Some(2), from(2)).await.expect("it watches");
    server.assert_lines(&["quorate_watch_streams 1", "quorate_watchers 2", "quorate_slow_watchers 1"]).await;
    while watch.next().await.expect("events").is_some() {}
    watch.remove(1);
    server.assert_lines(&["quorate_watchers 1", "quorate_slow_watchers 0"]).await;
    // More than the event cache holds, while the client reads nothing.
    for _ in 0..20 {
        server.call("Put", put("a", 1 << 20)).await;
    }
    watch.progress().await.expect("the node has read all events");
    server.assert_lines(&["quorate_slow_watchers 1"]).await;
    drop(watch);
    server.assert_lines(&["quorate_watch_streams 0", "quorate_watchers 0", "quorate_slow_watchers 0"]).await;
}
