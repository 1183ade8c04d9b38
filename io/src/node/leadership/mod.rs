//! Leadership: leader contact, campaigning, failover, leases, cluster time and leadership transfer.

mod campaign;
mod change_permit;
pub(crate) mod contact;
mod failover;
mod task;
mod time;
mod transfer;

use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};

pub(crate) use change_permit::ChangeOrigin;
pub use task::Fence;

use super::cluster::ClusterFormation;
use super::context::NodeContext;
use super::disk::SpaceTracker;
use super::lifecycle::Lifecycle;
use super::tracker::PeerTracker;
use crate::platform::{AsyncRuntime, Moment, Runtime};
use crate::raft::consensus::SoftState;
use contact::LeaderContact;
use time::LeaderTime;

/// A node's state about leaders, including itself.
pub(crate) struct LeaderState {
    contact: Mutex<LeaderContact<Moment>>,
    time: LeaderTime<Moment>,
    /// How many [`while_leader`](crate::Node::while_leader) tasks are running.
    tasks: AtomicUsize,
    /// How many leadership transfers this node is carrying out.
    transfers: AtomicUsize,
    /// The last term in which this node has asked another one to take over. It cannot withdraw that request.
    transferred_term: AtomicU64,
    /// Who holds the permit for the membership change in flight.
    change_origin: Mutex<Option<ChangeOrigin>>,
    ctx: Arc<NodeContext>,
    life: Arc<Lifecycle>,
    tracker: Arc<PeerTracker>,
    space: Arc<SpaceTracker>,
    cluster: Arc<ClusterFormation>,
}

impl LeaderState {
    pub(crate) fn new(
        ctx: &Arc<NodeContext>,
        life: &Arc<Lifecycle>,
        tracker: &Arc<PeerTracker>,
        space: &Arc<SpaceTracker>,
        cluster: &Arc<ClusterFormation>,
    ) -> Self {
        Self {
            contact: Mutex::new(LeaderContact::new()),
            time: LeaderTime::new(),
            tasks: AtomicUsize::new(0),
            transfers: AtomicUsize::new(0),
            transferred_term: AtomicU64::new(0),
            change_origin: Mutex::new(None),
            ctx: ctx.clone(),
            life: life.clone(),
            tracker: tracker.clone(),
            space: space.clone(),
            cluster: cluster.clone(),
        }
    }

    /// Sends heartbeats while this node leads others.
    pub(crate) async fn send_heartbeats(&self) {
        let mut watch = self.ctx.consensus.watch();
        let leads = |state: &SoftState| state.is_leader && state.others().next().is_some();
        while watch.wait_until(leads).await.is_ok() && self.ctx.consensus.send_heartbeat().await.is_ok() {
            Runtime::sleep(self.ctx.heartbeat()).await;
        }
    }
}
