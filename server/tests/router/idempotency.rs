//! Writes with an `Idempotency-Key`. The simulator sends them to other nodes, under faults: `sim/src/workload`.

use quorate_server::dialect::Dialect;

use crate::Server;

const REPLAYED: &str = "idempotency-replayed";

#[tokio::test]
async fn retry_returns_the_cached_response_and_changes_nothing() {
    let server = Server::start().await;
    let plain = ("accept", "*/*");
    let absent = ("if-none-match", "*");
    let writes = [
        ("PUT", "/kv/a", absent, 200),
        ("PUT", "/kv/a", absent, 412),
        ("DELETE", "/kv/a", plain, 200),
        ("PUT", "/kv/a?ttl=600", absent, 200),
        ("PUT", "/kv/a?ttl=600", absent, 412),
        ("PUT", "/kv/a?lease=1", plain, 404),
        ("DELETE", "/kv?prefix=a", plain, 200),
    ];
    let mut firsts = Vec::new();
    for (number, (method, uri, header, status)) in writes.into_iter().enumerate() {
        let first = server.send_with(method, uri, &[header, ("idempotency-key", &number.to_string())], "1").await;
        assert_eq!((first.status, first.header(REPLAYED)), (status, None), "{}", first.text());
        firsts.push(first);
    }
    for (number, ((method, uri, header, _), first)) in writes.into_iter().zip(firsts).enumerate() {
        let again = server.send_with(method, uri, &[header, ("idempotency-key", &format!("\"{number}\""))], "1").await;
        assert_eq!((again.status, again.text(), again.tag()), (first.status, first.text(), first.tag()));
        assert_eq!(again.header(REPLAYED), Some("true"));
    }
    assert_eq!(server.get("/kv/a").await.header("quorate-revision"), Some("4"));
}

#[tokio::test]
async fn idempotency_key_reuse_for_another_request_is_rejected() {
    let server = Server::start().await;
    let key = ("idempotency-key", "k");
    // A request that is rejected before it is proposed does not consume its key.
    server.send_with("PUT", "/kv/a", &[key], "x").await.not_applied(400, "invalid-json");
    server.send_with("PUT", "/kv/a", &[key], "1").await.ok();
    for (method, uri, headers, body) in [
        ("PUT", "/kv/a", &[key][..], "2"),
        ("PUT", "/kv/b", &[key], "1"),
        ("PUT", "/kv/a?ttl=5", &[key], "1"),
        ("PUT", "/kv/a", &[key, ("if-match", "*")], "1"),
        ("PUT", "/kv/a", &[key, ("content-type", "application/octet-stream")], "1"),
        ("DELETE", "/kv/a", &[key], ""),
    ] {
        server.send_with(method, uri, headers, body).await.not_applied(422, "idempotency-key-reused");
    }
    assert_eq!(server.get("/kv/a").await.ok().header("quorate-revision"), Some("1"));
}

#[tokio::test]
async fn invalid_idempotency_key_is_rejected_and_other_routes_ignore_the_header() {
    let server = Server::start().await;
    let key = ("idempotency-key", "k");
    let long = "k".repeat(256);
    for headers in [&[key, key][..], &[(key.0, "")], &[(key.0, "\"\"")], &[(key.0, &long)]] {
        server.send_with("PUT", "/kv/a", headers, "1").await.not_applied(400, "invalid-request");
    }
    assert_eq!(server.send_with("GET", "/kv", &[key], "").await.ok().header("quorate-revision"), Some("0"));
    // Some clients send the header with every request.
    server.send_with("PUT", "/cluster/limits", &[key], "{}").await.ok();
    assert_eq!(server.in_dialect(Dialect::Raftexample).send_with("PUT", "/a", &[key], "1").await.status, 204);
}
