//! Requests of the JSON gateway over HTTP/1.1.

use super::*;

const WHOLE: &str = "Content-Length: 2\r\n\r\n{}";
const OPEN: &str = "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n";
const LASTING: [(&str, &str); 4] = [("watch", WHOLE), ("watch", OPEN), ("lease/keepalive", OPEN), ("lock/lock", WHOLE)];

async fn send(server: &Server, method: &str, rest: &str) -> TcpStream {
    let mut client = server.connect().await;
    let form = "Content-Type: application/x-www-form-urlencoded";
    let request = format!("POST /v3/{method} HTTP/1.1\r\nHost: a\r\n{form}\r\n{rest}");
    client.write_all(request.as_bytes()).await.expect("it is connected");
    client
}

async fn read_until(client: &mut TcpStream, end: &str) {
    let mut answer = Vec::new();
    while !answer.ends_with(end.as_bytes()) {
        let bytes = client.read_buf(&mut answer).await.expect("an answer");
        assert!(bytes > 0, "no {end:?} after {:?}", String::from_utf8_lossy(&answer));
    }
}

#[tokio::test(start_paused = true)]
async fn what_lasts_may_be_silent_for_hours_and_ends_when_its_client_goes() {
    let server = serving_like_etcd().await;
    for (method, body) in LASTING {
        for stray in ["", "1"] {
            let mut client = send(&server, method, body).await;
            sleep(Duration::from_secs(7_200)).await;
            client.write_all(stray.as_bytes()).await.expect("it is connected");
            sleep(Duration::from_secs(3)).await;
            assert_eq!(server.clients.places.connections().len(), 1, "{method} {body:?}");
            client.shutdown().await.expect("it is connected");
            within(3, method, || server.clients.places.connections().is_empty()).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_lasts_does_not_delay_a_stop_and_is_told_of_it() {
    let server = serving_like_etcd().await;
    let mut clients = Vec::new();
    for (method, body) in LASTING {
        clients.push(send(&server, method, body).await);
    }
    let _reads_nothing = send(&server, "election/observe", WHOLE).await;
    sleep(Duration::from_secs(2)).await;
    server.stop.send(()).expect("it serves");
    timeout(Duration::from_secs(1), server.serving).await.expect("it stops at once").expect("it does not panic");
    for mut client in clients {
        let answer = read_all(&mut client).await;
        assert!(answer.contains("\"code\":14") && answer.contains("server stopped"), "{answer:?}");
        assert!(answer.starts_with("HTTP/1.1 503") || answer.ends_with("}\n\r\n0\r\n\r\n"), "{answer:?}");
    }
}

#[tokio::test]
async fn a_body_stays_open_while_answers_flow_and_only_its_longest_message_counts() {
    let server = serving_like_etcd().await;
    let mut client = send(&server, "lease/keepalive", OPEN).await;
    read_until(&mut client, "{}\r\n").await;
    for _ in 0..100 {
        let chunk = format!("2000\r\n{{{}}}\r\n", " ".repeat(0x2000 - 2));
        client.write_all(chunk.as_bytes()).await.expect("it is connected");
        read_until(&mut client, "}\r\n").await;
    }
    assert_eq!(server.clients.places.totals.held.bytes(Use::Requests), 0x2000);
    client.write_all(b"0\r\n\r\n").await.expect("it is connected");
    read_until(&mut client, "0\r\n\r\n").await;
    server.ask(&mut client).await;
}

#[tokio::test]
async fn a_body_of_three_megabytes_arrives() {
    let server = serving_like_etcd().await;
    let body = format!("Content-Length: {}\r\n\r\n{}", 3 << 20, " ".repeat(3 << 20));
    read_until(&mut send(&server, "kv/put", &body).await, "3145728 bytes").await;
}

#[tokio::test(start_paused = true)]
async fn half_a_message_and_events_that_nobody_reads_are_cut_off() {
    let server = serving_like_etcd().await;
    let _half = send(&server, "watch", &format!("{OPEN}1\r\n{{\r\n")).await;
    let _reads_nothing = send(&server, "election/observe", WHOLE).await;
    sleep(Duration::from_secs(20)).await;
    assert!(
        server.clients.places.connections().len() == 2 && server.clients.places.totals.held.bytes(Use::Answers) > 0
    );
    within(90, "both are cut off", || server.clients.places.connections().is_empty()).await;
    assert_eq!(server.clients.places.totals.held.bytes(Use::Answers), 0);
}

#[tokio::test]
async fn answers_that_nobody_reads_share_a_budget() {
    let server = serving_like_etcd().await;
    let mut crowd = Vec::new();
    for _ in 0..server.clients.places.totals.bytes_max(Use::Answers) / LARGE {
        crowd.push(send(&server, "kv/range", WHOLE).await);
    }
    within(20, "they use it up", || {
        server.clients.places.totals.held.bytes(Use::Answers) == server.clients.places.totals.bytes_max(Use::Answers)
    })
    .await;
    read_until(&mut send(&server, "kv/range", WHOLE).await, "or at another node\"}").await;
    read_until(&mut send(&server, "kv/put", WHOLE).await, "2 bytes").await;
    drop(crowd);
    within(20, "it is free again", || server.clients.places.totals.held.bytes(Use::Answers) == 0).await;
}
