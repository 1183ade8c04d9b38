//! A cluster changes its peer security under writes, and no write fails.

use std::cell::Cell;
use std::time::Duration;

use quorate::{Consistency, Node, NodeConfig, PeerMode};
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::pki::{Ca, Mount};
use super::{cluster, fails_with, hello_with_files, joiner_hello, send_hello, start, stop, token};
use crate::common::{addrs, config, run, until};

/// Writes through these nodes for as long as `work` lasts.
async fn under_writes<T>(nodes: &[Node], work: impl Future<Output = T>) -> T {
    let is_done = Cell::new(false);
    let writes = async {
        for node in nodes.iter().cycle().take_while(|_| !is_done.get()) {
            node.write("key value".into()).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let work = async {
        let result = work.await;
        is_done.set(true);
        result
    };
    tokio::join!(writes, work).1
}

async fn restart(nodes: &mut Vec<Node>, n: usize, config: NodeConfig) {
    let old = nodes.remove(n);
    let new = under_writes(nodes, async {
        old.stop().await.unwrap();
        let new = start(config).await;
        new.ready().await.unwrap();
        new.read(Consistency::Linearizable).await.unwrap();
        until("it reaches all", async || new.cluster().unreachable.is_empty()).await;
        new
    });
    let new = new.await;
    nodes.insert(n, new);
}

#[test]
fn certificates_and_ca_rotate_under_writes() {
    let dir = TempDir::new().unwrap();
    let old = Ca::new(dir.path(), "old");
    let new = Ca::new(dir.path(), "new");
    let addrs = addrs(3);
    let pair = |ca: &Ca, n: usize| ca.node(&format!("n{n}"));
    let mut mounts = [0, 1, 2].map(|n| Mount::new(dir.path().join(format!("tls{n}")), &pair(&old, n), &[&old]));
    let configs = [0, 1, 2].map(|n| config(n, &addrs, dir.path()).peer_tls(mounts[n].files()));
    run(async {
        let mut nodes = cluster(configs.clone()).await;
        // Each step has a probe that shows completion: its issuer, the CA that it trusts, and whether it is accepted.
        let steps = [
            (&old, vec![&old, &new], (&new, &old, true)),
            (&new, vec![&old, &new], (&old, &new, true)),
            (&new, vec![&new], (&old, &new, false)),
        ];
        for (issuer, trusted, (shows, trusts, is_accepted)) in steps {
            let probe_files = shows.node("newcomer").trust(&trusts.path);
            under_writes(&nodes, async {
                for (n, mount) in mounts.iter_mut().enumerate() {
                    mount.set(&pair(issuer, n), &trusted);
                }
                for addr in &addrs {
                    until("the step", async || {
                        hello_with_files(&probe_files, addr, &joiner_hello()).await.is_ok() == is_accepted
                    })
                    .await;
                }
            })
            .await;
        }
        // New connections, in both directions.
        restart(&mut nodes, 0, configs[0].clone()).await;
        stop(nodes).await;
    });
}

async fn migrate(dir: &TempDir, protect: impl Fn(NodeConfig) -> NodeConfig, error: &str) {
    let addrs = addrs(3);
    let mut nodes = cluster((0..3).map(|n| config(n, &addrs, dir.path()))).await;
    for mode in [PeerMode::Accept, PeerMode::Prefer, PeerMode::Require] {
        for n in 0..3 {
            restart(&mut nodes, n, protect(config(n, &addrs, dir.path())).peer_mode(mode)).await;
        }
        let plain = send_hello(TcpStream::connect(&addrs[0]).await.unwrap(), &joiner_hello()).await.unwrap();
        match mode {
            PeerMode::Require => fails_with(plain, &[error]),
            _ => plain.unwrap(),
        }
    }
    stop(nodes).await;
}

#[test]
fn a_cluster_moves_to_tls_node_by_node() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let protect = |config: NodeConfig| {
        let files = ca.node(&config.name);
        config.peer_tls(files)
    };
    run(migrate(&dir, protect, "requires TLS"));
}

#[test]
fn a_cluster_moves_to_a_token_node_by_node() {
    run(migrate(&TempDir::new().unwrap(), |config| config.peer_token(token(0)), "requires the peer token"));
}
