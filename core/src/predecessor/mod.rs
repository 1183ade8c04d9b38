//! Split-brain protection for a first node that lost its disk: detects that an empty node replaces a lost member.
//!
//! A cluster's first node can start without a list of initial members; the others join it. If it loses its disk, the
//! same command starts a node that knows no peer and would bootstrap a second, empty cluster. But the members of the
//! old cluster still dial its address, and their handshake names the [member they expect](DialTarget) there.
//!
//! So an empty node without a list first [listens](Listening) briefly. If a cluster expects it, it requests admission
//! like a joining node, until that cluster [is gone](is_gone). Otherwise it bootstraps, since a single node must work
//! without peers. The new cluster stays in doubt for a while: all members may have been down or partitioned.
//!
//! | the dialling member expects | empty node | in doubt | rejecting requests | settled |
//! |---|---|---|---|---|
//! | another name or token | ignore | ignore | ignore | ignore |
//! | this name, and has contact with that member | keep listening | ignore | serve again | ignore |
//! | this name, and contact is not known yet | keep listening | ignore | ignore | ignore |
//! | this name, and that member is lost | request admission | reject requests | ignore | log |
//! | another node, which it does not name | stop with an error | log | ignore | log |
//!
//! The last row covers versions that send no dial target. Addresses get reused and configurations get copied, so a
//! foreign cluster may dial a single production node. That must not stop the node: name and token must match, the
//! member must be lost, and the local cluster must be new. A node with a list, even of itself alone, is exempt. Members
//! report a removed member as lost, but without their addresses: its machine may have been repurposed.

use std::time::Duration;

use crate::bootstrap::{Claim, DEFAULT_TOKEN};
use crate::types::ClusterId;
use crate::wire::{Contact, DialTarget};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::predecessor::*;

/// Within this time a member detects a lost peer: three missed pings, at intervals of one or two seconds.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(8);

/// The state of a node that was started without a list and has no other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SingleNodeState {
    /// The node belongs to no cluster.
    Blank,
    /// The node has recently bootstrapped a cluster.
    InDoubt,
    /// In doubt, and a member of another cluster has claimed this node.
    Refusing,
    /// The node has run alone for a long time, or others have joined it.
    Settled,
}

/// The reaction to a connection from a member of another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DialReaction {
    /// Nothing.
    Ignore,
    /// Log that another cluster expects a node at this address.
    Tell,
    /// Serve requests again.
    Serve,
    /// Reject all requests.
    Refuse,
    /// Stop without bootstrapping.
    Stop,
    /// Wait for more information before bootstrapping.
    Listen,
    /// Request admission to that cluster.
    Join,
}

/// Applies the table of the [module](self). `name` and `token` are the local node's.
pub fn classify_dial(state: SingleNodeState, name: &str, token: &str, target: Option<&DialTarget>) -> DialReaction {
    let Some(target) = target else {
        return match state {
            SingleNodeState::Blank => DialReaction::Stop,
            SingleNodeState::InDoubt | SingleNodeState::Settled => DialReaction::Tell,
            SingleNodeState::Refusing => DialReaction::Ignore,
        };
    };
    // A member that was added without a token may not know its cluster's token.
    let is_other_token = !target.has_token(token) && !target.has_token(DEFAULT_TOKEN);
    if !target.is_named(name) || is_other_token {
        return DialReaction::Ignore;
    }
    match (state, target.contact) {
        (SingleNodeState::Blank, Contact::Lost) => DialReaction::Join,
        (SingleNodeState::Blank, _) => DialReaction::Listen,
        (SingleNodeState::InDoubt, Contact::Lost) => DialReaction::Refuse,
        (SingleNodeState::Refusing, Contact::Lately) => DialReaction::Serve,
        (SingleNodeState::Settled, Contact::Lost) => DialReaction::Tell,
        _ => DialReaction::Ignore,
    }
}

/// Whether the claiming cluster no longer exists. `responses` has the cluster at each address of its other members:
/// [`ClusterId::NONE`] for an empty node, `None` for no response. The silent members must be too few for a quorum.
pub fn is_gone(responses: &[Option<ClusterId>]) -> bool {
    let silent = responses.iter().filter(|response| response.is_none()).count();
    let members = responses.len() + 1;
    silent < responses.len()
        && silent <= members / 2
        && responses.iter().flatten().all(|cluster| *cluster == ClusterId::NONE)
}

/// The claims that an empty node has received while it waits to bootstrap.
#[derive(Clone, Debug)]
pub struct Listening {
    timeout: Duration,
    strongest: Option<(DialReaction, Claim)>,
}

/// The next step of an empty node that listens for claims.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum ListenResult {
    /// Keep listening.
    NotYet,
    /// Bootstrap a cluster.
    Nobody,
    /// Request admission to this cluster, or stop if the claim has no address.
    Join(Claim),
    /// Stop: the claim has no address.
    Stop(Claim),
}

impl Listening {
    /// Listens for `timeout`, within which a running member dials every address of its cluster.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, strongest: None }
    }

    /// Records a connection and its verdict from [`classify_dial`]. The strongest verdict wins.
    pub fn observe(&mut self, verdict: DialReaction, claim: Claim) {
        let outranks = |(before, known): &(DialReaction, Claim)| {
            verdict > *before || (verdict == *before && known.peer_addrs.is_empty())
        };
        if verdict >= DialReaction::Stop && self.strongest.as_ref().is_none_or(outranks) {
            self.strongest = Some((verdict, claim));
        }
    }

    /// The next step `after` this much time of listening.
    pub fn decide(&self, after: Duration) -> ListenResult {
        match &self.strongest {
            Some((DialReaction::Join, claim)) => ListenResult::Join(claim.clone()),
            Some((DialReaction::Listen, _)) if after < DETECTION_TIMEOUT.max(self.timeout) => ListenResult::NotYet,
            _ if after < self.timeout => ListenResult::NotYet,
            Some((DialReaction::Stop, claim)) => ListenResult::Stop(claim.clone()),
            _ => ListenResult::Nobody,
        }
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
