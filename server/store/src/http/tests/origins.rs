//! The client origin that the router sees, and the memory charge for request heads.

use axum::Extension;

use super::*;

#[tokio::test]
async fn router_gets_client_address_over_http1_and_http2() {
    let handler = async |Extension(origin): Extension<ClientOrigin>| format!("{:?} here", origin.address);
    let server = serving_with(2, Router::new().route("/", get(handler))).await;
    let mut client = server.connect().await;
    client.write_all(b"GET / HTTP/1.0\r\n\r\n").await.expect("it is connected");
    assert!(read_all(&mut client).await.ends_with("Some(127.0.0.1) here"));

    let (client, connection) = h2::client::handshake(server.connect().await).await.expect("it speaks HTTP/2");
    tokio::spawn(connection);
    let request = Request::get("http://localhost/").body(()).expect("a request");
    let (response, _) = client.ready().await.expect("it is connected").send_request(request, true).expect("it is sent");
    let body = response.await.expect("a response").into_body().data().await.expect("a body").expect("it is whole");
    assert_eq!(body, "Some(127.0.0.1) here");
}

#[tokio::test]
async fn long_request_head_is_charged_to_its_connection() {
    let server = serving(1).await;
    let held = || server.held(MemoryKind::Connections);
    let mut client = server.connect().await;
    let head = format!("GET / HTTP/1.0\r\nLong: {}", "x".repeat(40 << 10));
    client.write_all(head.as_bytes()).await.expect("it is connected");
    wait_until(20, "it is charged", || held() >= 80 << 10).await;
    client.write_all(b"\r\n\r\n").await.expect("it is connected");
    assert!(read_all(&mut client).await.ends_with("here"));
    wait_until(20, "it is released", || held() == 0).await;
}
