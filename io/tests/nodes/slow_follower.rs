//! A follower whose bandwidth is below the write rate.

use std::time::Duration;

use quorate::{Node, NodeConfig};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::common::{Pairs, TestNode, addrs, config, run, until, with};

const LOG_BYTES_MAX: usize = 2 << 20;
const VALUE_BYTES: usize = 20_000;
/// The bandwidth of each connection to the slow node.
const BYTES_PER_SEC: f64 = 1e6;

/// A throttling proxy in front of a node.
async fn slow_link(listener: TcpListener, to: String) {
    while let Ok((mut dialled, _)) = listener.accept().await {
        let Ok(mut node) = TcpStream::connect(&to).await else { continue };
        tokio::spawn(async move {
            let (mut from, mut back) = dialled.split();
            let (mut responses, mut into) = node.split();
            let slowly = async {
                let mut buf = vec![0; 16 << 10];
                while let Ok(len @ 1..) = from.read(&mut buf).await {
                    sleep(Duration::from_secs_f64(len as f64 / BYTES_PER_SEC)).await;
                    if into.write_all(&buf[..len]).await.is_err() {
                        return;
                    }
                }
            };
            // The connection ends when either direction ends.
            tokio::select! {
                () = slowly => {}
                _ = tokio::io::copy(&mut responses, &mut back) => {}
            }
        });
    }
}

async fn start(config: NodeConfig) -> TestNode {
    Node::start(with(config, |config| config.compaction.log_bytes_max = LOG_BYTES_MAX), Pairs).await.unwrap()
}

/// Writes faster than the slow node can receive, and returns the peak size of the leader's log.
async fn write_much(leader: &TestNode) -> usize {
    let writers = (0..8_u32).map(|writer| {
        let leader = leader.clone();
        tokio::spawn(async move {
            let mut most = 0;
            for number in 0..150_u32 {
                let mut command = (writer * 2 + number % 2).to_be_bytes().to_vec();
                command.resize(VALUE_BYTES, number as u8);
                leader.write(command.into()).await.unwrap();
                most = most.max(leader.log().bytes());
            }
            most
        })
    });
    let mut most = 0;
    for writer in writers.collect::<Vec<_>>() {
        most = most.max(writer.await.unwrap());
    }
    most
}

#[test]
fn slow_follower_does_not_block_log_compaction() {
    run(async {
        let dir = TempDir::new().unwrap();
        let listed = addrs(3);
        let own = addrs(1).remove(0);
        tokio::spawn(slow_link(TcpListener::bind(&listed[2]).await.unwrap(), own.clone()));
        let slow = config(2, &listed, dir.path()).listen(&own).advertise(&listed[2]);
        let nodes = [
            start(config(0, &listed, dir.path())).await,
            start(config(1, &listed, dir.path())).await,
            start(slow).await,
        ];
        until("ready", async || nodes.iter().all(|node| node.health().ready.is_ok())).await;
        until("it leads", async || nodes[0].transfer_leadership(Some("n0")).await.is_ok()).await;

        let most = write_much(&nodes[0]).await;
        // 24 MB were written. Clients wait when the log reaches twice its limit.
        assert!(most < 5 * LOG_BYTES_MAX / 2, "{most} bytes");
        let slow = nodes[2].node_id();
        for node in &nodes[..2] {
            until("all know that it is slow", async || node.cluster().too_slow.iter().eq([&slow])).await;
        }

        let applied = |node: &TestNode| node.store().applied();
        until("it catches up", async || applied(&nodes[2]) == applied(&nodes[0])).await;
        assert_eq!(nodes[2].store().state_hash().unwrap(), nodes[0].store().state_hash().unwrap());
        for node in nodes {
            node.stop().await.unwrap();
        }
    });
}

#[test]
fn log_is_retained_for_a_snapshot_transfer_that_outpaces_writes() {
    const LOG_BYTES: usize = 400 << 10;
    run(async {
        let dir = TempDir::new().unwrap();
        let listed = addrs(3);
        let own = addrs(1).remove(0);
        tokio::spawn(slow_link(TcpListener::bind(&listed[2]).await.unwrap(), own.clone()));
        let start = async |number| {
            let config =
                with(config(number, &listed, dir.path()), |config| config.compaction.log_bytes_max = LOG_BYTES);
            Node::start(if number == 2 { config.listen(&own).advertise(&listed[2]) } else { config }, Pairs)
                .await
                .unwrap()
        };
        let [leader, follower, slow]: [TestNode; 3] = [start(0).await, start(1).await, start(2).await];
        until("ready", async || [&leader, &follower, &slow].iter().all(|node| node.health().ready.is_ok())).await;
        until("it leads", async || leader.transfer_leadership(Some("n0")).await.is_ok()).await;
        slow.stop().await.unwrap();
        let write = async |key: u32| {
            let mut command = key.to_be_bytes().to_vec();
            command.resize(VALUE_BYTES, 1);
            leader.write(command.into()).await.unwrap().log_id
        };
        // Sending these over the link takes five seconds.
        for key in 0..250 {
            write(key).await;
        }
        until("the log is cut", async || leader.log().bytes() <= LOG_BYTES && leader.cluster().too_slow.is_empty())
            .await;

        let slow = start(2).await;
        let mut longest = 0;
        until("the transfer begins", async || leader.store().log_credit_bytes() > 0).await;
        for key in 0.. {
            let written = write(key % 250).await;
            sleep(Duration::from_millis(80)).await;
            longest = longest.max(leader.log().bytes());
            assert!(leader.cluster().too_slow.is_empty() && key < 1_000, "overtaken after {key} writes");
            if slow.store().applied() >= Some(written) {
                break;
            }
        }
        assert!(longest > LOG_BYTES, "the transfer was too short to show anything: {longest} bytes");
        until("the log is short again", async || {
            leader.log().bytes() <= LOG_BYTES && leader.store().log_credit_bytes() == 0
        })
        .await;
        for node in [leader, follower, slow] {
            node.stop().await.unwrap();
        }
    });
}
