//! Machines without a node, on which the hosted program reaches the cluster over the network.

use std::time::Duration;

use quorate::inside::Platform;

use super::SimCluster;
use crate::hosted::{API_PORT, RemoteClient};
use crate::plan::{RunPlan, remote_client_name};
use crate::platform::{Machine, World, global_now};
use crate::trace::Event;

/// Adds the machines of a plan's remote clients, switched off. Their numbers follow those of the nodes.
pub(super) fn add_machines(plan: &RunPlan, world: &World) -> Vec<Machine> {
    if plan.remote_clients.is_empty() {
        return Vec::new();
    }
    for node in 1..=plan.machines() {
        world.network().map(&api_host(node), node);
    }
    let mut machines = Vec::new();
    for (number, clock) in (1..).zip(&plan.remote_clients) {
        let machine = world.machine(&remote_client_name(number));
        machine.set_clock_drift(clock.drift_ppm);
        machine.step_clock(Duration::from_millis(clock.offset_ms));
        machines.push(machine);
    }
    machines
}

impl SimCluster {
    /// Starts the process of a remote client, unless it is running.
    pub(crate) fn boot_remote_client(&self, index: usize) {
        let machine = self.remote_clients[index].clone();
        let Some(program) = self.program.clone().filter(|_| !machine.is_running()) else { return };
        let node = machine.node();
        let name = remote_client_name(index as u32 + 1);
        let addresses = self.members.iter().map(|it| format!("{}:{API_PORT}", api_host(it.machine.node()))).collect();
        let reporter = self.monitor.reporter();
        drop(self.remote_clients[index].boot(move |platform| {
            program.run_remote_client(RemoteClient { name, machine, net: platform.net().clone(), addresses }, reporter)
        }));
        let at = global_now();
        let kind = "remote client up";
        self.world.trace().detail(Event { at, node, kind, subject: "", numbers: [0, 0], payload: &[] });
    }

    pub(crate) fn kill_remote_clients(&self) {
        for machine in &self.remote_clients {
            machine.kill();
        }
    }
}

/// Unlike the host name for its peers, this one stays when a node moves.
fn api_host(node: u32) -> String {
    format!("api-n{node}")
}
