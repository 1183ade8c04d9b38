//! Who leads: what a node hears of its leader, and what a leader does.

mod campaign;
pub(crate) mod contact;
mod hand_over;
mod loss;
mod task;
mod time;
mod turn;

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(crate) use hand_over::HAND_OVER;
pub use task::Fence;
pub(crate) use turn::Origin;

use super::base::Base;
use super::cluster::OwnCluster;
use super::disk::Space;
use super::lifecycle::Lifecycle;
use super::tracker::Tracker;
use crate::platform::{AsyncRuntime, Moment, Platform};
use crate::raft::consensus::Roles;
use contact::LeaderContact;
use time::LeaderTime;

/// What a node knows of leaders, itself included.
pub(crate) struct Leaders<P: Platform> {
    /// What it has heard of them.
    contact: Mutex<LeaderContact<Moment<P>>>,
    /// How long it has led.
    time: LeaderTime<Moment<P>>,
    /// How many tasks of [`while_leader`](crate::Node::while_leader) run here.
    tasks: AtomicUsize,
    /// What asked for the change that is under way at this leader.
    changing: Mutex<Option<Origin>>,
    base: Arc<Base<P>>,
    life: Arc<Lifecycle<P>>,
    tracker: Arc<Tracker<P>>,
    space: Arc<Space<P>>,
    cluster: Arc<OwnCluster<P>>,
}

impl<P: Platform> Leaders<P> {
    pub(crate) fn new(
        base: &Arc<Base<P>>,
        life: &Arc<Lifecycle<P>>,
        tracker: &Arc<Tracker<P>>,
        space: &Arc<Space<P>>,
        cluster: &Arc<OwnCluster<P>>,
    ) -> Self {
        Self {
            contact: Mutex::new(LeaderContact::new()),
            time: LeaderTime::new(),
            tasks: AtomicUsize::new(0),
            changing: Mutex::new(None),
            base: base.clone(),
            life: life.clone(),
            tracker: tracker.clone(),
            space: space.clone(),
            cluster: cluster.clone(),
        }
    }

    /// Sends heartbeats while this node leads others.
    pub(crate) async fn send_heartbeats(&self) {
        let every = Duration::from_millis(self.base.config.timing.heartbeat_ms());
        let mut watch = self.base.consensus.watch();
        let leads = |roles: &Roles| roles.is_leader && roles.others().next().is_some();
        while watch.until(leads).await.is_ok() && self.base.consensus.send_heartbeat().await.is_ok() {
            P::Runtime::sleep(every).await;
        }
    }
}
