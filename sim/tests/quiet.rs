//! A cluster under little or no load: a node's memory does not grow, and an idle node only probes its disk.

use std::alloc::System;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use cap::Cap;
use openraft_rt::AsyncRuntime;
use quorate::{Node, NodeConfig};
use quorate_core::bootstrap::InitialCluster;
use quorate_core::config::Timing;
use quorate_kv::{Document, Kv, KvCommand, PutCommand};
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime, World, WorldConfig, run, start};

/// Counts the allocated bytes. All simulated nodes share this process.
#[global_allocator]
static MEMORY: Cap<System> = Cap::new(System, usize::MAX);

/// Serialises the tests, which would otherwise count each other's memory.
static SERIAL: Mutex<()> = Mutex::new(());

const NODES: u32 = 3;
/// After this time the cluster is in a steady state.
const SETTLED: Duration = Duration::from_secs(60);
const QUIET: Duration = Duration::from_secs(300);
const IDLE: Duration = Duration::from_secs(3600);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const WRITES: u32 = 100;
/// An entry and its bookkeeping take a few hundred bytes per node; the buffer in which it arrived has 64 KiB.
const BYTES_PER_WRITE_MAX: usize = 4 << 10;
/// madsim remembers every task that was ever started, 150 bytes each: about 8 KiB per second for three nodes.
const BYTES_PER_SECOND_MAX: usize = 16 << 10;

async fn boot(platform: SimPlatform, config: NodeConfig) -> Node<SimPlatform> {
    let addr = format!("{}:2380", config.name);
    let mut config = config.listen(addr);
    let members: BTreeMap<_, _> = (1..=NODES).map(|n| (format!("n{n}"), vec![format!("n{n}:2380")])).collect();
    config.initial_cluster = InitialCluster { token: "quiet".to_owned(), members };
    config.timing = Timing::default();
    start(platform, config, Arc::new(Kv)).await.expect("it starts")
}

/// A cluster that has settled.
async fn cluster(config: fn(&str) -> NodeConfig) -> (Vec<Machine>, Vec<Node<SimPlatform>>) {
    let world = World::new(WorldConfig { seed: 1, ..WorldConfig::default() });
    let names = (1..=NODES).map(|number| format!("n{number}"));
    let (machines, booting): (Vec<_>, Vec<_>) = names
        .map(|name| {
            let machine = world.machine(&name);
            let config = config(&name);
            let booting = machine.boot(move |platform| boot(platform, config));
            (machine, booting)
        })
        .unzip();
    let mut nodes = Vec::new();
    for node in booting {
        nodes.push(node.await.expect("it runs"));
    }
    SimRuntime::sleep(SETTLED).await;
    (machines, nodes)
}

/// The memory growth, in bytes, over several minutes with this many writes.
fn memory_growth(writes: u32) -> usize {
    run(1, move || async move {
        // In-memory nodes, so that the log counts too.
        let (machines, nodes) = cluster(|name| NodeConfig::in_memory(name)).await;
        let settled = MEMORY.allocated();
        for number in 0..writes {
            let document = Document::parse(&Bytes::from(number.to_string())).expect("JSON");
            let command = KvCommand::Put(PutCommand::document(Bytes::from_static(b"k"), document, None)).encode();
            nodes[0].write(command).await.expect("the cluster is healthy");
            SimRuntime::sleep(QUIET / writes).await;
        }
        if writes == 0 {
            SimRuntime::sleep(QUIET).await;
        }
        let grown = MEMORY.allocated().saturating_sub(settled);
        for machine in &machines {
            machine.kill();
        }
        SimRuntime::sleep(Duration::from_secs(1)).await;
        grown
    })
}

#[test]
fn memory_does_not_grow_under_light_load() {
    let _serial = SERIAL.lock().unwrap_or_else(PoisonError::into_inner);
    let without = memory_growth(0);
    let with = memory_growth(WRITES);
    let per_second = without / QUIET.as_secs() as usize;
    assert!(per_second < BYTES_PER_SECOND_MAX, "a second without a write keeps {per_second} bytes");
    let per_write = with.saturating_sub(without) / WRITES as usize;
    assert!(per_write < BYTES_PER_WRITE_MAX * NODES as usize, "a small write keeps {per_write} bytes");
}

#[test]
fn idle_node_only_probes_its_disk() {
    let _serial = SERIAL.lock().unwrap_or_else(PoisonError::into_inner);
    run(1, || async {
        let (machines, _nodes) = cluster(|name| NodeConfig::durable(name, "/data")).await;
        let observe = |machine: &Machine| (machine.drive().counters(), machine.drive().durable());
        let before: Vec<_> = machines.iter().map(observe).collect();
        SimRuntime::sleep(IDLE).await;
        let probes = IDLE.as_secs() / PROBE_INTERVAL.as_secs();
        for ((before, files_before), (after, files)) in before.into_iter().zip(machines.iter().map(observe)) {
            assert!(files == files_before, "a probe changes no file");
            for count in [after.writes - before.writes, after.syncs - before.syncs] {
                assert!((probes * 99 / 100..=probes + 1).contains(&count), "{count} operations for {probes} probes");
            }
        }
        for machine in &machines {
            machine.kill();
        }
        SimRuntime::sleep(Duration::from_secs(1)).await;
    });
}
