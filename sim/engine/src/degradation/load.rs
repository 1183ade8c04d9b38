//! A steady load: one client for each node, which writes and reads in turn.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use madsim::task::JoinHandle;
use openraft_rt::AsyncRuntime;
use quorate::inside::lock;

use crate::client::SimClient;
use crate::cluster::SimCluster;
use crate::platform::{SimRuntime, global_now};
use crate::process::ProcessHandle;
use crate::subject::{OpStatus, Subject};

/// Above the numbers of a plan's clients.
const FIRST_CLIENT: u64 = 500;
const PAUSE: Duration = Duration::from_millis(500);

/// When the last successful operations through a node began, in nanoseconds.
#[derive(Clone, Copy, Default)]
struct Successes {
    write_ns: u64,
    read_ns: u64,
}

#[derive(Default)]
struct LoadState {
    by_node: BTreeMap<u32, Successes>,
    is_over: bool,
}

pub(super) struct Load {
    state: Arc<Mutex<LoadState>>,
    clients: Vec<JoinHandle<()>>,
}

impl Load {
    pub(super) fn start<S: Subject>(cluster: &SimCluster, client: &SimClient<S>, seed: u64, nodes: &[u32]) -> Self {
        let state = Arc::<Mutex<LoadState>>::default();
        let start = |node: &u32| {
            let client = client.fork(seed, FIRST_CLIENT + u64::from(*node));
            madsim::task::spawn(run_client(client, cluster.members[*node as usize - 1].process(), state.clone()))
        };
        let clients = nodes.iter().map(start).collect();
        Self { state, clients }
    }

    /// The kind of operation that has not both begun after `since_ns` and succeeded through this node, if any.
    pub(super) fn missing(&self, node: u32, since_ns: u64) -> Option<&'static str> {
        let Successes { write_ns, read_ns } = lock(&self.state).by_node.get(&node).copied().unwrap_or_default();
        let kinds = [("write", write_ns), ("read", read_ns)];
        kinds.into_iter().find(|(_, began_ns)| *began_ns < since_ns).map(|(kind, _)| kind)
    }

    /// Waits for the operations in flight.
    pub(super) async fn stop(self) {
        lock(&self.state).is_over = true;
        join_all(self.clients).await;
    }
}

async fn run_client<S: Subject>(mut client: SimClient<S>, process: ProcessHandle, state: Arc<Mutex<LoadState>>) {
    let node = process.0.node();
    while !lock(&state).is_over {
        let began_ns = global_now();
        let write = client.probe_write();
        if succeeds(&mut client, &process, Some(write)).await {
            lock(&state).by_node.entry(node).or_default().write_ns = began_ns;
        }
        let began_ns = global_now();
        let read = client.probe_read();
        if succeeds(&mut client, &process, read).await {
            lock(&state).by_node.entry(node).or_default().read_ns = began_ns;
        }
        SimRuntime::sleep(PAUSE).await;
    }
}

/// A subject may have no reads.
async fn succeeds<S: Subject>(client: &mut SimClient<S>, process: &ProcessHandle, op: Option<S::Op>) -> bool {
    let Some(op) = op else { return true };
    let Some(live) = process.1() else { return false };
    S::fate(&client.perform(process, &live, op).await) == OpStatus::Done
}
