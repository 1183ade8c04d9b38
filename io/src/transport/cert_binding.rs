//! Binds members to their certificates: a CA signs for many, and none of them may speak as another.
//!
//! A certificate is a member's if it has the member's name, as its CN or among its hosts, or the host of one of its peer addresses.
//! Most certificates name the loopback interface, so that counts only if the CN is not the name of another member.
//!
//! A node with an id that is not known is not bound: it joins, or has joined while this node was away. But a blank one takes no name
//! that belongs to another, since it might replace that member.

use std::collections::BTreeMap;

use quorate_core::{ClusterId, NodeId};

use super::handshake::PeerIdentity;
use crate::net::PeerCredential;

/// What a node is known by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeNames {
    pub(crate) name: String,
    /// `host:port`, from the membership and from this node's configuration.
    pub(crate) addrs: Vec<String>,
}

/// The nodes that are bound.
#[derive(Clone, Debug, Default)]
pub(crate) struct CertBindings {
    pub(crate) members: BTreeMap<NodeId, NodeNames>,
    /// The list of the initial cluster, while there are no members.
    pub(crate) listed: Vec<NodeNames>,
}

impl CertBindings {
    /// Checks that the holder of `credential` may act as `peer`.
    pub(super) fn check(&self, peer: &PeerIdentity, credential: &dyn PeerCredential) -> Result<(), String> {
        let is_uninitialized = peer.cluster_id == ClusterId::NONE;
        let by_name = || self.all().find(|known| is_uninitialized && known.name == peer.name);
        match self.members.get(&peer.node_id).or_else(by_name) {
            Some(known) if !self.matches(known, credential) => Err(format!(
                "the certificate ({}) is not that of {name:?} at {}: a member's has its name as CN, or a host of its peer \
                 addresses",
                credential.describe(),
                known.addrs.join(", "),
                name = known.name,
            )),
            _ => Ok(()),
        }
    }

    fn matches(&self, known: &NodeNames, credential: &dyn PeerCredential) -> bool {
        let common_name = credential.common_name();
        if common_name == Some(&known.name) || credential.covers(&known.name) {
            return true;
        }
        let is_other_member = self.all().any(|other| common_name == Some(&other.name));
        known.addrs.iter().any(|addr| credential.covers(addr) && !(is_other_member && credential.is_shared_host(addr)))
    }

    fn all(&self) -> impl Iterator<Item = &NodeNames> {
        self.members.values().chain(&self.listed)
    }
}
