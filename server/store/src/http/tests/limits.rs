//! The limits for clients, just below and just above.

use axum::BoxError;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;

use super::super::memory_budget::{MemoryBudget, UsedBytes};
use super::super::metered::{MeteredBody, SharedCharge};
use super::*;

#[test]
fn ip_gets_the_full_budget_and_a_connection_half() {
    for (kind, mib) in [(BudgetKind::Streams, 512), (BudgetKind::Requests, 128), (BudgetKind::Responses, 256)] {
        let all = Arc::new(GlobalBudget::default());
        let address = Arc::new(UsedBytes::default());
        let [a, b, c] = [(); 3].map(|()| MemoryBudget::new(all.clone(), address.clone()));
        let fill = |one: &Arc<MemoryBudget>| Vec::from_iter(std::iter::from_fn(|| one.try_charge(kind, 1 << 20)));
        let charges = [fill(&a), fill(&b)];
        assert_eq!(charges.each_ref().map(Vec::len), [mib / 2; 2], "{kind:?}");
        assert!(c.has_capacity(kind, 128 << 10) && !c.has_capacity(kind, (128 << 10) + 1), "{kind:?}");
    }
}

#[test]
fn http1_request_is_charged_above_16_kib() {
    let all = Arc::new(GlobalBudget::default());
    let connection = ConnState::new(all.clone(), Arc::default());
    assert!(connection.reserve(16 << 10) && all.used.bytes(BudgetKind::Http1) == 0);
    assert!(connection.reserve((16 << 10) + 1) && all.used.bytes(BudgetKind::Http1) > 16 << 10);
}

#[tokio::test]
async fn a_head_may_have_a_hundred_headers_and_64_kib() {
    let server = serving(4).await;
    let head = |headers: String| format!("GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n{headers}\r\n");
    let long = |bytes: usize| head(format!("X: {}\r\n", "x".repeat(bytes - head(String::new()).len() - 5)));
    let many = |headers: usize| head("X: 1\r\n".repeat(headers - 2));
    // hyper checks the length only of a head that is not complete yet.
    let unfinished = long((64 << 10) + 1)[..64 << 10].to_owned();
    for (request, status) in [(many(100), "200"), (many(101), "431"), (long(64 << 10), "200"), (unfinished, "431")] {
        let mut client = server.connect().await;
        client.write_all(request.as_bytes()).await.expect("it is connected");
        assert_eq!(&read_all(&mut client).await[9..12], status, "{} bytes", request.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_must_end_or_grow_by_512_kib_in_30_seconds() {
    for (pieces, seconds, bytes, arrives) in
        [(1, 29, 1, true), (1, 31, 1, false), (3, 29, 512 << 10, true), (2, 29, (512 << 10) - 1, false)]
    {
        let body = stream::iter(0..pieces).then(move |_| async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<_, BoxError>(Frame::data(Bytes::from(vec![0; bytes])))
        });
        let call = CallInfo::of(&Request::put("/kv/a").body(()).expect("a request"));
        let budget = MemoryBudget::new(Arc::default(), Arc::default());
        let metered = MeteredBody::new(StreamBody::new(body.boxed()), call, budget, SharedCharge::default());
        assert_eq!(BodyExt::collect(metered).await.is_ok(), arrives, "{bytes} bytes every {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn http2_request_is_charged_above_4_kib() {
    for (bytes, counted) in [(4 << 10, 0), ((4 << 10) + 1, (4 << 10) + 1)] {
        let body = stream::iter([Ok::<_, BoxError>(Frame::data(Bytes::from(vec![0; bytes])))]);
        let call = CallInfo::of(&Request::put("/kv/a").body(()).expect("a request"));
        let all = Arc::new(GlobalBudget::default());
        let charged = SharedCharge::default();
        let budget = MemoryBudget::new(all.clone(), Arc::default());
        BodyExt::collect(MeteredBody::new(StreamBody::new(body), call, budget, charged.clone())).await.expect("a body");
        assert_eq!(all.used.bytes(BudgetKind::Requests), counted);
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_gives_requests_ten_seconds() {
    for (millis, is_served) in [(9_900, true), (10_200, false)] {
        let slow = move || async move {
            sleep(Duration::from_millis(millis)).await;
            "here"
        };
        let server = serving_with(1, Router::new().route("/", get(slow))).await;
        let mut client = server.connect().await;
        client.write_all(GET).await.expect("it is connected");
        server.stop.send(()).expect("it serves");
        let mut response = Vec::new();
        // The server may have reset the connection.
        let _ = client.read_to_end(&mut response).await;
        assert_eq!(response.ends_with(b"here"), is_served, "{millis} ms");
    }
}
