//! Injects the faults of remote clients.

use super::{FaultEnd, block, both};
use crate::cluster::SimCluster;
use crate::plan::ClientFault;

/// `client` counts from 1.
pub(super) fn inject(cluster: &SimCluster, client: u32, fault: ClientFault) -> Option<FaultEnd> {
    let index = client as usize - 1;
    let machine = &cluster.remote_clients[index];
    let own = machine.node();
    let nodes = 1..=cluster.members.len() as u32;
    match fault {
        ClientFault::Pause => {
            machine.pause();
            Some(FaultEnd::ResumeClient(index))
        }
        ClientFault::Kill => {
            // A paused process must be able to end.
            machine.resume();
            machine.kill();
            Some(FaultEnd::BootClient(index))
        }
        ClientFault::PowerLoss => {
            machine.resume();
            machine.power_loss();
            Some(FaultEnd::BootClient(index))
        }
        ClientFault::Isolate => Some(block(cluster, nodes.flat_map(|node| both((own, node))).collect())),
        ClientFault::BlockResponses => Some(block(cluster, nodes.map(|node| (node, own)).collect())),
        ClientFault::Link(node) => Some(block(cluster, both((own, node)).collect())),
        ClientFault::Reset => {
            for node in nodes {
                cluster.world.network().reset(own, node);
            }
            None
        }
    }
}
