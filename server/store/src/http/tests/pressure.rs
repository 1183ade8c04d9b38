//! Handlers that panic, and unread HTTP/2 streams.

use axum::routing::any;
use serde_json::Value;
use tokio::sync::{Notify, mpsc};

use super::streams::{EMPTY, call, connect, read};
use super::*;

async fn panics() -> &'static str {
    tokio::task::yield_now().await;
    panic!("a bug in a handler")
}

/// Requests, and a field of their JSON error with status 500.
const PANICKING: [(&str, &str, &str, &str); 3] = [
    ("PUT", "/kv/a", "outcome", "\"unknown\""),
    ("GET", "/kv/a", "outcome", "null"),
    ("POST", "/v3/kv/put", "code", "13"),
];

async fn serving_panics() -> TestServer {
    serving_with(4, Router::new().route("/", get("here")).fallback(any(panics))).await
}

#[tokio::test]
async fn a_panic_in_a_handler_is_an_error_response_over_http_1() {
    let server = serving_panics().await;
    for (method, path, field, value) in PANICKING {
        let mut client = server.connect().await;
        let head = format!("{method} {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        client.write_all(head.as_bytes()).await.expect("it is connected");
        let response = read_all(&mut client).await;
        let (head, body) = response.split_once("\r\n\r\n").expect("a response");
        assert!(head.starts_with("HTTP/1.1 500"), "{response}");
        assert_eq!(serde_json::from_str::<Value>(body).expect("JSON")[field].to_string(), value, "{response}");
    }
    server.get(&mut server.connect().await).await;
}

/// etcd's Go client retries a write whose stream is reset.
#[tokio::test]
async fn a_panic_in_a_handler_resets_no_stream_of_http_2() {
    let server = serving_panics().await;
    let client = connect(&server).await;
    let (response, _) = call(&client, "etcdserverpb.KV/Put", EMPTY, true).await;
    assert_eq!(read(response).await, Ok((0, Some(tonic::Code::Internal))));
    for (method, path, field, value) in PANICKING {
        let request = Request::builder().method(method).uri(format!("http://localhost{path}")).body(());
        let mut client = client.clone().ready().await.expect("it is connected");
        let (response, _) = client.send_request(request.expect("a request"), true).expect("it is connected");
        let mut response = response.await.expect("no reset");
        let body = response.body_mut().data().await.expect("a body").expect("no reset");
        assert_eq!(response.status(), 500);
        assert_eq!(serde_json::from_slice::<Value>(&body).expect("JSON")[field].to_string(), value, "{method} {path}");
    }
}

#[tokio::test(start_paused = true)]
async fn keep_alives_succeed_while_unread_responses_exceed_the_limit() {
    let server = serving_like_etcd().await;
    let client = connect(&server).await;
    let mut unread = Vec::new();
    let held = || server.held(MemoryKind::Responses) / LARGE;
    for _ in 0..4 {
        unread.push(call(&client, "etcdserverpb.KV/Range", EMPTY, true).await);
    }
    wait_until(60, "the responses wait", || held() == 4).await;
    let (response, mut out) = call(&client, "etcdserverpb.Lease/LeaseKeepAlive", EMPTY, false).await;
    let mut renewed = response.await.expect("a response").into_body();
    for _ in 0..3 {
        assert_eq!(renewed.data().await.expect("it goes on").expect("no reset"), EMPTY);
        out.send_data(EMPTY.into(), false).expect("it is connected");
    }
    assert_eq!(held(), 4, "the renewals have waited until a response was reset");
}

#[tokio::test(start_paused = true)]
async fn client_that_does_not_read_causes_no_responses_far_beyond_the_limit() {
    let server = serving_like_etcd().await;
    let client = connect(&server).await;
    let mut unread = Vec::new();
    for _ in 0..250 {
        unread.push(call(&client, "v3electionpb.Election/Observe", EMPTY, true).await);
    }
    wait_until(60, "the pool is exceeded", || server.held(MemoryKind::Responses) > POOL_BYTES - (8 << 20)).await;
    sleep(Duration::from_secs(1)).await;
    assert!(server.held(MemoryKind::Responses) <= POOL_BYTES + (1 << 20));
    let before = server.held(MemoryKind::Connections);
    wait_until(15, "a stalled stream is reset, because others wait", || server.held(MemoryKind::Connections) < before)
        .await;
}

#[tokio::test(start_paused = true)]
async fn unread_event_streams_stay_open_and_delay_no_lock_while_nobody_waits() {
    let floods = post(async || Body::from_stream(stream::repeat(vec![0; 1 << 20]).map(Ok::<_, io::Error>)));
    let router = Router::new().route("/etcdserverpb.Watch/Watch", floods);
    let server = serving_with(1, router.route("/v3lockpb.Lock/Lock", post(async || EMPTY))).await;
    let client = connect(&server).await;
    let mut unread = Vec::new();
    for _ in 0..64 {
        unread.push(call(&client, "etcdserverpb.Watch/Watch", EMPTY, true).await);
    }
    let held_mib = || server.held(MemoryKind::Responses) >> 20;
    wait_until(60, "the events wait", || held_mib() == 64).await;
    assert_eq!(read(call(&client, "v3lockpb.Lock/Lock", EMPTY, true).await.0).await, Ok((EMPTY.len(), None)));
    sleep(Duration::from_secs(60)).await;
    assert_eq!(held_mib(), 64, "a stream was reset");
}

#[tokio::test(start_paused = true)]
async fn keep_alives_are_read_while_socket_writes_are_blocked() {
    let (arrived, mut arrivals) = mpsc::unbounded_channel();
    let renews = post(async move |body: Body| {
        Body::from_stream(body.into_data_stream().inspect(move |_| arrived.send(()).expect("the test listens")))
    });
    let router = Router::new().route("/etcdserverpb.KV/Range", post(async || vec![0; LARGE]));
    let server = serving_with(1, router.route("/etcdserverpb.Lease/LeaseKeepAlive", renews)).await;
    // The client allows any amount, and never reads its socket.
    let socket = server.connect().await;
    let (silent, _peer) = tokio::io::duplex(1);
    socket.set_nodelay(true).expect("it is a socket");
    let mut builder = h2::client::Builder::new();
    builder.initial_window_size(1 << 30).initial_connection_window_size(1 << 30);
    let (client, connection) = builder.handshake(tokio::io::join(silent, socket)).await.expect("it is connected");
    tokio::spawn(connection);
    tokio::spawn(wait_until(u64::MAX, "the test ends", || false));
    let _unread = call(&client, "etcdserverpb.KV/Range", EMPTY, true).await;
    let held = || server.held(MemoryKind::Responses);
    wait_until(60, "the response waits", || held() == LARGE).await;
    // The paused clock moves only when the server can write no more.
    sleep(Duration::from_secs(1)).await;
    let (_response, mut out) = call(&client, "etcdserverpb.Lease/LeaseKeepAlive", EMPTY, false).await;
    for _ in 0..10 {
        timeout(Duration::from_secs(60), arrivals.recv()).await.expect("the renewal is read");
        out.send_data(EMPTY.into(), false).expect("it is connected");
    }
    assert_eq!(held(), LARGE);
}

#[tokio::test]
async fn keep_alives_are_buffered_while_uploads_exhaust_their_memory() {
    const RENEWALS: &[u8] = &[0; 100_000];
    let may_read = Arc::new(Notify::new());
    let gate = may_read.clone();
    let late = post(async move |body: Body| {
        gate.notified().await;
        read_body(body, RENEWALS.len()).await
    });
    let server = serving_with(1, Router::new().route("/etcdserverpb.Lease/LeaseKeepAlive", late)).await;
    let upload = || server.http.limit.pool.account().try_reserve(MemoryKind::Requests, RENEWALS.len());
    let _uploads = Vec::from_iter(std::iter::from_fn(upload));

    let client = connect(&server).await;
    let (response, _) = call(&client, "etcdserverpb.Lease/LeaseKeepAlive", RENEWALS, true).await;
    wait_until(60, "the renewals are collected", || server.held(MemoryKind::Streams) > 0).await;
    may_read.notify_one();
    assert_eq!(read(response).await, Ok((RENEWALS.len(), None)));
}

#[tokio::test]
async fn requests_of_a_stalled_stream_stay_charged() {
    const REQUESTS: &[u8] = &[0; 16_000];
    let may_read = Arc::new(Notify::new());
    let has_read = Arc::new(Notify::new());
    let gate = may_read.clone();
    let done = has_read.clone();
    let stalling = post(async move |mut body: Body| {
        gate.notified().await;
        let _first = http_body_util::BodyExt::frame(&mut body).await;
        done.notify_one();
        std::future::pending::<()>().await;
    });
    let server = serving_with(1, Router::new().route("/etcdserverpb.Watch/Watch", stalling)).await;
    let _open = call(&connect(&server).await, "etcdserverpb.Watch/Watch", REQUESTS, false).await;
    let held = || server.held(MemoryKind::Streams);
    wait_until(60, "the requests are collected", || held() >= REQUESTS.len()).await;
    may_read.notify_one();
    has_read.notified().await;
    assert!(held() >= REQUESTS.len(), "{} bytes", held());
}

#[tokio::test]
async fn unread_tiny_frames_are_charged_by_payload_size() {
    // More than `h2` buffers, and less than a narrow window.
    const FRAMES: usize = 16_000;
    let may_read = Arc::new(Notify::new());
    let gate = may_read.clone();
    let late = post(async move |body: Body| {
        gate.notified().await;
        read_body(body, FRAMES).await
    });
    let server = serving_with(1, Router::new().route("/etcdserverpb.KV/Put", late)).await;
    let client = connect(&server).await;
    let (response, mut out) = call(&client, "etcdserverpb.KV/Put", &[0], false).await;
    for frame in 2..=FRAMES {
        out.send_data(Bytes::from_static(&[0]), frame == FRAMES).expect("it is connected");
    }
    let held = || server.held(MemoryKind::Streams);
    wait_until(60, "the frames are collected", || held() >= FRAMES + (12 << 10)).await;
    assert!(held() <= 2 * FRAMES, "{} bytes", held());
    may_read.notify_one();
    assert_eq!(read(response).await, Ok((FRAMES, None)));
    wait_until(60, "the memory is free", || held() == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_survives_a_message_burst_while_handler_is_blocked() {
    const FRAMES: usize = 16_000;
    let may_run = Arc::new(Notify::new());
    let gate = may_run.clone();
    let blocked = post(async move |body: Body| {
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(gate.notified()));
        read_body(body, FRAMES).await
    });
    let server = serving_with(1, Router::new().route("/etcdserverpb.Watch/Watch", blocked)).await;
    let client = connect(&server).await;
    let (response, mut out) = call(&client, "etcdserverpb.Watch/Watch", &[0], false).await;
    for frame in 2..=FRAMES {
        out.send_data(Bytes::from_static(&[0]), frame == FRAMES).expect("it is connected");
    }
    let held = || server.held(MemoryKind::Streams);
    let collected = timeout(Duration::from_secs(60), wait_until(u64::MAX, "", || held() >= FRAMES * 3 / 4)).await;
    may_run.notify_one();
    collected.expect("the connection collects the frames");
    assert_eq!(read(response).await, Ok((FRAMES, None)));
}
