//! Which peers a cluster with TLS or a token accepts and rejects.

use std::net::TcpListener;

use quorate::inside::tls::{ClientTls, server_name};
use quorate::{Bytes, ClusterId, Consistency, InitialState, NewMember, NodeConfig, NodeId, PeerMode};
use quorate_core::wire::{FrameKind, MemberAction, MemberRequest, Request, encode_frame};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;

use super::pki::Ca;
use super::{
    addr_of, cluster, fails_with, hello, hello_with_files, hello_with_tls, joiner_hello, send_hello, start, stop, token,
};
use crate::common::{addrs, config, run, snapshot_and_purge, until, with};
use crate::logged;

#[test]
fn tls_binds_each_member_to_its_own_certificate() {
    logged::capture();
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ours");
    let other = Ca::new(dir.path(), "theirs");
    run(async {
        let configs = NodeConfig::local_cluster(3).unwrap();
        let addr = &addr_of(&configs[0]);
        let nodes =
            cluster(configs.into_iter().map(|config| with(config, |it| it.peer_tls = Some(ca.node(&it.name))))).await;
        for node in &nodes {
            node.write(vec![7; 1 << 20].into()).await.unwrap();
        }
        assert_eq!(logged::in_this_test("rejected a connection"), [""; 0]);

        let plain = send_hello(TcpStream::connect(addr).await.unwrap(), &joiner_hello()).await.unwrap();
        fails_with(plain, &["requires TLS"]);
        let anonymous = ClientTls::load(Some(&ca.path), None, &[]).unwrap();
        fails_with(hello_with_tls(&anonymous, addr, &joiner_hello()).await, &["requires a client certificate"]);
        let foreign = other.node("n2").trust(&ca.path);
        fails_with(hello_with_files(&foreign, addr, &joiner_hello()).await, &["does not trust its CA (CN=theirs)"]);

        let n3 = hello(nodes[0].cluster().cluster_id, nodes[2].node_id(), "any name");
        for claim in [&n3, &joiner_hello()] {
            fails_with(hello_with_files(&ca.client("n3"), addr, claim).await, &["is a client's"]);
        }
        let empty_n3 = hello(ClusterId::NONE, NodeId(78), "n3");
        for hello in [&n3, &empty_n3] {
            fails_with(hello_with_files(&ca.node("n2"), addr, hello).await, &["CN=n2", "is not that of \"n3\""]);
            let elsewhere = ca.issue("any", &["10.0.0.9"], |_| {});
            fails_with(hello_with_files(&elsewhere, addr, hello).await, &["is not that of \"n3\""]);
            // Accepted by name, as CN or as host, wherever the member has moved; and by address.
            for own in [ca.issue("n3", &["10.0.0.9"], |_| {}), ca.issue("any", &["n3"], |_| {}), ca.node("any")] {
                assert_eq!(hello_with_files(&own, addr, hello).await, Ok(()));
            }
        }
        for why in ["requires TLS", "presented no certificate", "another CA", "is a client's", "is not that of"] {
            until(why, async || !logged::in_this_test(why).is_empty()).await;
        }
        stop(nodes).await;
    });
}

/// As kubeadm and cfssl issue them: the CN identifies no node.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs more loopback addresses than 127.0.0.1")]
fn host_certificates_work_for_bootstrap_join_and_snapshot() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let hosts = ["localhost", "127.0.0.2", "127.0.0.3"];
    let free = |host: &str| format!("{host}:{}", TcpListener::bind((host, 0)).unwrap().local_addr().unwrap().port());
    let addrs = hosts.map(free);
    let files = |n: usize| ca.issue("etcd-peer", &[hosts[n]], |_| {});
    run(async {
        let mut nodes = cluster((0..2).map(|n| config(n, &addrs[..2], dir.path()).peer_tls(files(n)))).await;
        let value = Bytes::from(vec![7; 2 << 20]);
        nodes[0].write(value.clone()).await.unwrap();
        for node in &nodes {
            node.read(Consistency::Linearizable).await.unwrap();
            snapshot_and_purge(node, true).await;
        }
        let mut joiner = NodeConfig::in_memory("n2").listen(&addrs[2]).join([&addrs[0]]).peer_tls(files(2));
        "test".clone_into(&mut joiner.initial_cluster.token);
        nodes.extend(cluster([joiner]).await);
        assert_eq!(
            nodes[2].read(Consistency::Linearizable).await.unwrap().get(&value[..4]).unwrap(),
            Some(value.slice(4..))
        );

        let n1 = hello(nodes[0].cluster().cluster_id, nodes[1].node_id(), "n1");
        fails_with(hello_with_files(&files(2), &addrs[0], &n1).await, &["is not that of \"n1\" at 127.0.0.2:"]);
        stop(nodes).await;
    });
}

#[test]
fn peer_presenting_another_members_certificate_is_rejected() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    run(async {
        let mut nodes = Vec::new();
        for config in NodeConfig::local_cluster(2).unwrap() {
            nodes.push(start(config.peer_tls(ca.node("n1"))).await);
        }
        for node in &nodes {
            let says = || node.health().ready.unwrap_err().contains("is not that of \"n2\"");
            until("both say why", async || says()).await;
        }
        stop(nodes).await;
    });
}

#[test]
fn member_cannot_hold_another_members_id_or_change_its_record() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    run(async {
        let mut config = NodeConfig::local_cluster(1).unwrap().remove(0).peer_tls(ca.node("n1"));
        config.transport.idle_ms_max = 600_000;
        let addr = &addr_of(&config);
        let mut nodes = cluster([config]).await;
        let at = addrs(1).remove(0);
        let waiting = NodeConfig::in_memory("n2").listen(&at).peer_tls(ca.node("n2"));
        nodes.push(start(with(waiting, |it| it.initial_state = InitialState::Existing)).await);
        let n1 = nodes[0].node_id();
        let n2 = nodes[1].node_id();
        let dial = async |name: &str, cluster: ClusterId| {
            let files = ca.node(name);
            let tls = ClientTls::load(Some(&ca.path), Some((&files.cert, &files.key)), &[]).unwrap();
            let stream = TcpStream::connect(addr).await.unwrap();
            let mut stream =
                TlsConnector::from(tls.config()).connect(server_name(addr).unwrap(), stream).await.unwrap();
            send_hello(&mut stream, &hello(cluster, n2, "any")).await.unwrap().unwrap();
            stream
        };
        let mut early = dial("n1", ClusterId::NONE).await;
        nodes[0].add_member(NewMember { name: "n2".to_owned(), peer_addrs: vec![at], learner: true }).await.unwrap();
        assert_eq!(early.read(&mut [0]).await.unwrap(), 0);

        let mut member = dial("n2", nodes[0].cluster().cluster_id).await;
        let peer_addrs = vec![addr.clone()];
        let action = MemberAction::Moved {
            id: n1,
            name: "mine".to_owned(),
            peer_addrs,
            api_addrs: Vec::new(),
            machine_version: 0,
            feature_level: 0,
        };
        let (what, payload) = Request::Member(MemberRequest { deadline_ms: 1000, action }).encode();
        member.write_all(&encode_frame(FrameKind::Request, what, 1, payload).unwrap().concat()).await.unwrap();
        let mut response = Vec::with_capacity(4096);
        member.read_buf(&mut response).await.unwrap();
        assert!(String::from_utf8_lossy(&response).contains("only a member itself"), "{response:?}");
        stop(nodes).await;
    });
}

#[test]
fn stalled_handshakes_neither_block_peers_nor_flood_the_log() {
    logged::capture();
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    run(async {
        let mut config = NodeConfig::local_cluster(1).unwrap().remove(0).peer_tls(ca.node("n1"));
        config.transport.handshake_ms = 600_000;
        let addr = &addr_of(&config);
        let nodes = cluster([config]).await;
        let mut stalled = Vec::new();
        for _ in 0..100 {
            stalled.push(TcpStream::connect(addr).await.unwrap());
        }
        assert_eq!(hello_with_files(&ca.node("newcomer"), addr, &joiner_hello()).await, Ok(()));
        // One host has 16 handshake slots, and the joiner has taken one.
        for stream in &mut stalled[..85] {
            assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        }
        assert_eq!(logged::in_this_test("rejected a connection").len(), 1);

        // Five other hosts need more slots than exist. They evict each other, but not an earlier connection.
        let mut first = TcpStream::connect(addr).await.unwrap();
        stalled.clear();
        assert_eq!(hello_with_files(&ca.node("newcomer"), addr, &joiner_hello()).await, Ok(()));
        for number in 0..80 {
            let socket = TcpSocket::new_v4().unwrap();
            // Its port must not keep a later test from listening on every interface.
            socket.set_reuseaddr(true).unwrap();
            socket.bind(([127, 0, 0, 2 + number % 5], 0).into()).unwrap();
            stalled.push(socket.connect(addr.parse().unwrap()).await.unwrap());
        }
        assert_eq!(stalled[0].read(&mut [0]).await.unwrap(), 0);
        fails_with(send_hello(&mut first, &joiner_hello()).await.unwrap(), &["requires TLS"]);

        // A first message of 60 KB, one byte per record: the connection is closed before it is complete.
        let mut endless = TcpStream::connect(addr).await.unwrap();
        let message = [1, 0, 0xea, 0x60].into_iter().chain([0; 20_000]);
        let _ = endless.write_all(&message.flat_map(|byte| [0x16, 3, 1, 0, 1, byte]).collect::<Vec<u8>>()).await;
        let _ = endless.read_to_end(&mut Vec::new()).await;
        stop(nodes).await;
    });
}

#[test]
fn token_proof_cannot_be_reflected_or_replayed() {
    run(async {
        // The test listens on the second node's address.
        let unknown_peer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own = addrs(1).remove(0);
        let other = unknown_peer.local_addr().unwrap().to_string();
        let node =
            start(NodeConfig::in_memory("n1").bootstrap([("n1", &own), ("n2", &other)]).peer_token(token(0))).await;
        let (mut dialled, _) = unknown_peer.accept().await.unwrap();
        let mut nonce = [0; 36];
        let mut proof = [0; 36];
        dialled.read_exact(&mut nonce).await.unwrap();
        dialled.write_all(&nonce).await.unwrap();
        dialled.read_exact(&mut proof).await.unwrap();
        // A reflected proof gets no hello.
        dialled.write_all(&proof).await.unwrap();
        assert_eq!(dialled.read(&mut [0]).await.unwrap_or(0), 0);

        let mut dialling = TcpStream::connect(&own).await.unwrap();
        let mut responses = Vec::new();
        dialling.write_all(&[nonce, proof].concat()).await.unwrap();
        dialling.read_to_end(&mut responses).await.unwrap();
        assert_eq!(responses.windows(4).filter(|bytes| bytes == b"QTK1").count(), 1, "a nonce, and no proof");
        assert!(String::from_utf8_lossy(&responses).contains("different peer tokens"));
        node.stop().await.unwrap();
    });
}

#[test]
fn unauthenticated_listener_beyond_loopback_warns_once() {
    logged::capture();
    run(async {
        let held = TcpListener::bind("127.0.0.1:0").unwrap();
        let open = || NodeConfig::in_memory("n1").listen("0.0.0.0:0").advertise(held.local_addr().unwrap().to_string());
        for (config, lines) in [
            (NodeConfig::in_memory("n1"), 0),
            (open().peer_token(token(0)), 0),
            (open(), 1),
            (open().peer_token(token(0)).peer_mode(PeerMode::Prefer), 1),
        ] {
            start(config).await.stop().await.unwrap();
            assert_eq!(logged::in_this_test("ANYONE WHO REACHES").len(), lines);
        }
    });
}
