//! The processes of the prologue and the epilogue. They belong to other clusters than that of the run, or are expected
//! to fail, so the simulator's monitor does not observe them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt;
use openraft_rt::AsyncRuntime;
use quorate::inside::{DynDisk, Platform, lock};
use quorate::{InitialState, NodeConfig, StartError};
use quorate_kv::Kv;
use quorate_sim::platform::{Machine, SimPlatform, SimRuntime, global_now, start};
use quorate_store::inside::Migration;
use serde_json::Value;
use tower::ServiceExt;

/// As in the simulator's own nodes.
pub(super) const DATA_DIR: &str = "/data";
/// `--migrate-from-etcd`
pub(super) const MIGRATION: Migration = Migration { is_enabled: true, wal_dir: None };
/// How long anything may take on a cluster without faults.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Servers on some machines.
pub(super) struct UnmonitoredCluster {
    machines: Vec<Machine>,
    segment_bytes: u64,
    /// By machine, once its process has started: the router, or why there is none.
    started: Arc<Mutex<BTreeMap<u32, Result<Router, String>>>>,
}

impl UnmonitoredCluster {
    /// Starts no process yet.
    pub(super) fn new(machines: Vec<Machine>, segment_kib: u64) -> Self {
        Self { machines, segment_bytes: segment_kib << 10, started: Arc::default() }
    }

    pub(super) fn machines(&self) -> &[Machine] {
        &self.machines
    }

    pub(super) fn config(&self, machine: &Machine) -> NodeConfig {
        let number = machine.node();
        let mut config = NodeConfig::durable(name(number), DATA_DIR).listen(addr(number)).advertise(addr(number));
        list_as_kubeadm(&mut config, number);
        // Small, since a simulated disk is in memory.
        config.reserve_bytes = 1 << 20;
        config.log.options.segment_bytes = self.segment_bytes;
        config.command_bytes_max = 64 << 10;
        config.transport.append_bytes_max = 64 << 10;
        config.transport.stream_bytes_max = 256 << 10;
        config
    }

    /// Starts a process, after killing the one that runs.
    pub(super) fn boot(&self, machine: &Machine) {
        self.boot_with(machine, self.config(machine));
    }

    /// The same, with `--force-new-cluster`.
    pub(super) fn boot_forced(&self, machine: &Machine) {
        let mut config = self.config(machine);
        config.force_new_cluster = true;
        self.boot_with(machine, config);
    }

    fn boot_with(&self, machine: &Machine, config: NodeConfig) {
        let number = machine.node();
        let started = self.started.clone();
        lock(&started).remove(&number);
        drop(machine.boot(move |platform| async move {
            let router = serve(platform, config).await.map_err(|error| error.to_string());
            lock(&started).insert(number, router);
        }));
    }

    /// The router of a process that has started.
    pub(super) fn router(&self, machine: &Machine) -> Option<Router> {
        lock(&self.started).get(&machine.node())?.clone().ok()
    }

    /// Why the start of a process has failed.
    pub(super) fn error(&self, machine: &Machine) -> Option<String> {
        lock(&self.started).get(&machine.node())?.clone().err()
    }

    /// The state of each process, for a violation.
    pub(super) fn describe(&self) -> String {
        let describe = |machine: &Machine| match lock(&self.started).get(&machine.node()) {
            Some(Ok(_)) => format!("n{} has started", machine.node()),
            Some(Err(error)) => format!("n{} has failed: {error}", machine.node()),
            None => format!("n{} has not started", machine.node()),
        };
        self.machines.iter().map(describe).collect::<Vec<_>>().join("; ")
    }

    /// Kills all processes, and lets their tasks end.
    pub(super) async fn shut_down(&self) {
        for machine in &self.machines {
            machine.kill();
        }
        lock(&self.started).clear();
        SimRuntime::sleep(Duration::from_millis(2)).await;
    }
}

/// Each node lists only itself and the nodes before it, so the list of members must come from the data.
pub(super) fn list_as_kubeadm(config: &mut NodeConfig, number: u32) {
    config.initial_cluster.members = (1..=number).map(|member| (name(member), vec![addr(member)])).collect();
    config.initial_state = if number == 1 { InitialState::New } else { InitialState::Existing };
}

/// Sends a request to etcd's JSON gateway in a machine's process. Returns the response, if it succeeds.
pub(super) async fn post(machine: &Machine, router: Router, path: &str, body: &str) -> Option<Value> {
    let request = Request::post(format!("/v3/{path}")).body(Body::from(body.to_owned())).expect("it is well-formed");
    let response = machine.spawn(async move {
        let response = router.oneshot(request).await.ok().filter(|response| response.status().is_success())?;
        serde_json::from_slice(&response.into_body().collect().await.ok()?.to_bytes()).ok()
    });
    response?.await.ok()?
}

/// Polls until there is a value; `None` after [`WAIT_MAX`].
pub(super) async fn wait_for<T, F: Future<Output = Option<T>>>(mut poll: impl FnMut() -> F) -> Option<T> {
    let deadline_ns = global_now() + WAIT_MAX.as_nanos() as u64;
    loop {
        let value = poll().await;
        if value.is_some() || global_now() > deadline_ns {
            return value;
        }
        SimRuntime::sleep(POLL_INTERVAL).await;
    }
}

/// Polls until a condition holds, for at most [`WAIT_MAX`]. Returns whether it does.
pub(super) async fn wait_until(holds: impl Fn() -> bool) -> bool {
    wait_for(move || std::future::ready(holds().then_some(()))).await.is_some()
}

pub(super) fn name(machine: u32) -> String {
    format!("n{machine}")
}

pub(super) fn addr(machine: u32) -> String {
    format!("n{machine}:2380")
}

async fn serve(platform: SimPlatform, mut config: NodeConfig) -> Result<Router, StartError> {
    let seal = MIGRATION.prepare(&DynDisk::new(platform.disk().clone()), &mut config).await?;
    let node = start(platform, config, Arc::new(Kv)).await?;
    let (router, tasks) = quorate_store::api::app_with_seal(node.erase(), Default::default(), Default::default(), seal);
    drop(SimRuntime::spawn(tasks));
    Ok(router)
}
