//! Watches, locks and large responses of the REST API over HTTP/1.1.

use super::*;

const WATCH: &str = "GET /watch?key=a HTTP/1.1\r\nHost: a\r\nAccept: text/event-stream\r\n\r\n";
const LOCK: &str = "POST /locks/a/b HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}";

/// A server whose watch sends chunks of `bytes` bytes; nothing if that is 0.
async fn serving_rest(bytes: usize) -> TestServer {
    let pieces = move || stream::repeat(bytes).take_while(|bytes| std::future::ready(*bytes > 0));
    let body = move || pieces().map(|bytes| Ok::<_, io::Error>(vec![b'x'; bytes])).chain(stream::pending());
    let waits = post(async |_: Bytes| std::future::pending::<()>().await);
    let watch = get(move || async move { Body::from_stream(body()) });
    let router =
        Router::new().route("/kv", watch.clone()).route("/txn", post(move || async move { vec![b'x'; bytes] }));
    serving_with(20, router.route("/watch", watch).route("/locks/{*name}", waits)).await
}

async fn send(server: &TestServer, request: &str) -> TcpStream {
    let mut client = server.connect().await;
    client.write_all(request.as_bytes()).await.expect("it is connected");
    client
}

#[tokio::test(start_paused = true)]
async fn watches_and_locks_last_until_disconnect_or_shutdown() {
    let server = serving_rest(0).await;
    let leaving = [send(&server, WATCH).await, send(&server, LOCK).await];
    let mut watch = send(&server, WATCH).await;
    let mut lock = send(&server, LOCK).await;
    sleep(Duration::from_secs(3_600)).await;
    assert_eq!(server.http.limit.connections().len(), 4);
    drop(leaving);
    wait_until(3, "two have gone", || server.http.limit.connections().len() == 2).await;
    server.stop.send(()).expect("it serves");
    timeout(Duration::from_secs(1), server.serving).await.expect("it stops at once").expect("it does not panic");
    let watch = read_all(&mut watch).await;
    let lock = read_all(&mut lock).await;
    assert!(watch.contains(r#"data: {"type":"error","problem":{"type":"urn:quorate:problem:stopping""#), "{watch:?}");
    assert!(watch.ends_with("}\n\n\r\n0\r\n\r\n"), "{watch:?}");
    assert!(lock.starts_with("HTTP/1.1 503") && lock.contains("problem:stopping"), "{lock:?}");
    assert!(lock.contains(r#""outcome":"unknown""#), "{lock:?}");
}

#[tokio::test(start_paused = true)]
async fn unread_events_and_lists_are_charged_and_time_out() {
    for request in [WATCH, "GET /kv HTTP/1.1\r\nHost: a\r\n\r\n"] {
        let server = serving_rest(1 << 20).await;
        let _reads_nothing = send(&server, request).await;
        sleep(Duration::from_secs(20)).await;
        assert!(server.held(MemoryKind::Responses) > 0, "{request}");
        wait_until(90, "it is cut off", || server.http.limit.connections().is_empty()).await;
        assert_eq!(server.held(MemoryKind::Responses), 0);
    }
}

#[tokio::test]
async fn response_to_a_write_is_delivered_even_beyond_the_limit() {
    let server = serving_rest(LARGE).await;
    let txn = "POST /txn HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let mut occupied = server.http.limit.pool.account().empty(MemoryKind::Responses);
    occupied.force(POOL_BYTES / 16 * 9);
    let response = read_all(&mut send(&server, txn).await).await;
    assert!(response.starts_with("HTTP/1.1 200") && response.len() > LARGE, "{response:.300}");
}
