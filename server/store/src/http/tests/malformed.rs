//! Requests that are not valid HTTP/1.1 get a response that names the cause.

use serde_json::Value;

use super::*;

/// Everything that the server sends in response to `request`.
async fn response_to(server: &TestServer, request: &str) -> String {
    let mut client = server.connect().await;
    client.write_all(request.as_bytes()).await.expect("the server reads what it rejects");
    client.shutdown().await.expect("it is connected");
    read_all(&mut client).await
}

#[track_caller]
fn assert_problem(response: &str, status: u16, name: &str, cause: &str) {
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{cause}: {response:?}"));
    let has = |line: &str| head.lines().any(|other| other == line);
    assert!(
        has("content-type: application/problem+json") && has(&format!("content-length: {}", body.len())),
        "{response}"
    );
    let problem: Value = serde_json::from_str(body).expect("JSON");
    assert_eq!(head[9..12], status.to_string(), "{response}");
    assert_eq!((&problem["status"], &problem["type"]), (&status.into(), &format!("urn:quorate:problem:{name}").into()));
    assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains(cause)), "{cause}: {response}");
}

#[tokio::test]
async fn a_head_that_cannot_be_parsed_gets_a_problem_that_names_the_cause() {
    let server = serving(4).await;
    let get = |target: &str, headers: &str| format!("GET {target} HTTP/1.1\r\nHost: a\r\n{headers}\r\n");
    let long = |bytes: usize| format!("/{}", "x".repeat(bytes));
    for (request, status, name, cause) in [
        ("\x16\x03\x01 hello\r\n\r\n".to_owned(), 400, "invalid-request", "without TLS"),
        (get("/kv/a<b", ""), 400, "invalid-request", "%3C"),
        (get("/kv/a\x01", ""), 400, "invalid-request", "percent-encode"),
        (get("/kv/a b", ""), 400, "invalid-request", "%20"),
        ("GET / HTTP/9.9\r\n\r\n".to_owned(), 400, "invalid-request", "HTTP/1.1 or HTTP/1.0"),
        (get("/", "Name : value\r\n"), 400, "invalid-request", "colon"),
        (get("/", "Content-Length: 1\r\nContent-Length: 2\r\n"), 400, "invalid-request", "Content-Length"),
        (get("/", "Transfer-Encoding: gzip\r\n"), 400, "invalid-request", "chunked"),
        (get(&long(66_000), ""), 414, "uri-too-long", "64 KiB"),
        (get(&long(2 << 20), ""), 414, "uri-too-long", "64 KiB"),
        (get("/", &format!("X: {}\r\n", long(2 << 20))), 431, "headers-too-large", "64 KiB"),
        (get("/", &"X: 1\r\n".repeat(100)), 431, "headers-too-large", "100 headers"),
    ] {
        assert_problem(&response_to(&server, &request).await, status, name, cause);
        // The response to the preceding request is unaffected.
        let both = response_to(&server, &(get("/", "") + &request)).await;
        assert_problem(both.split_once("\r\n\r\nhere").expect("the first response").1, status, name, cause);
    }
    wait_until(10, "all connections end", || server.http.limit.connections().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn connection_is_closed_after_a_parse_error() {
    let server = serving(1).await;
    let mut client = server.connect().await;
    client.write_all(b"GET /< HTTP/1.1\r\n\r\n").await.expect("it is connected");
    assert_problem(&read_all(&mut client).await, 400, "invalid-request", "%3C");
    wait_until(60, "the connection ends", || server.http.limit.connections().is_empty()).await;
}

#[tokio::test]
async fn one_host_header_is_required_except_for_http_1_0_and_probes() {
    let router = Router::new().fallback(async || "here");
    let server = serving_with(4, router).await;
    for (head, rejected) in [
        ("GET /kv/a HTTP/1.1", Some("no Host")),
        ("DELETE /kv/a HTTP/1.1", Some("no Host")),
        ("GET /kv/a HTTP/1.1\r\nHost: a\r\nHost: a", Some("more than one")),
        ("GET /kv/a HTTP/1.1\r\nHost: a, b", Some("more than one")),
        ("GET /kv/a HTTP/1.0\r\nHost: a\r\nHost: b", Some("more than one")),
        ("GET /kv/a HTTP/1.1\r\nHost: [::1]:80", None),
        ("GET /kv/a HTTP/1.1\r\nHost:", None),
        ("GET /kv/a HTTP/1.0", None),
        ("OPTIONS / HTTP/1.1", None),
        ("GET /health HTTP/1.1", None),
        ("HEAD /readyz/non_learner HTTP/1.1", None),
    ] {
        let response = response_to(&server, &format!("{head}\r\n\r\n")).await;
        match rejected {
            Some(cause) => assert_problem(&response, 400, "invalid-request", cause),
            None => assert_eq!(&response[9..12], "200", "{head}"),
        }
    }
}
