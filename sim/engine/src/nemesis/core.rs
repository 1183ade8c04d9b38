//! Heals a core, and leaves the other nodes with their faults until everything heals.

use super::disk::fill;
use super::{FaultEnd, Nemesis};
use crate::cluster::SimCluster;
use crate::fault_model::has_cluster;
use crate::plan::{Core, PermanentFault};
use crate::platform::global_now;
use crate::trace::Event;

impl Nemesis<'_> {
    /// Restarts the nodes that were asked to stop. A grace period that ends at the healing time may still have a few
    /// nanoseconds left, and its node would otherwise stay stopped as a member of the core.
    pub(crate) fn finish_stops(&mut self, cluster: &mut SimCluster) {
        self.end_where(cluster, |ending| matches!(ending, FaultEnd::StopTimeout(..)));
    }

    /// Heals the members of `core`, and all links except those that an outsider's fault closes. The process and disk
    /// faults of outsiders continue. No new faults start.
    pub fn heal_core(&mut self, cluster: &mut SimCluster, core: &Core) {
        cluster.world.network().heal_all();
        self.end(cluster, FaultEnd::Latency);
        for index in 0..cluster.members.len() {
            self.poll_crash_point(cluster, index);
            cluster.members[index].machine.drive().disarm();
        }
        let inside = |index: usize| core.members.contains(&(index as u32 + 1));
        let is_due = |ending: &FaultEnd| match ending {
            FaultEnd::Unblock(_)
            | FaultEnd::Unclog(_)
            | FaultEnd::UnclogNode(_)
            | FaultEnd::Latency
            | FaultEnd::LookUps
            | FaultEnd::LinkSpeed(_) => true,
            FaultEnd::Connect(..) | FaultEnd::Strand(..) | FaultEnd::Deliver(_) => true,
            // A disk that has reached a crash point crashes now.
            FaultEnd::CrashPoint(_) => true,
            FaultEnd::Clone(..) | FaultEnd::CheckRejection(_) | FaultEnd::SwitchOff(_) => true,
            // A lingering host process ends now.
            FaultEnd::Crash { index, .. } => inside(*index),
            _ => false,
        };
        self.end_where(cluster, is_due);
        let members: Vec<usize> = (0..cluster.members.len()).filter(|index| inside(*index)).collect();
        for index in &members {
            self.repair(cluster, *index);
        }
        cluster.restart_ended_of(inside);
        for index in members {
            cluster.boot(index);
        }
        for (node, fault) in &core.outsiders {
            inject_permanent(cluster, *node, *fault);
        }
    }

    fn end_where(&mut self, cluster: &mut SimCluster, is_due: impl Fn(&FaultEnd) -> bool) {
        while let Some(at) = self.schedule.iter().find(|(_, ending)| is_due(ending)).map(|(at, _)| *at) {
            if let Some(ending) = self.schedule.remove(&at) {
                self.end(cluster, ending);
            }
        }
    }
}

fn inject_permanent(cluster: &mut SimCluster, node: u32, fault: PermanentFault) {
    let at = global_now();
    let subject = fault.class();
    cluster.world.trace().event(Event { at, node, kind: "fault", subject, numbers: [0, 0], payload: &[] });
    let index = node as usize - 1;
    let machine = cluster.members[index].machine.clone();
    if fault == PermanentFault::AsItWas {
        return;
    }
    // A paused process must be able to end.
    machine.resume();
    match fault {
        PermanentFault::AsItWas => {}
        PermanentFault::Dead | PermanentFault::Off => {
            cluster.crash(index, fault == PermanentFault::Off);
        }
        PermanentFault::Paused => machine.pause(),
        PermanentFault::CutOff => {
            block_outbound(cluster, node);
            block_inbound(cluster, node);
        }
        PermanentFault::Deaf => block_inbound(cluster, node),
        PermanentFault::Mute => block_outbound(cluster, node),
        PermanentFault::Walled => firewall(cluster, node),
        PermanentFault::Slow(times) => cluster.slow_down(index, times),
        PermanentFault::Full => {
            // A node that has not created its first files has no reserved space yet.
            if has_cluster(machine.drive()) {
                fill(cluster, index, 0);
            }
        }
    }
    if !matches!(fault, PermanentFault::Dead | PermanentFault::Off | PermanentFault::Paused) {
        cluster.boot(index);
    }
}

fn others(cluster: &SimCluster, node: u32) -> impl Iterator<Item = u32> + use<> {
    (1..=cluster.members.len() as u32).filter(move |other| *other != node)
}

/// Blocks a node's outbound traffic. Opens no link: a closed one may belong to another outsider's fault.
fn block_outbound(cluster: &SimCluster, node: u32) {
    for other in others(cluster, node) {
        cluster.world.network().block(node, other);
    }
}

fn block_inbound(cluster: &SimCluster, node: u32) {
    for other in others(cluster, node) {
        cluster.world.network().block(other, node);
    }
}

/// Blocks new connections to a node, and resets the existing ones.
fn firewall(cluster: &SimCluster, node: u32) {
    for other in others(cluster, node) {
        cluster.world.network().refuse(other, node);
        cluster.world.network().reset(other, node);
    }
}
