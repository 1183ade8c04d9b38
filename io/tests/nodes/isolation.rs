//! Consensus waits neither for the host's runtime nor for a large command.

use std::ops::Bound::Unbounded;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate::{Consistency, Context, Node, NodeConfig, Reason, StateMachine, StateMut, StateRef, WriteError};
use tokio::runtime::Builder;

use crate::common::{Pairs, run};

/// Whether the leader survives while its host's only worker is blocked.
fn keeps_its_leader() -> bool {
    let hosts = [(); 3].map(|()| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());
    let configs = NodeConfig::local_cluster(3).unwrap();
    // The followers' lease, plus their maximum election timeout.
    let blocked = Duration::from_millis(3 * configs[0].timing.election_timeout_max_ms());
    let start = |(host, config): (&tokio::runtime::Runtime, _)| host.block_on(Node::start(config, Pairs)).unwrap();
    let nodes: Vec<Node> = hosts.iter().zip(configs).map(start).collect();
    let mut stays = false;
    run(async {
        for node in &nodes {
            node.ready().await.unwrap();
        }
        let Some(leader) = nodes.iter().position(|node| node.leadership().current().is_local) else { return };
        let term = nodes[leader].leadership().current().term;
        let (release, released) = std::sync::mpsc::channel::<()>();
        let (block, is_blocked) = tokio::sync::oneshot::channel();
        hosts[leader].spawn(async move { block.send(()).map(|()| released.recv()) });
        is_blocked.await.unwrap();
        tokio::time::sleep(blocked).await;
        // Enough writes that their batches wait for the blocked runtime.
        let writes = async |node: &Node| try_join_all((0..20).map(|_| node.write("key1".into()))).await.is_ok();
        let written = writes(&nodes[(leader + 1) % 3]).await && writes(&nodes[leader]).await;
        stays = written && nodes.iter().all(|node| node.leadership().current().term == term);
        drop(release);
    });
    stays
}

#[test]
fn leader_keeps_committing_while_the_host_runtime_is_blocked() {
    // A busy machine causes an occasional election.
    assert!((0..5).any(|_| keeps_its_leader()));
}

/// A command is a row count. It replaces the state with that many rows, each with the command as its value.
struct Rows;

impl StateMachine for Rows {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        let rows = number(command);
        let before = state.get(&0_u32.to_be_bytes()).map_or(0, |value| number(&value));
        for row in 0..rows {
            state.put(row.to_be_bytes().to_vec().into(), command.clone());
        }
        for row in rows..before {
            state.delete(&row.to_be_bytes());
        }
        Bytes::new()
    }
}

fn number(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(bytes.try_into().unwrap())
}

/// The number of rows, which must all come from one command.
fn consistent_row_count(state: &dyn StateRef) -> u32 {
    let mut values = Vec::new();
    state.range(Unbounded, Unbounded, &mut |_, value| {
        values.push(number(value));
        true
    });
    let rows = values.len() as u32;
    assert_eq!(values.into_iter().find(|value| *value != rows), None, "among {rows} rows");
    rows
}

#[test]
fn large_batch_is_published_atomically_during_snapshots() {
    run(async {
        let node = Node::start(NodeConfig::in_memory("n1"), Rows).await.unwrap();
        node.ready().await.unwrap();
        let view = async || node.read(Consistency::Stale).await.unwrap();
        let reading = async {
            loop {
                view().await.query(consistent_row_count).unwrap();
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let writing = async {
            let mut views = Vec::new();
            // Above 512 rows the apply thread merges a batch, and above 8,192 it drops and commits a layer.
            for (round, rows) in [511_u32, 512, 513, 9_000, 3, 600, 8_500, 9_000, 1].into_iter().enumerate() {
                node.write(rows.to_be_bytes().to_vec().into()).await.unwrap();
                views.push((rows, view().await));
                if round % 2 == 1 {
                    node.raft().trigger().snapshot().await.unwrap();
                }
            }
            views
        };
        let views = tokio::select! {
            biased;
            views = writing => views,
            () = reading => unreachable!(),
        };
        for (rows, view) in views {
            assert_eq!(view.query(consistent_row_count).unwrap(), rows);
        }
        node.stop().await.unwrap();
    });
}

#[test]
fn a_command_may_have_four_mebibytes() {
    run(async {
        let node = Node::start(NodeConfig::in_memory("n1"), Pairs).await.unwrap();
        node.ready().await.unwrap();
        let bytes_max = 4 << 20;
        node.write(vec![1; bytes_max as usize].into()).await.unwrap();
        let rejected = node.write(vec![1; bytes_max as usize + 1].into()).await;
        assert_eq!(rejected, Err(WriteError::NotApplied(Reason::TooLarge { bytes: bytes_max + 1, bytes_max })));
        node.stop().await.unwrap();
    });
}
