//! A panic on a worker thread stops the node with its message, and the host can start the node again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Context, StateMachine, StateMut};

use crate::sync::lock;
use crate::{Consistency, Node, NodeConfig, StopError};

/// Stores each command as a key.
#[derive(Clone, Default)]
struct Words {
    is_broken: Arc<AtomicBool>,
}

impl StateMachine for Words {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        state.put(command.clone(), Bytes::new());
        Bytes::new()
    }

    /// The thread `apply` calls this before each command, where a panic is not attributed to the command.
    fn version(&self) -> u32 {
        if self.is_broken.load(Ordering::Relaxed) && std::thread::current().name() == Some("apply") {
            panic!("a bug");
        }
        0
    }
}

fn stops_the_node(thread: &str, message: &str, cause_panic: impl AsyncFnOnce(&Node, &Words)) {
    let dir = tempfile::tempdir().unwrap();
    let mut config = NodeConfig::durable("n1", dir.path());
    config.reserve_bytes = 32 << 20;
    let test = async {
        let machine = Words::default();
        let node = Node::start(config.clone(), machine.clone()).await.unwrap();
        node.write("before".into()).await.unwrap();
        cause_panic(&node, &machine).await;

        let error = node.stopped().await.unwrap_err();
        let StopError::Internal(what) = &error else { panic!("{error}") };
        assert!(what.contains(&format!("`{thread}`")) && what.contains(message), "{what}");
        assert!(node.write("after".into()).await.is_err());
        assert_eq!(node.stop().await, Err(error));
        drop(node);

        let node = Node::start(config, Words::default()).await.unwrap();
        let view = node.read(Consistency::Linearizable).await.unwrap();
        assert!(view.get("before").unwrap().is_some());
        assert!(view.get("after").unwrap().is_none());
        node.stop().await.unwrap();
    };
    let host = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    host.block_on(async { tokio::time::timeout(Duration::from_secs(60), test).await.expect("nothing hangs") });
}

#[test]
fn a_failed_assertion_of_the_log_stops_the_node() {
    stops_the_node("log", "the same ticket", async |node, _| {
        lock(&node.log().shared.state).last_ticket += 1;
        assert!(node.write("in flight".into()).await.is_err());
    });
}

#[test]
fn a_panic_of_the_log_reader_stops_the_node() {
    stops_the_node("log reads", "a bug", async |node, _| node.log().jobs().unwrap().post(|_| panic!("a bug")));
}

#[test]
fn a_panic_of_the_store_stops_the_node() {
    stops_the_node("store", "a bug", async |node, _| {
        let (store_dir, _) = node.store().staging_dir().unwrap();
        assert!(store_dir.jobs.run::<(), _>(|_| panic!("a bug")).await.is_err());
        assert!(node.store().fault().is_some(), "the cause is recorded before the job's caller is woken");
    });
}

#[test]
fn a_panic_of_the_apply_loop_stops_the_node() {
    stops_the_node("apply", "a bug", async |node, machine| {
        machine.is_broken.store(true, Ordering::Relaxed);
        assert!(node.write("in flight".into()).await.is_err());
    });
}
