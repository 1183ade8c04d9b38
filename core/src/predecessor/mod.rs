//! Whether a node without data is the successor of a lost member.
//!
//! The first node of a cluster can be started without a list of initial members; the others join it. If it loses its disk, the same
//! command starts a node that knows nobody, and that would bootstrap a second, empty cluster. It has no address to ask. But the
//! members of the old cluster still dial its address, and say in the handshake [whom they want](DialTarget) to reach there.
//!
//! So a blank node without a list first [listens](Listening) for a moment. If it is wanted, it asks that cluster to be admitted, as a
//! node that was told to join does, until that cluster [is gone](is_gone). If nobody dials it, it bootstraps a cluster: a single node has
//! to work without others. That cluster stays in doubt for a while, since all members may have been down or cut off.
//!
//! | the member that dials wants | a blank node | alone, in doubt | refuses requests | alone for long |
//! |---|---|---|---|---|
//! | a node with another name or token | ignores it | ignores it | ignores it | ignores it |
//! | one with this name, and hears from it | listens on | ignores it | serves again | ignores it |
//! | one with this name, and cannot tell yet | listens on | ignores it | ignores it | ignores it |
//! | one with this name, which is lost | asks to be admitted | refuses requests | ignores it | logs it |
//! | another node, and does not say which | stops, with a reason | logs it | ignores it | logs it |
//!
//! The last row is that of programs before these fields. An address can be used again, and settings can be copied from one cluster to
//! another. So a foreign cluster may dial a production node that is alone. That must not stop it: this takes the name, the token, a member
//! that is really lost, and a cluster that is new. A node with a list, even one that names only itself, is never judged. Members say that
//! they miss one that was removed, but not where they are: its machine may be meant for something else now.

use std::time::Duration;

use crate::bootstrap::{Claim, DEFAULT_TOKEN};
use crate::types::ClusterId;
use crate::wire::{Contact, DialTarget};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::predecessor::*;

/// By now a member knows whether the node that it wants is lost: it misses three of its pings, which come every second or two.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(8);

/// Where a node stands that was started without a list, and has no other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SingleNodeState {
    /// It belongs to no cluster.
    Blank,
    /// It has bootstrapped a cluster not long ago.
    InDoubt,
    /// The same, and a member of another cluster has said that it looks for this node.
    Refusing,
    /// It has been alone in its cluster for long, or others have joined it.
    Settled,
}

/// What the node does about a member of another cluster that dials it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Nothing.
    Ignore,
    /// It logs that another cluster looks for a node at its address.
    Tell,
    /// It takes requests again.
    Serve,
    /// It takes no more requests.
    Refuse,
    /// It bootstraps no cluster, and stops.
    Stop,
    /// It bootstraps no cluster before it knows more.
    Listen,
    /// It asks that cluster to be admitted.
    Join,
}

/// What to do: see the table of the [module](self). `name` and `token` are the node's own.
pub fn classify_dial(state: SingleNodeState, name: &str, token: &str, target: Option<&DialTarget>) -> Verdict {
    let Some(target) = target else {
        return match state {
            SingleNodeState::Blank => Verdict::Stop,
            SingleNodeState::InDoubt | SingleNodeState::Settled => Verdict::Tell,
            SingleNodeState::Refusing => Verdict::Ignore,
        };
    };
    // A node that joined without a token does not know that of its cluster.
    let is_other_token = !target.has_token(token) && !target.has_token(DEFAULT_TOKEN) && token != DEFAULT_TOKEN;
    if !target.is_named(name) || is_other_token {
        return Verdict::Ignore;
    }
    match (state, target.contact) {
        (SingleNodeState::Blank, Contact::Lost) => Verdict::Join,
        (SingleNodeState::Blank, _) => Verdict::Listen,
        (SingleNodeState::InDoubt, Contact::Lost) => Verdict::Refuse,
        (SingleNodeState::Refusing, Contact::Lately) => Verdict::Serve,
        (SingleNodeState::Settled, Contact::Lost) => Verdict::Tell,
        _ => Verdict::Ignore,
    }
}

/// Whether the cluster that looked for a node no longer exists. `answers` has what is at each address of its other members: a cluster,
/// [`ClusterId::NONE`] for a node that belongs to none, or `None` for silence. Those that are silent must be too few for a quorum.
pub fn is_gone(responses: &[Option<ClusterId>]) -> bool {
    let silent = responses.iter().filter(|response| response.is_none()).count();
    let members = responses.len() + 1;
    silent < responses.len()
        && silent <= members / 2
        && responses.iter().flatten().all(|cluster| *cluster == ClusterId::NONE)
}

/// What a blank node has heard since it began to listen.
#[derive(Clone, Debug)]
pub struct Listening {
    timeout: Duration,
    strongest: Option<(Verdict, Claim)>,
}

/// What a blank node does after it has listened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum ListenResult {
    /// It listens on.
    NotYet,
    /// It bootstraps a cluster.
    Nobody,
    /// It asks this cluster to be admitted, or stops if it has no address to ask.
    Join(Claim),
    /// It stops: it has no address to ask.
    Stop(Claim),
}

impl Listening {
    /// Listens for so long: a member that is up dials every address of its cluster within that time.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, strongest: None }
    }

    /// A member has dialled, and [`classify_dial`] says this about it. What says most counts.
    pub fn observe(&mut self, verdict: Verdict, claim: Claim) {
        let outranks = |(before, known): &(Verdict, Claim)| {
            verdict > *before || (verdict == *before && known.peer_addrs.is_empty())
        };
        if verdict >= Verdict::Stop && self.strongest.as_ref().is_none_or(outranks) {
            self.strongest = Some((verdict, claim));
        }
    }

    /// What to do `after` this time.
    pub fn decide(&self, after: Duration) -> ListenResult {
        match &self.strongest {
            Some((Verdict::Join, claim)) => ListenResult::Join(claim.clone()),
            Some((Verdict::Listen, _)) if after < DETECTION_TIMEOUT.max(self.timeout) => ListenResult::NotYet,
            _ if after < self.timeout => ListenResult::NotYet,
            Some((Verdict::Stop, claim)) => ListenResult::Stop(claim.clone()),
            _ => ListenResult::Nobody,
        }
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
