//! What surrounds a gRPC call: compression, metrics, and the probes of load balancers.

use std::io::{Read, Write};

use axum::http::Version;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures_util::stream;
use prost::Message;
use quorate_kv::api::{PutRequest, RangeRequest, RangeResponse};

use super::*;

const PUT: &str = "etcdserverpb.KV/Put";
const RANGE: &str = "etcdserverpb.KV/Range";

pub(super) struct GrpcResponse {
    pub(super) code: String,
    /// The headers and the trailers.
    metadata: HeaderMap,
    frames: Bytes,
}

/// Sends the frames in small chunks.
pub(super) async fn call(server: &Server, method: &str, encoding: Option<&str>, frames: Vec<u8>) -> GrpcResponse {
    let chunks = Vec::from_iter(frames.chunks(3).map(|chunk| Ok::<_, std::io::Error>(chunk.to_vec())));
    let request =
        Request::post(format!("/{method}")).version(Version::HTTP_2).header("content-type", "application/grpc");
    let request = encoding.into_iter().fold(request, |request, encoding| request.header("grpc-encoding", encoding));
    let request = request.body(Body::from_stream(stream::iter(chunks))).expect("a request");
    let (head, body) = server.app.clone().oneshot(request).await.expect("a response").into_parts();
    let mut metadata = head.headers;
    let body = body.collect().await.expect("a whole response");
    metadata.extend(body.trailers().cloned().unwrap_or_default());
    let code = metadata["grpc-status"].to_str().expect("a number").to_owned();
    GrpcResponse { code, metadata, frames: body.to_bytes() }
}

fn frame(flag: u8, message: &[u8]) -> Vec<u8> {
    [&[flag][..], &u32::try_from(message.len()).expect("short").to_be_bytes(), message].concat()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).expect("it is in memory");
    encoder.finish().expect("it is in memory")
}

fn put(value_bytes: usize) -> Vec<u8> {
    PutRequest { key: "k".into(), value: vec![b'v'; value_bytes].into(), ..PutRequest::default() }.encode_to_vec()
}

#[tokio::test]
async fn gzip_requests_get_gzip_responses() {
    let server = Server::start().await;
    let written = call(&server, PUT, Some("gzip"), frame(1, &gzip(&put(100_000)))).await;
    assert_eq!((&*written.code, written.frames[0]), ("0", 0), "a small response is not compressed");
    let get = RangeRequest { key: "k".into(), ..RangeRequest::default() }.encode_to_vec();
    let plain = call(&server, RANGE, None, frame(0, &get)).await;
    assert!(plain.frames[0] == 0 && !plain.metadata.contains_key("grpc-encoding"));
    assert_eq!(RangeResponse::decode(&plain.frames[5..]).expect("a message").kvs[0].value, vec![b'v'; 100_000]);
    // The encoding only permits a client to compress a message.
    for request in [frame(1, &gzip(&get)), frame(0, &get)] {
        let response = call(&server, RANGE, Some("gzip"), request).await;
        assert!(response.metadata["grpc-encoding"] == "gzip" && response.frames.len() < 10_000);
        assert_eq!(response.frames, frame(1, &response.frames[5..]));
        let mut message = Vec::new();
        GzDecoder::new(&response.frames[5..]).read_to_end(&mut message).expect("it is gzip");
        assert_eq!(message, plain.frames[5..]);
    }
}

#[tokio::test]
async fn stream_mixes_compressed_and_plain_requests() {
    let server = Server::start().await;
    let renewals = |frame_of: fn(u8) -> Vec<u8>| (1..=3).flat_map(frame_of).collect();
    let method = "etcdserverpb.Lease/LeaseKeepAlive";
    let plain = call(&server, method, None, renewals(|id| frame(0, &[8, id]))).await;
    let mixed = renewals(|id| if id == 2 { frame(0, &[8, id]) } else { frame(1, &gzip(&[8, id])) });
    let mixed = call(&server, method, Some("gzip"), mixed).await;
    assert!(mixed.code == "0" && !mixed.frames.is_empty() && mixed.frames == plain.frames);
    assert_eq!(call(&server, method, Some("gzip"), frame(1, &gzip(&put(32 << 10)))).await.code, "8");
}

#[tokio::test]
async fn malformed_or_oversized_gzip_is_rejected() {
    let server = Server::start().await;
    let small = gzip(&put(10));
    let large = gzip(&put(3 << 20));
    let with_size = |gzip: &[u8], size: u32| [&gzip[..gzip.len() - 4], &size.to_le_bytes()].concat();
    let mut wrong_checksum = small.clone();
    wrong_checksum[small.len() - 5] ^= 1;
    for (what, frames, code) in [
        ("too large once decompressed", frame(1, &large), "8"),
        ("too large as it is", vec![1, 0x7f, 0, 0, 0], "8"),
        ("understated size", frame(1, &with_size(&large, 100)), "13"),
        ("overstated size", frame(1, &with_size(&small, 100)), "13"),
        ("wrong checksum", frame(1, &wrong_checksum), "13"),
        ("two members", frame(1, &small.repeat(2)), "13"),
        ("not gzip", frame(1, b"plain\x05\0\0\0"), "13"),
        ("empty", frame(1, b""), "13"),
        ("unknown flag", frame(2, &small), "13"),
        ("truncated prefix", vec![1, 0], "13"),
        ("truncated message", frame(1, &small)[..9].to_vec(), "13"),
    ] {
        assert_eq!(call(&server, PUT, Some("gzip"), frames).await.code, code, "{what}");
    }
    let public = call(&server, "etcdserverpb.Auth/AuthStatus", Some("gzip"), frame(1, &gzip(&put(16 << 10)))).await;
    assert_eq!(public.code, "8");
    assert_eq!(call(&server, PUT, None, frame(1, &small)).await.code, "13");
    let unknown = call(&server, PUT, Some("zstd"), frame(1, &small)).await;
    assert!(unknown.code == "12" && unknown.metadata["grpc-accept-encoding"] == "gzip");
    assert_eq!(server.get("/kv/k").await.status, 404);
}

#[tokio::test]
async fn gzip_is_rejected_where_its_size_would_not_be_charged() {
    let server = Server::start().await;
    for (version, kind) in [(Version::HTTP_11, "application/grpc"), (Version::HTTP_2, "text/plain")] {
        let request = Request::post(format!("/{PUT}")).version(version).header("content-type", kind);
        let request = request.header("grpc-encoding", "gzip").body(Body::from(frame(1, &gzip(&put(10)))));
        let response = server.app.clone().oneshot(request.expect("a request")).await.expect("a response");
        assert_eq!(response.headers()["grpc-status"], "12", "{version:?} {kind}");
    }
}

/// etcd's alert `etcdGRPCRequestsSlow` reads the histograms of all unary methods.
#[tokio::test]
async fn calls_that_wait_for_clients_have_no_unary_histogram() {
    let server = Server::start().await;
    let waiting = ["v3lockpb.Lock/Lock", "v3electionpb.Election/Campaign", "etcdserverpb.KV/RangeStream"];
    for (name, method) in waiting.into_iter().chain([RANGE]).enumerate() {
        assert_eq!(call(&server, method, None, frame(0, &[0x0a, 1, b'a' + name as u8])).await.code, "0", "{method}");
    }
    let page = server.get("/metrics").await.ok();
    let methods = |series: &str, kind: &str| -> Vec<_> {
        let lines = page.text().lines().filter(|line| line.starts_with(series) && line.contains(kind));
        lines.filter_map(|line| line.split('"').nth(1)).collect()
    };
    assert_eq!(methods("grpc_server_handling_seconds_count", "\"unary\""), ["Range"]);
    assert_eq!(methods("grpc_server_started_total", "").len(), 4);
}

#[tokio::test]
async fn options_is_accepted_at_etcds_probe_paths() {
    let server = Server::with_users().await;
    for path in ["/health", "/version", "/livez", "/readyz"] {
        let request = Request::options(path).body(Body::empty()).expect("a request");
        assert_eq!(server.app.clone().oneshot(request).await.expect("a response").status(), 200, "{path}");
    }
}
