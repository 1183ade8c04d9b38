//! HTTP/2 timeouts and error codes. `tests/e2e/tests/hostile_grpc.rs` tests many streams at once, and measures memory.

use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};

use super::*;

pub(super) const EMPTY: &[u8] = &[0; 5];

pub(super) async fn connect(server: &TestServer) -> SendRequest<Bytes> {
    let socket = server.connect().await;
    socket.set_nodelay(true).expect("it is a socket");
    let handshake = h2::client::Builder::new().initial_connection_window_size(1 << 30).handshake(socket);
    let (client, connection) = handshake.await.expect("it speaks HTTP/2");
    tokio::spawn(connection);
    // A paused clock jumps to the next timer while bytes are in flight.
    tokio::spawn(wait_until(u64::MAX, "the test ends", || false));
    client
}

pub(super) async fn call(
    client: &SendRequest<Bytes>,
    method: &str,
    body: &'static [u8],
    ends: bool,
) -> (ResponseFuture, SendStream<Bytes>) {
    let request = Request::post(format!("http://localhost/{method}")).header("content-type", "application/grpc");
    let mut client = client.clone().ready().await.expect("it is connected");
    let (response, mut out) =
        client.send_request(request.body(()).expect("a request"), false).expect("it is connected");
    out.send_data(body.into(), ends).expect("it is connected");
    (response, out)
}

/// Reads a response. Returns the length of its body and the gRPC code, or the reason for its reset.
pub(super) async fn read(response: ResponseFuture) -> Result<(usize, Option<tonic::Code>), Option<Reason>> {
    let (head, mut body) = response.await.map_err(|error| error.reason())?.into_parts();
    let mut bytes = 0;
    while let Some(piece) = body.data().await {
        let len = piece.map_err(|error| error.reason())?.len();
        body.flow_control().release_capacity(len).expect("this much was received");
        bytes += len;
    }
    let trailers = body.trailers().await.ok().flatten().unwrap_or(head.headers);
    Ok((bytes, tonic::Status::from_header_map(&trailers).map(|status| status.code())))
}

const UNAVAILABLE: Option<tonic::Code> = Some(tonic::Code::Unavailable);

#[tokio::test(start_paused = true)]
async fn watches_and_locks_end_at_shutdown_without_delaying_it() {
    let server = serving_like_etcd().await;
    let client = connect(&server).await;
    let (lock, _) = call(&client, "v3lockpb.Lock/Lock", EMPTY, true).await;
    let (watch, _open) = call(&client, "etcdserverpb.Watch/Watch", EMPTY, false).await;
    let _reads_nothing = call(&client, "v3electionpb.Election/Observe", EMPTY, true).await;
    let lock = tokio::spawn(read(lock));
    let watch = tokio::spawn(read(watch));
    sleep(Duration::from_secs(300)).await;
    assert!(!lock.is_finished() && !watch.is_finished());
    assert_eq!(server.held(MemoryKind::Responses), 1 << 20, "one piece waits for the slow one");
    let pool = server.http.limit.pool.clone();
    server.stop.send(()).expect("it serves");
    timeout(Duration::from_secs(1), server.serving).await.expect("it stops at once").expect("it does not panic");
    assert_eq!(lock.await.expect("no panic"), Ok((0, UNAVAILABLE)));
    assert_eq!(watch.await.expect("no panic"), Ok((EMPTY.len(), UNAVAILABLE)));
    wait_until(1, "all tasks end", || pool.stats(MemoryKind::Connections).used_bytes == 0).await;
}

#[tokio::test]
async fn shutdown_completes_a_large_response() {
    let server = serving_like_etcd().await;
    let client = connect(&server).await;
    let (response, _) = call(&client, "etcdserverpb.KV/Range", EMPTY, true).await;
    wait_until(20, "the response has started", || server.held(MemoryKind::Responses) > 0).await;
    server.stop.send(()).expect("it serves");
    sleep(Duration::from_millis(300)).await;
    assert_eq!(read(response).await, Ok((LARGE, None)));
}

#[tokio::test(start_paused = true)]
async fn cancelled_streams_release_their_memory() {
    let server = serving_like_etcd().await;
    let client = connect(&server).await;
    let held = || server.held(MemoryKind::Streams) + server.held(MemoryKind::Connections);
    wait_until(1, "it is admitted", || held() > 0).await;
    let idle = held();
    for method in ["v3lockpb.Lock/Lock", "etcdserverpb.Watch/Watch", "v3electionpb.Election/Observe", "v3/kv/range"] {
        let (_response, mut out) = call(&client, method, EMPTY, true).await;
        sleep(Duration::from_secs(1)).await;
        assert!(held() > idle, "{method}");
        out.send_reset(Reason::CANCEL);
        wait_until(1, method, || held() == idle).await;
    }
}

#[tokio::test(start_paused = true)]
async fn incomplete_request_times_out() {
    let server = serving_like_etcd().await;
    let client = connect(&server).await;
    let _long = call(&client, "etcdserverpb.Watch/Watch", b"\0\0\x10\0\0", false).await;
    let _open = call(&client, "etcdserverpb.KV/Put", EMPTY, false).await;
    sleep(Duration::from_secs(25)).await;
    assert!(server.held(MemoryKind::Connections) > 1 << 20 && server.held(MemoryKind::Streams) > 0);
    let have_ended = || server.held(MemoryKind::Streams) == 0 && server.held(MemoryKind::Connections) < 1 << 20;
    wait_until(10, "both end", have_ended).await;
}

#[tokio::test(start_paused = true)]
async fn unresponsive_client_is_disconnected() {
    let server = serving_like_etcd().await;
    for preface in [&b"PRI * HT"[..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"] {
        let mut client = server.connect().await;
        client.write_all(preface).await.expect("it is connected");
        wait_until(1, "it is admitted", || !server.http.limit.connections().is_empty()).await;
        wait_until(35, "it is cut off", || server.http.limit.connections().is_empty()).await;
    }
}
