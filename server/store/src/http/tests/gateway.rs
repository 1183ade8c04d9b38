//! Requests of the JSON gateway over HTTP/1.1.

use super::*;

const WHOLE: &str = "Content-Length: 2\r\n\r\n{}";
const OPEN: &str = "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n";
const LONG_LIVED: [(&str, &str); 4] =
    [("watch", WHOLE), ("watch", OPEN), ("lease/keepalive", OPEN), ("lock/lock", WHOLE)];

async fn send(server: &TestServer, method: &str, rest: &str) -> TcpStream {
    let mut client = server.connect().await;
    let form = "Content-Type: application/x-www-form-urlencoded";
    let request = format!("POST /v3/{method} HTTP/1.1\r\nHost: a\r\n{form}\r\n{rest}");
    client.write_all(request.as_bytes()).await.expect("it is connected");
    client
}

async fn read_until(client: &mut TcpStream, end: &str) {
    let mut response = Vec::new();
    while !response.ends_with(end.as_bytes()) {
        let bytes = client.read_buf(&mut response).await.expect("a response");
        assert!(bytes > 0, "no {end:?} after {:?}", String::from_utf8_lossy(&response));
    }
}

#[tokio::test(start_paused = true)]
async fn long_lived_request_may_idle_and_ends_on_disconnect() {
    let server = serving_like_etcd().await;
    for (method, body) in LONG_LIVED {
        for stray in ["", "1"] {
            let mut client = send(&server, method, body).await;
            sleep(Duration::from_secs(7_200)).await;
            client.write_all(stray.as_bytes()).await.expect("it is connected");
            sleep(Duration::from_secs(3)).await;
            assert_eq!(server.http.limit.connections().len(), 1, "{method} {body:?}");
            client.shutdown().await.expect("it is connected");
            wait_until(3, method, || server.http.limit.connections().is_empty()).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn long_lived_request_gets_an_error_and_does_not_delay_shutdown() {
    let server = serving_like_etcd().await;
    let mut clients = Vec::new();
    for (method, body) in LONG_LIVED {
        clients.push(send(&server, method, body).await);
    }
    let _reads_nothing = send(&server, "election/observe", WHOLE).await;
    sleep(Duration::from_secs(2)).await;
    server.stop.send(()).expect("it serves");
    timeout(Duration::from_secs(1), server.serving).await.expect("it stops at once").expect("it does not panic");
    for mut client in clients {
        let response = read_all(&mut client).await;
        assert!(response.contains("\"code\":14") && response.contains("server stopped"), "{response:?}");
        assert!(response.starts_with("HTTP/1.1 503") || response.ends_with("}\n\r\n0\r\n\r\n"), "{response:?}");
    }
}

#[tokio::test]
async fn duplex_body_is_charged_only_for_its_longest_message() {
    let server = serving_like_etcd().await;
    let mut client = send(&server, "lease/keepalive", OPEN).await;
    read_until(&mut client, "{}\r\n").await;
    let before = server.held(MemoryKind::Connections);
    for _ in 0..100 {
        let chunk = format!("2000\r\n{{{}}}\r\n", " ".repeat(0x2000 - 2));
        client.write_all(chunk.as_bytes()).await.expect("it is connected");
        read_until(&mut client, "}\r\n").await;
    }
    assert_eq!(server.held(MemoryKind::Connections) - before, 0x2000 / 2 * 5);
    client.write_all(b"0\r\n\r\n").await.expect("it is connected");
    read_until(&mut client, "0\r\n\r\n").await;
    server.get(&mut client).await;
}

#[tokio::test]
async fn a_body_of_three_megabytes_arrives() {
    let server = serving_like_etcd().await;
    let body = format!("Content-Length: {}\r\n\r\n{}", 3 << 20, " ".repeat(3 << 20));
    read_until(&mut send(&server, "kv/put", &body).await, "3145728 bytes").await;
}

#[tokio::test(start_paused = true)]
async fn partial_messages_and_unread_events_time_out() {
    let server = serving_like_etcd().await;
    let _half = send(&server, "watch", &format!("{OPEN}1\r\n{{\r\n")).await;
    let _reads_nothing = send(&server, "election/observe", WHOLE).await;
    sleep(Duration::from_secs(20)).await;
    assert!(server.http.limit.connections().len() == 2 && server.held(MemoryKind::Responses) > 0);
    wait_until(90, "both are cut off", || server.http.limit.connections().is_empty()).await;
    assert_eq!(server.held(MemoryKind::Responses), 0);
}
