//! Address changes of machines, and which nodes learn of them.

use std::collections::BTreeMap;

use super::{SimCluster, SimMember};
use crate::fault_model::has_cluster;

impl SimCluster {
    /// Moves stopped machines to new addresses. Every node that starts from now on has them in its settings.
    pub fn change_addresses(&mut self, indexes: &[usize]) {
        for index in indexes {
            let member = &mut self.members[*index];
            let number = member.machine.node();
            let before = member.host();
            // A name may stay and resolve to the new address, like that of a Kubernetes pod.
            if (u64::from(number) + member.boots).is_multiple_of(3) {
                self.monitor.reached("address changes under the same host name");
            } else {
                member.moves += 1;
            }
            self.monitor.reached("address changes");
            let host = member.host();
            let network = self.world.network();
            network.unmap(&before);
            network.map(&host, number);
            if member.has_dead_address {
                network.add_dead_address(&host, dead_address_refuses(member.machine.node()));
            }
            let addr = format!("{host}:2380");
            member.config.peer_listen = Some(addr.clone());
            member.config.peer_addrs = vec![addr];
        }
        let addrs = self.addrs();
        for index in 0..self.members.len() {
            let rebuilds = self.is_rebuilding(index);
            let waits = self.awaits_admission(index);
            let is_uninitialized = !has_cluster(self.members[index].machine.drive());
            let config = &mut self.members[index].config;
            for (name, listed) in &mut config.initial_cluster.members {
                listed.clone_from(&addrs[name]);
            }
            // A first node without an initial cluster list must bootstrap before it gets the others' addresses.
            let bootstraps = config.initial_cluster.members.is_empty() && is_uninitialized;
            // The list names only initial members; a node that moves also gets the addresses of the others.
            if rebuilds || !config.join.is_empty() || (indexes.contains(&index) && !bootstraps) {
                config.join = addrs.values().flatten().cloned().collect();
            }
            if rebuilds || waits {
                self.restart(index);
            }
        }
    }

    /// Restarts a node with the addresses of the others.
    pub fn restart_with_peers(&mut self, index: usize) {
        self.members[index].config.join = self.addrs().into_values().flatten().collect();
        self.restart(index);
    }

    /// Whether all members have moved since a node's process started. If the node is no longer a member, no peer sends
    /// it the new addresses, and it retries the old ones forever.
    pub(super) fn all_peers_moved(&self, index: usize) -> bool {
        let others = self.members.iter().zip(&self.members[index].moves_at_start).enumerate();
        let is_member =
            |member: &SimMember| self.fault_model.identities().current_member(member.machine.node()).is_some();
        let mut members = others.filter(|(other, (member, _))| *other != index && is_member(member));
        members.all(|(_, (member, moves))| member.moves != *moves)
    }

    /// The addresses of all machines, by name.
    pub(super) fn addrs(&self) -> BTreeMap<String, Vec<String>> {
        self.members.iter().map(|m| (m.config.name.clone(), m.config.peer_addrs.clone())).collect()
    }

    /// Whether a node awaits admission. No member knows it, so it would retry the old addresses forever. An uncommitted
    /// configuration that names it may be lost with its leader.
    fn awaits_admission(&self, index: usize) -> bool {
        let machine = &self.members[index].machine;
        let identities = self.fault_model.identities();
        machine.is_running() && (identities.is_non_member(machine.node()) || identities.has_left(machine.node()))
    }

    /// Whether a former member does not serve yet. It may be rebuilding its store, in which case it receives no
    /// messages and would retry the old addresses forever.
    fn is_rebuilding(&self, index: usize) -> bool {
        let member = &self.members[index];
        let has_joined = self.fault_model.identities().has_joined(member.machine.node());
        !self.memory && has_joined && member.machine.is_running() && member.live().is_none()
    }
}

impl SimMember {
    fn host(&self) -> String {
        match self.moves {
            0 => self.config.name.clone(),
            moves => format!("{}-{moves}", self.config.name),
        }
    }
}

/// Whether a machine's dead address refuses connections, rather than ignoring them.
pub(super) fn dead_address_refuses(machine: u32) -> bool {
    machine.is_multiple_of(2)
}
