//! Machines that do not belong to the cluster, and must not become members of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::{NodeConfig, PeerToken, Storage};
use quorate_core::bootstrap::InitialCluster;
use quorate_core::{ClusterId, StateMachine};

use super::SimCluster;
use crate::monitor::{CopiedMachine, RunMonitor};
use crate::platform::{Machine, SimPlatform, SimRuntime, Snapshot, start};

/// How long a machine runs alone to bootstrap its own cluster.
const BOOTSTRAP_TIME: Duration = Duration::from_millis(500);

/// A machine that does not belong to the cluster.
pub(super) struct ForeignMachine {
    machine: Machine,
    pub(super) peer_addr: String,
    /// Whether its process has exited on its own.
    exited: Arc<AtomicBool>,
}

impl ForeignMachine {
    pub(super) fn node(&self) -> u32 {
        self.machine.node()
    }

    pub(super) fn is_running(&self) -> bool {
        self.machine.is_running() && !self.exited.load(Ordering::Relaxed)
    }

    pub(super) fn kill(&self) {
        self.machine.kill();
    }
}

/// The process on a foreign machine.
struct ForeignProcess {
    /// The settings of a first start, if the machine is to bootstrap its own cluster.
    own_cluster: Option<NodeConfig>,
    config: NodeConfig,
    machines: [Arc<dyn StateMachine>; 2],
    /// Records that the node must not become a member.
    monitor: Option<RunMonitor>,
    exited: Arc<AtomicBool>,
}

impl ForeignProcess {
    async fn run(self, platform: SimPlatform) {
        let [first, then] = self.machines;
        if let Some(own_cluster) = self.own_cluster
            && let Ok(node) = start(platform.clone(), own_cluster, first).await
        {
            SimRuntime::sleep(BOOTSTRAP_TIME).await;
            let is_uninitialized = node.cluster().cluster_id == ClusterId::NONE;
            // If the node has failed, it has no cluster.
            let _ = node.stop().await;
            if is_uninitialized || matches!(self.config.storage, Storage::Memory) {
                // Its disk was too slow, or it has none. Without a cluster it would be allowed to join.
                return self.exited.store(true, Ordering::Relaxed);
            }
        }
        // A node that fails to start counts as stopped.
        if let Ok(node) = start(platform, self.config, then).await {
            if let Some(monitor) = self.monitor {
                monitor.mark_foreign(node.node_id().0);
            }
            let _ = node.stopped().await;
        }
        self.exited.store(true, Ordering::Relaxed);
    }
}

impl SimCluster {
    /// Call it before the first start. The nodes prove the token when they ask to join.
    pub(crate) fn set_peer_token(&mut self) {
        let token = PeerToken::new("the simulated peer token").expect("it is long enough");
        for member in &mut self.members {
            member.config.peer_token = Some(token.clone());
        }
    }

    /// The host name of the next foreign machine, plus `ahead`.
    fn host(&self, ahead: usize) -> String {
        format!("x{}", self.foreign_machines.len() + 1 + ahead)
    }

    /// A member's settings, for another machine.
    fn settings(&self, index: usize, name: &str, host: &str) -> NodeConfig {
        let addr = format!("{host}:2380");
        let mut config = self.members[index].config.clone();
        name.clone_into(&mut config.name);
        config.peer_addrs = vec![addr.clone()];
        config.peer_listen = Some(addr);
        config.api_addrs = vec![format!("{host}:8080")];
        config
    }

    fn start_foreign(
        &mut self,
        snapshot: Option<&Snapshot>,
        own_cluster: Option<NodeConfig>,
        config: NodeConfig,
    ) -> usize {
        let machine = self.world.machine(&self.host(0));
        if let Some(snapshot) = snapshot {
            machine.drive().exchange(snapshot);
        }
        let exited = Arc::new(AtomicBool::new(false));
        let monitor = snapshot.is_none().then(|| self.monitor.clone());
        let mut machines = [self.newest_machine(), self.newest_machine()];
        if snapshot.is_some() {
            machines = machines.map(|machine| Arc::new(CopiedMachine { machine, monitor: self.monitor.clone() }) as _);
        }
        let peer_addr = config.peer_addrs[0].clone();
        let process = ForeignProcess { own_cluster, config, machines, monitor, exited: exited.clone() };
        drop(machine.boot(move |platform| process.run(platform)));
        self.foreign_machines.push(ForeignMachine { machine, peer_addr, exited });
        self.foreign_machines.len() - 1
    }

    /// Starts a machine with a copy of a member's disk, name and initial cluster list.
    pub(super) fn start_copy(&mut self, index: usize, snapshot: &Snapshot) -> usize {
        let name = self.members[index].config.name.clone();
        let config = self.settings(index, &name, &self.host(0));
        self.start_foreign(Some(snapshot), None, config)
    }

    /// Starts machines that bootstrap their own cluster from a list that also names a member of this one.
    pub(crate) fn start_staging(&mut self, machines: u32, listed: usize, same_token: bool) -> Vec<usize> {
        let hosts: Vec<String> = (0..machines as usize).map(|ahead| self.host(ahead)).collect();
        let mut list = self.foreign_list(same_token);
        let listed = &self.members[listed].config;
        list.members.insert(listed.name.clone(), listed.peer_addrs.clone());
        list.members.extend(hosts.iter().map(|host| (host.clone(), vec![format!("{host}:2380")])));
        let start = |host: &String| {
            let mut config = self.settings(0, host, host);
            config.initial_cluster = list.clone();
            config.join = vec![];
            self.start_foreign(None, None, config)
        };
        hosts.iter().map(start).collect()
    }

    /// Starts a machine that is configured to join, and must not be admitted.
    pub(crate) fn start_intruder(&mut self, settled: bool, same_token: bool) -> usize {
        let host = self.host(0);
        let mut config = self.settings(0, &host, &host);
        // With the cluster token, only the lack of the peer token keeps an empty machine out.
        let needs_peer_token = config.peer_token.take().is_some();
        config.initial_cluster = self.foreign_list(same_token && (settled || needs_peer_token));
        if !same_token {
            config.peer_token.clone_from(&self.members[0].config.peer_token);
        }
        config.initial_cluster.members.insert(host, config.peer_addrs.clone());
        let own_cluster = settled.then(|| config.clone().join::<String>([]));
        config.join = self.addrs().into_values().flatten().collect();
        self.start_foreign(None, own_cluster, config)
    }

    fn foreign_list(&self, same_token: bool) -> InitialCluster {
        let own = &self.members[0].config.initial_cluster.token;
        let token = if same_token { own.clone() } else { format!("not {own}") };
        InitialCluster { token, members: [].into() }
    }

    /// Switches a foreign machine off permanently. Returns whether its process was still running.
    pub(crate) fn switch_off(&mut self, foreign: usize) -> bool {
        let machine = &self.foreign_machines[foreign];
        let was_running = machine.is_running();
        machine.kill();
        was_running
    }
}
