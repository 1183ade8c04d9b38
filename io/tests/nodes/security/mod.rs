//! TLS and token authentication between peers.

mod authentication;
mod certificates;
mod changes;
mod files;
mod mismatches;
mod pki;
mod restrictions;
mod secret;

use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::join_all;
use quorate::inside::tls::{ClientTls, server_name};
use quorate::{ClusterId, Node, NodeConfig, NodeId, PeerToken, TlsFiles};
use quorate_core::process::Process;
use quorate_core::wire::{
    FrameKind, HANDSHAKE_BYTES_MAX, HandshakeError, Hello, PROTOCOL_VERSION, Purpose, decode_frame, encode_frame,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::common::Pairs;

fn token(number: u8) -> PeerToken {
    PeerToken::new([b'a' + number; 20]).unwrap()
}

/// Starts all nodes, and waits until they are ready.
async fn cluster(configs: impl IntoIterator<Item = NodeConfig>) -> Vec<Node> {
    let nodes = join_all(configs.into_iter().map(start)).await;
    for node in &nodes {
        node.ready().await.unwrap();
    }
    nodes
}

async fn start(mut config: NodeConfig) -> Node {
    // No write may fail because the machine is busy.
    config.request_timeout = Duration::from_secs(30);
    Node::start(config, Pairs).await.unwrap()
}

async fn stop(nodes: Vec<Node>) {
    for stopped in join_all(nodes.iter().map(Node::stop)).await {
        stopped.unwrap();
    }
}

fn addr_of(config: &NodeConfig) -> String {
    config.initial_cluster.members[&config.name][0].clone()
}

/// A hello from a non-participating process, so that it is not mistaken for a copy of a member.
fn hello(cluster_id: ClusterId, node_id: NodeId, name: &str) -> Hello {
    Hello {
        version_min: PROTOCOL_VERSION,
        version_max: PROTOCOL_VERSION,
        cluster_id,
        node_id,
        process: Process::default(),
        name: name.to_owned(),
        expect: None,
        purpose: Purpose::Control,
        membership: None,
    }
}

fn joiner_hello() -> Hello {
    hello(ClusterId::NONE, NodeId(77), "newcomer")
}

/// Whether the node accepts this hello, or why not.
async fn send_hello(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    hello: &Hello,
) -> std::io::Result<Result<(), String>> {
    stream.write_all(&encode_frame(FrameKind::Hello, 0, 0, hello.encode()).unwrap().concat()).await?;
    let mut buf = BytesMut::new();
    loop {
        match decode_frame(&mut buf, HANDSHAKE_BYTES_MAX).unwrap() {
            Some(frame) if frame.kind == FrameKind::Welcome => return Ok(Ok(())),
            Some(frame) => return Ok(Err(HandshakeError::decode(frame.payload).unwrap().text)),
            None if stream.read_buf(&mut buf).await? == 0 => return Err(std::io::ErrorKind::UnexpectedEof.into()),
            None => {}
        }
    }
}

/// The same over TLS, with these files.
async fn hello_with_files(files: &TlsFiles, addr: &str, hello: &Hello) -> Result<(), String> {
    let tls = ClientTls::load(files.trusted_ca.as_deref(), Some((&files.cert, &files.key)), &[]).unwrap();
    hello_with_tls(&tls, addr, hello).await
}

async fn hello_with_tls(tls: &ClientTls, addr: &str, hello: &Hello) -> Result<(), String> {
    let greeted = async {
        let stream = TcpStream::connect(addr).await?;
        send_hello(TlsConnector::from(tls.config()).connect(server_name(addr).unwrap(), stream).await?, hello).await
    };
    greeted.await.unwrap_or_else(|error| Err(tls.explain(&error)))
}

#[track_caller]
fn fails_with<T: std::fmt::Debug>(result: Result<T, impl ToString>, parts: &[&str]) {
    let why = result.map_err(|error| error.to_string()).unwrap_err();
    assert!(parts.iter().all(|part| why.contains(part)), "{why}\nlacks one of {parts:?}");
}
