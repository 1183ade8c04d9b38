//! Binds members to their certificates: one CA signs for many nodes, and none of them may impersonate another.
//!
//! A certificate belongs to a member if its CN or a SAN is the member's name, or if it covers the host of one of the
//! member's peer addresses. Most certificates cover loopback, so that counts only if the CN names no other member.
//!
//! A certificate without hosts gets this far only in a cluster whose nodes dial with client certificates. Such nodes
//! often share one, so it belongs to every member unless its CN names one.
//!
//! A node with an unknown id is not bound: it is joining, or joined while this node was down. But an uninitialized node
//! may not use another member's name, because it could replace that member.

use std::collections::BTreeMap;

use quorate_core::process::Process;
use quorate_core::{ClusterId, NodeId};

use crate::platform::net::PeerCredential;

/// The identity that the remote end sent in the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerIdentity {
    pub(crate) node_id: NodeId,
    /// [`ClusterId::NONE`] if the peer is uninitialized.
    pub(crate) cluster_id: ClusterId,
    pub(crate) process: Process,
    /// The human-readable name.
    pub(crate) name: String,
    /// Whether the peer has a trusted certificate, or has proven the peer token or the cluster's secret.
    pub(crate) has_credential: bool,
}

/// The names that identify a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeNames {
    pub(crate) name: String,
    /// `host:port`, from the membership and from this node's configuration.
    pub(crate) addrs: Vec<String>,
}

/// The nodes that are bound to certificates.
#[derive(Clone, Debug, Default)]
pub(crate) struct CertBindings {
    pub(crate) members: BTreeMap<NodeId, NodeNames>,
    /// The initial cluster list, used until there are members.
    pub(crate) listed: Vec<NodeNames>,
}

impl CertBindings {
    /// Checks that the holder of `credential` may act as `peer`.
    pub(super) fn check(&self, peer: &PeerIdentity, credential: &dyn PeerCredential) -> Result<(), String> {
        let is_uninitialized = peer.cluster_id == ClusterId::NONE;
        let by_name = || self.all().find(|known| is_uninitialized && known.name == peer.name);
        match self.members.get(&peer.node_id).or_else(by_name) {
            Some(known) if !self.matches(known, credential) => Err(format!(
                "the certificate ({}) is not that of {name:?} at {}: it must have the member's name as CN, or a host \
                 of its peer addresses",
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
        if !credential.has_hosts() {
            return !is_other_member;
        }
        known.addrs.iter().any(|addr| credential.covers(addr) && !(is_other_member && credential.is_shared_host(addr)))
    }

    fn all(&self) -> impl Iterator<Item = &NodeNames> {
        self.members.values().chain(&self.listed)
    }
}
