//! Who leads: what a node hears of its leader, and what a leader does.

pub(crate) mod contact;
mod hand_over;
mod loss;
mod task;
mod time;

use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use quorate_core::NodeId;
use quorate_core::wire::LeaderHint;

pub use task::Fence;

use super::Node;
use crate::platform::{AsyncRuntime, Instant, Platform};
use crate::raft::consensus::Roles;
use crate::transport::Target;
use contact::LeaderContact;
use time::LeaderTime;

/// What a node knows of leaders, itself included.
pub(crate) struct Leaders<I> {
    /// What it has heard of them.
    contact: Mutex<LeaderContact<I>>,
    /// How long it has led.
    time: LeaderTime<I>,
    /// How many tasks of [`Node::while_leader`] run here.
    tasks: AtomicUsize,
}

impl<I: Instant> Leaders<I> {
    pub(crate) fn new() -> Self {
        Self { contact: Mutex::new(LeaderContact::new()), time: LeaderTime::new(), tasks: AtomicUsize::new(0) }
    }
}

impl<P: Platform> Node<P> {
    pub(crate) fn leader(&self) -> Option<(NodeId, Target)> {
        let roles = self.inner.consensus.roles();
        let id = roles.leader?;
        let member = roles.members.get(id)?;
        Some((id, Target { node: Some(id), addrs: member.peer_addrs.clone() }))
    }

    pub(crate) fn other_leader(&self) -> Option<(NodeId, Target)> {
        self.leader().filter(|(id, _)| *id != self.node_id())
    }

    pub(crate) fn leads(&self) -> bool {
        self.leads_in().is_some()
    }

    /// The term in which this node leads, as far as it knows.
    pub(crate) fn leads_in(&self) -> Option<u64> {
        self.inner.consensus.leads_in()
    }

    pub(crate) fn leader_hint(&self) -> Option<LeaderHint> {
        let roles = self.inner.consensus.roles();
        let id = roles.other_leader()?;
        let member = roles.members.get(id)?.as_ref().clone();
        Some(LeaderHint { id, member })
    }

    /// Sends heartbeats while this node leads others.
    pub(crate) async fn send_heartbeats(&self) {
        let every = Duration::from_millis(self.inner.config.timing.heartbeat_ms());
        let mut watch = self.inner.consensus.watch();
        let leads = |roles: &Roles| roles.is_leader && roles.others().next().is_some();
        while watch.until(leads).await.is_ok() && self.inner.consensus.send_heartbeat().await.is_ok() {
            P::Runtime::sleep(every).await;
        }
    }
}
