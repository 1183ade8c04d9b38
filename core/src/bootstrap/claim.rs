//! What a node keeps of a cluster whose lost member it seems to be: see [`predecessor`](crate::predecessor).

use prost::Message;

use crate::types::ClusterId;

/// A node that has run alone for so many hours is in use, whoever comes back. Members that were down together are back sooner.
const DOUBT_HOURS_MAX: u32 = 12;
/// At most so many addresses are kept, unless a member names more.
const ADDRS_MAX: usize = 64;

/// A member of a cluster looks for a lost one at this node's address.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Claim {
    /// The cluster.
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    /// The name of the member that looks for the other one.
    #[prost(string, tag = "2")]
    pub member: String,
    /// Where members of the cluster can be reached; empty if the member's program is too old to say so.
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
        merged.truncate(ADDRS_MAX.max(peer_addrs.len()));
        self.peer_addrs = merged;
    }
}

/// A node has bootstrapped a cluster alone, without a list, and not long ago: it may have lost its data.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Doubt {
    /// The cluster that it seems to belong to. As long as this is set, the node serves nothing.
    #[prost(message, optional, tag = "1")]
    pub claim: Option<Claim>,
    /// For how many hours it has served that cluster, in all of its processes.
    #[prost(uint32, tag = "2")]
    pub hours: u32,
}

impl Doubt {
    /// What is left of it after one more hour. An hour in which the node serves nothing does not count.
    #[must_use]
    pub fn after_an_hour(self) -> Option<Self> {
        let hours = self.hours.saturating_add(self.claim.is_none().into());
        (hours < DOUBT_HOURS_MAX).then_some(Self { hours, ..self })
    }
}
