//! The embedded and the remote handle on tokio, with real disks and sockets.

mod builder;
mod cluster;
mod conformance;
mod coordination;
mod examples;
mod keys;
mod logging;
mod mirror;
mod remote;
mod tasks;

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use quorate_store::{NodeConfig, Store};

use self::conformance::Server;

/// Far above what anything here takes.
const PATIENCE: Duration = Duration::from_secs(60);
/// A lease that outlasts every test.
const LONG: Duration = Duration::from_secs(600);

#[tokio::test]
async fn embedded_handle_conforms() {
    assert_conforms(&single().await, Server::Quorate).await;
}

async fn assert_conforms(store: &Store, server: Server) {
    if let Err(failures) = conformance::run(store, server).await {
        panic!("{failures}");
    }
}

async fn start(node: NodeConfig) -> Store {
    Store::builder(node).start().await.expect("it starts")
}

async fn single() -> Store {
    let store = start(NodeConfig::in_memory("n1")).await;
    within(store.ready()).await.expect("it runs");
    store
}

async fn three() -> Vec<Store> {
    let mut stores = Vec::new();
    for node in NodeConfig::local_cluster(3).expect("there are free ports") {
        stores.push(start(node).await);
    }
    for store in &stores {
        within(store.ready()).await.expect("it runs");
    }
    stores
}

async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("it completes in time")
}

async fn eventually(mut holds: impl AsyncFnMut() -> bool) {
    within(async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

/// Sends `METHOD /path` with a body, and returns the status and the body of the response.
async fn http(url: &str, request: &str, body: &str) -> std::io::Result<(u16, String)> {
    http_with_headers(url, request, "", body).await
}

/// Each line of `headers` ends with CRLF.
async fn http_with_headers(url: &str, request: &str, headers: &str, body: &str) -> std::io::Result<(u16, String)> {
    let address = url.trim_start_matches("http://").to_owned();
    let length = body.len();
    let request = format!("{request} HTTP/1.0\r\nHost: {address}\r\n{headers}Content-Length: {length}\r\n\r\n{body}");
    let exchange = move || {
        let mut stream = TcpStream::connect(address)?;
        let mut response = String::new();
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(request.as_bytes())?;
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").ok_or(std::io::ErrorKind::UnexpectedEof)?;
        Ok((head[9..12].parse().expect("a status"), body.to_owned()))
    };
    tokio::task::spawn_blocking(exchange).await?
}

/// Addresses that are free now. The host is this test's alone, so no other socket takes them.
fn free_addresses<const N: usize>(test: u8) -> [String; N] {
    let [.., high, low] = std::process::id().to_be_bytes();
    let host =
        if cfg!(target_os = "linux") { format!("127.{test}.{high}.{}", low.clamp(1, 254)) } else { "127.0.0.1".into() };
    let listeners = [(); N].map(|()| TcpListener::bind((&*host, 0)).expect("a free port"));
    listeners.each_ref().map(|listener| listener.local_addr().expect("it is bound").to_string())
}
