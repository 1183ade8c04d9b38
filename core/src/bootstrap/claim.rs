//! Persistent state of a node that may replace a lost member of a cluster: see [`predecessor`](crate::predecessor).

use prost::Message;

use crate::tuning::MEMBERSHIP;
use crate::types::ClusterId;

/// After this many hours a single node counts as in use. Members that were down together return sooner.
const DOUBT_HOURS_MAX: u32 = 12;

/// A report that a cluster expects one of its lost members at this node's address.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Claim {
    /// The cluster.
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    /// The name of the reporting member.
    #[prost(string, tag = "2")]
    pub member: String,
    /// The peer addresses of the cluster's members; empty if the reporting member is too old to send them.
    #[prost(string, repeated, tag = "3")]
    pub peer_addrs: Vec<String>,
}

impl Claim {
    /// The cluster.
    pub fn cluster_id(&self) -> ClusterId {
        ClusterId(self.cluster)
    }

    /// Adds the addresses of members that have moved.
    pub fn learn(&mut self, peer_addrs: &[String]) {
        let mut merged: Vec<_> = peer_addrs.iter().filter(|addr| !self.peer_addrs.contains(addr)).cloned().collect();
        merged.append(&mut self.peer_addrs);
        merged.truncate(MEMBERSHIP.claim_addrs_max.limit(merged.len()).max(peer_addrs.len()));
        self.peer_addrs = merged;
    }
}

/// Marks a cluster that a node recently bootstrapped without a member list: the node may have lost its data.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Doubt {
    /// The cluster that the node appears to belong to. While this is set, the node rejects all requests.
    #[prost(message, optional, tag = "1")]
    pub claim: Option<Claim>,
    /// The hours of service so far, across restarts.
    #[prost(uint32, tag = "2")]
    pub hours: u32,
}

impl Doubt {
    /// Advances by one hour; `None` once the doubt expires. Hours in which the node rejects requests do not count.
    #[must_use]
    pub fn after_an_hour(self) -> Option<Self> {
        let hours = self.hours.saturating_add(self.claim.is_none().into());
        (hours < DOUBT_HOURS_MAX).then_some(Self { hours, ..self })
    }
}
