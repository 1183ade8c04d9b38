//! The limits for clients, just below and just above.

use axum::BoxError;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;

use super::super::metered::{MeteredBody, SharedReservation};
use super::*;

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
async fn a_message_must_end_or_grow_by_64_kib_in_30_seconds() {
    for (pieces, seconds, bytes, arrives) in
        [(1, 29, 1, true), (1, 31, 1, false), (3, 29, 64 << 10, true), (2, 29, (64 << 10) - 1, false)]
    {
        let body = stream::iter(0..pieces).then(move |_| async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<_, BoxError>(Frame::data(Bytes::from(vec![0; bytes])))
        });
        let call = CallInfo::of(&Request::put("/kv/a").body(()).expect("a request"));
        let metered = MeteredBody::new(StreamBody::new(body.boxed()), call, memory(), SharedReservation::default());
        assert_eq!(BodyExt::collect(metered).await.is_ok(), arrives, "{bytes} bytes every {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn message_above_4_kib_reserves_its_length_and_its_encoding() {
    for (bytes, reserved) in [(4 << 10, 0), (5_000, 12_500)] {
        let body = stream::iter([Ok::<_, BoxError>(Frame::data(Bytes::from(vec![0; bytes])))]);
        let call = CallInfo::of(&Request::put("/kv/a").body(()).expect("a request"));
        let memory = memory();
        let held = || memory.account.pool().stats(MemoryKind::Requests).used_bytes;
        let reservation = SharedReservation::default();
        let mut metered = MeteredBody::new(StreamBody::new(body), call, memory.clone(), reservation.clone());
        metered.frame().await.expect("a frame").expect("no error");
        assert_eq!(held(), if reserved == 0 { 0 } else { MESSAGE_BYTES_MAX / 2 * 5 }, "its length is not announced");
        BodyExt::collect(metered).await.expect("a body");
        assert_eq!(held(), reserved);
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
