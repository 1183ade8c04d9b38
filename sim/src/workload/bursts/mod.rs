//! The preset `bursts`: after a short run, clients burst against a new node with a small memory limit. They reach it
//! over the simulated network, through the HTTP/1.1 and HTTP/2 servers and admission control.
//!
//! Some clients share an address, some are behind slow links, and some stop reading, stop sending or disconnect. Every
//! other client must get the right response to every request, without a retry.

mod grpc;
mod plan;
mod rest;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::{join, join_all};
use openraft_rt::AsyncRuntime;
use quorate::NodeConfig;
use quorate::inside::Platform;
use quorate::inside::net::{Listener, Net};
use quorate_check::history::Violation;
use quorate_kv::Kv;
use quorate_sim::SplitMix;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::{Machine, SimNet, SimRuntime, SimStream, World, global_now, socket_address, start};
use quorate_sim::subject::CheckResult;
use quorate_store::inside::{StoreOptions, StreamServer};

use self::plan::{Behaviour, BurstPlan, Client, Operation, Protocol};
use crate::knobs;

const WITHIN_LIMIT: &str = "the memory of clients stays within its limit";
const IS_SERVED: &str = "a client that reads gets the response to every request that fits";
const SMALL_MOVES: &str = "small requests do not wait behind large ones";
const IS_RELEASED: &str = "a client that has gone holds no memory";

const HOST: &str = "bursts";
const ADDRESS: &str = "bursts:2379";
/// Twice as long as a request may wait for memory.
const BURST_TIMEOUT: Duration = Duration::from_secs(120);
/// Less than it takes to evict a stalled client.
const SMALL_REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// The server notices a vanished client by its pings within this time.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The knobs on the path of a burst. Others would reject its requests.
const KNOBS: [&str; 3] = ["codec.", "scan.", "watch."];

/// The plan of a seed. Its own cluster and clients do next to nothing: the burst follows from its seed and its knobs.
pub(super) fn draw(seed: u64) -> RunPlan {
    let mut plan = RunPlan::new(seed, 1, 1_000);
    plan.workload.bursts_ms = vec![500];
    plan.workload.api = "bursts".to_owned();
    plan.knobs = knobs::draw(seed);
    plan.knobs.retain(|name, _| KNOBS.iter().any(|start| name.starts_with(start)));
    plan
}

pub(super) async fn check(seed: u64, world: &World) -> CheckResult {
    let plan = BurstPlan::draw(&mut SplitMix::labelled(seed, "bursts"));
    let node = world.machine(HOST);
    let hosts = Vec::from_iter((0..plan.hosts.len()).map(|number| world.machine(&format!("{HOST}-client-{number}"))));
    let checked = run(&plan, world, &node, &hosts).await;
    for machine in hosts.iter().chain([&node]) {
        machine.kill();
    }
    // Lets the tasks of the processes end.
    SimRuntime::sleep(Duration::from_millis(2)).await;
    CheckResult { violation: checked.err(), ..CheckResult::default() }
}

async fn run(plan: &BurstPlan, world: &World, node: &Machine, hosts: &[Machine]) -> Result<(), Violation> {
    let violation = |property, why: String| Violation::new(property, format!("{why}\n{plan}"), []);
    let peak_bytes = Arc::new(AtomicUsize::new(0));
    let server = boot(node, plan, peak_bytes.clone()).await.map_err(|why| violation(IS_SERVED, why))?;
    let idle_bytes = server.reserved_bytes();
    let mut nets = Vec::new();
    for host in hosts {
        nets.push(host.boot(|platform| async move { platform.net().clone() }).await.expect("nothing kills it"));
    }
    let run_on = |host: usize, client: Client| {
        let task = hosts[host].spawn(run_client(nets[host].clone(), client)).expect("the host runs");
        async {
            SimRuntime::timeout(BURST_TIMEOUT, task)
                .await
                .map_or(Err("timeout".to_owned()), |it| it.expect("nothing kills it"))
        }
    };
    run_on(0, plan.loader()).await.map_err(|why| violation(IS_SERVED, format!("loading the data: {why}")))?;
    for (host, bytes_per_sec) in hosts.iter().zip(&plan.hosts) {
        world.network().limit_speed(node.node(), host.node(), *bytes_per_sec);
        world.network().limit_speed(host.node(), node.node(), *bytes_per_sec);
    }

    let (honest, others): (Vec<_>, Vec<_>) = plan.clients.iter().partition(|it| it.behaviour == Behaviour::Honest);
    for client in others {
        drop(run_on(client.host, client.clone()));
    }
    let bursts = join_all(honest.iter().map(|client| run_on(client.host, (*client).clone())));
    let probe = async {
        SimRuntime::sleep(plan.probe_delay).await;
        SimRuntime::timeout(SMALL_REQUEST_TIMEOUT, run_on(0, plan.prober())).await
    };
    let (results, probed) = join(bursts, probe).await;
    for (client, result) in honest.iter().zip(results) {
        result.map_err(|why| violation(IS_SERVED, format!("client {}: {why}", client.number)))?;
    }
    probed.unwrap_or_else(|_| Err("timeout".to_owned())).map_err(|why| violation(SMALL_MOVES, why))?;
    let peak_bytes = peak_bytes.load(Relaxed);
    if peak_bytes > plan.pool_bytes() {
        return Err(violation(WITHIN_LIMIT, format!("they held {peak_bytes} of {} bytes", plan.pool_bytes())));
    }

    for host in hosts {
        host.kill();
    }
    let deadline_ns = global_now() + RELEASE_TIMEOUT.as_nanos() as u64;
    while server.reserved_bytes() != idle_bytes {
        if global_now() > deadline_ns {
            return Err(violation(IS_RELEASED, format!("{} bytes remain", server.reserved_bytes() - idle_bytes)));
        }
        SimRuntime::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Starts a single node and its server. `peak_bytes` follows the reservations whenever the server reads or writes.
async fn boot(machine: &Machine, plan: &BurstPlan, peak_bytes: Arc<AtomicUsize>) -> Result<StreamServer, String> {
    let mut options = StoreOptions { request_bytes_max: plan::REQUEST_BYTES_MAX, ..StoreOptions::default() };
    options.budgets.memory_bytes = plan.memory_bytes;
    options.budgets.step = plan.step;
    let started = machine.boot(move |platform| async move {
        let mut listener = platform.net().listen(ADDRESS).await.map_err(|error| error.to_string())?;
        let peer = format!("{HOST}:2380");
        let config = NodeConfig::in_memory(HOST).listen(&peer).advertise(&peer);
        let node = start(platform, config, Arc::new(Kv)).await.map_err(|error| error.to_string())?;
        node.ready().await.map_err(|error| error.to_string())?;
        let (server, tasks) = StreamServer::new(node.erase(), options);
        drop(SimRuntime::spawn(tasks));
        let serving = server.clone();
        drop(SimRuntime::spawn(async move {
            while let Ok((read, write, peer)) = listener.accept().await {
                let server = serving.clone();
                let peak_bytes = peak_bytes.clone();
                let sample = move || _ = peak_bytes.fetch_max(server.reserved_bytes(), Relaxed);
                let stream = SimStream::new(read, write).inspect(sample);
                drop(SimRuntime::spawn(serving.serve(Box::new(stream), socket_address(&peer))));
            }
        }));
        Ok(server)
    });
    started.await.expect("nothing kills it")
}

async fn connect(net: &SimNet) -> Result<SimStream, String> {
    let addresses = net.resolve(ADDRESS).await.map_err(|error| error.to_string())?;
    let (read, write) = net.connect(&addresses[0]).await.map_err(|error| error.to_string())?;
    Ok(SimStream::new(read, write))
}

async fn run_client(net: SimNet, client: Client) -> Result<(), String> {
    SimRuntime::sleep(client.delay).await;
    let describe = |operation: &Operation, why| format!("{operation:?}: {why}");
    let requests = async {
        match client.protocol {
            Protocol::Grpc => {
                let connection = grpc::Connection::open(connect(&net).await?, &client).await?;
                let results = join_all(client.operations.iter().map(|operation| connection.call(operation))).await;
                client
                    .operations
                    .iter()
                    .zip(results)
                    .try_for_each(|(it, result)| result.map_err(|why| describe(it, why)))
            }
            Protocol::Rest => {
                let call = async |operation| {
                    let called = rest::call(connect(&net).await?, operation, client.behaviour).await;
                    called.map_err(|why| describe(operation, why))
                };
                join_all(client.operations.iter().map(call)).await.into_iter().collect()
            }
        }
    };
    match client.behaviour {
        Behaviour::Disconnects(after) => SimRuntime::timeout(after, requests).await.unwrap_or(Ok(())),
        _ => requests.await,
    }
}
