//! The API that an application meets first: typed state machines, configuration checks, and leader tasks.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::select_all;
use quorate::typed::{Cell, Node, State, StateMachine, Table, Typed, encode};
use quorate::{Context, Fence, NodeConfig, StopError, WriteError};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::common::{run, until};

const SUM: Cell<i64> = Cell::new("sum");
const STEPS: Table<u64, i64> = Table::new("steps");

#[derive(Serialize, Deserialize)]
enum Command {
    Add(i64),
}

/// The command type of a later version.
#[derive(Serialize, Deserialize)]
enum LaterCommand {
    Add(i64),
    Reset,
}

struct Counter;

impl StateMachine for Counter {
    type Command = Command;
    type Response = i64;

    fn apply(&self, context: &Context, Command::Add(step): Command, state: &mut State<'_>) -> i64 {
        STEPS.insert(state, &context.log_id.index, &step);
        SUM.update(state, |sum| sum.unwrap_or(0) + step)
    }
}

async fn start_three() -> Vec<Node<Counter>> {
    let mut nodes = Vec::new();
    for config in NodeConfig::local_cluster(3).unwrap() {
        nodes.push(Node::start(config, Counter).await.unwrap());
    }
    for node in &nodes {
        node.ready().await.unwrap();
    }
    nodes
}

#[test]
fn typed_counter_replicates_across_three_nodes() {
    run(async {
        let nodes = start_three().await;
        for (step, sum) in [(40_i64, 40), (2, 42), (-2, 40)] {
            let node = &nodes[step.unsigned_abs() as usize % 3];
            assert_eq!(node.write(&Command::Add(step)).await.unwrap(), sum);
        }
        for node in &nodes {
            let steps = node.read(|state| STEPS.iter(state).map(|(_, step)| step).collect::<Vec<_>>()).await.unwrap();
            assert_eq!(steps, [40, 2, -2]);
        }
        let wrong = nodes[0].read(|state| Cell::<String>::new("sum").get(state)).await.unwrap_err();
        assert!(wrong.to_string().contains("\"sum\" holds data that this binary cannot decode"), "{wrong}");
        assert_eq!(nodes[0].read(|state| SUM.get(state)).await.unwrap(), Some(40), "a mistyped read does no harm");
    });
}

#[test]
fn unknown_command_stops_the_old_version_and_the_new_one_applies_it() {
    struct Later;
    impl StateMachine for Later {
        type Command = LaterCommand;
        type Response = i64;

        fn apply(&self, context: &Context, command: LaterCommand, state: &mut State<'_>) -> i64 {
            match command {
                LaterCommand::Add(step) => Counter.apply(context, Command::Add(step), state),
                LaterCommand::Reset => SUM.update(state, |_| 0),
            }
        }
    }
    run(async {
        let dir = TempDir::new().unwrap();
        let config = NodeConfig::durable("n1", dir.path());
        let raw = quorate::Node::start(config.clone(), Typed(Counter)).await.unwrap();
        let node = Node::<Counter>::new(raw.clone());
        assert_eq!(node.write(&Command::Add(7)).await.unwrap(), 7);
        let reset = encode(&LaterCommand::Reset).unwrap();
        assert_matches!(raw.write(reset).await, Err(WriteError::Unknown(_)));
        let Err(StopError::Machine { what, .. }) = node.stopped().await else { panic!("the node keeps running") };
        assert!(what.contains("does not know the command") && what.contains("Reset"), "{what}");
        let _ = node.stop().await;
        drop((node, raw));
        let node = Node::start(config, Later).await.unwrap();
        assert_eq!(node.write(&LaterCommand::Add(1)).await.unwrap(), 1, "it was reset");
        node.stop().await.unwrap();
    });
}

#[test]
fn leader_task_runs_only_on_the_leader_and_follows_transfers() {
    run(async {
        let nodes = start_three().await;
        let running = Arc::new(AtomicUsize::new(0));
        let newest = Arc::new(AtomicU64::new(0));
        /// Counts down when the task is dropped.
        struct Runs(Arc<AtomicUsize>);
        impl Drop for Runs {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::SeqCst);
            }
        }
        let task = |running: &Arc<AtomicUsize>, newest: &Arc<AtomicU64>, fence: Fence| {
            let running = running.clone();
            let newest = newest.clone();
            async move {
                assert_eq!(running.fetch_add(1, Ordering::SeqCst), 0, "another one runs");
                let _runs = Runs(running);
                assert!(newest.fetch_max(fence.token, Ordering::SeqCst) < fence.token, "the token grows");
                std::future::pending::<()>().await;
            }
        };
        for node in &nodes {
            let node = node.clone();
            let running = running.clone();
            let newest = newest.clone();
            tokio::spawn(async move { node.while_leader(|fence| task(&running, &newest, fence)).await.unwrap_err() });
        }
        for _ in 0..2 {
            until("it runs", async || running.load(Ordering::SeqCst) == 1 && newest.load(Ordering::SeqCst) > 0).await;
            let leader = nodes.iter().find(|node| node.leadership().current().is_local).unwrap();
            let token = newest.load(Ordering::SeqCst);
            leader.resign().await;
            until("it runs elsewhere", async || newest.load(Ordering::SeqCst) > token).await;
        }
        // A task that completes does so on the leader.
        let tasks = nodes.iter().map(|node| Box::pin(node.while_leader(|_| async { node.node_id() })));
        let (done, at, _) = select_all(tasks).await;
        assert_eq!(done.unwrap(), nodes[at].node_id());
    });
}

#[test]
fn dropping_the_last_handle_stops_the_node_and_unlocks_its_directory() {
    run(async {
        let dir = TempDir::new().unwrap();
        let config = NodeConfig::durable("n1", dir.path());
        for sum in 1..4 {
            // The previous node may still be stopping, so this start waits for the directory.
            let node = Node::start(config.clone(), Counter).await.unwrap();
            let other = node.clone();
            drop(node);
            assert_eq!(other.write(&Command::Add(1)).await.unwrap(), sum, "the node is still in use");
        }
    });
}

#[test]
fn invalid_settings_are_named_in_the_error() {
    run(async {
        let twice = [("n1", "127.0.0.1:1"), ("n1", "127.0.0.1:2")];
        let same = [("n1", "127.0.0.1:1"), ("n2", "127.0.0.1:1")];
        let config = || NodeConfig::in_memory("n1");
        for (config, expected) in [
            (config().bootstrap(twice), "\"n1\" is listed twice"),
            (config().bootstrap(same), "127.0.0.1:1 is listed twice"),
            (config().listen("0.0.0.0:0"), "where they reach this node"),
            (config().bootstrap([("n2", "127.0.0.1:1")]), "n1"),
        ] {
            let error = Node::start(config, Counter).await.map(drop).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
        let mut no_timeouts = config().listen("127.0.0.1:0");
        no_timeouts.request_timeout = Duration::MAX;
        no_timeouts.bootstrap_grace = Duration::MAX;
        let node = Node::start(no_timeouts, Counter).await.unwrap();
        assert_eq!(node.write(&Command::Add(3)).await.unwrap(), 3);
        assert!(!node.cluster().nodes[0].member.peer_addrs[0].ends_with(":0"), "others can dial it");
    });
}

#[test]
fn writes_wait_at_the_in_flight_limit() {
    run(async {
        let mut config = NodeConfig::in_memory("n1");
        config.writes_in_flight_max = 10;
        let node = Node::start(config, Counter).await.unwrap();
        let writes = (0..2_000).map(|_| {
            let node = node.clone();
            tokio::spawn(async move { node.write(&Command::Add(1)).await.unwrap() })
        });
        let mut most = 0;
        for write in writes.collect::<Vec<_>>() {
            most = most.max(write.await.unwrap());
        }
        assert_eq!(most, 2_000);
    });
}
