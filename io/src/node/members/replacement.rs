//! The leader's conditions for a node that replaces a member whose volume is lost. Those that depend only on the
//! membership are in [`quorate_core::membership`].

use quorate_core::bootstrap::Announcement;
use quorate_core::membership::Proposal;
use quorate_core::wire::MemberErrorKind::Conflict;
use quorate_core::{Member, Membership, NodeId, probe};

use super::{ChangeResult, MemberChanges, rejected};
use crate::sync::lock;

/// The voter with a disk in whose place a proposal admits a learner, if any.
pub(super) fn replaced_voter<'a>(proposal: Option<&Proposal>, membership: &'a Membership) -> Option<&'a Member> {
    let Some(Proposal::Members { set, .. }) = proposal else { return None };
    let mut replaced = set.values().filter_map(|member| membership.members.get(&member.replaces?));
    replaced.find(|old| !old.in_memory)
}

impl MemberChanges {
    /// The node retries after each of these rejections.
    pub(super) async fn check_replacement(&self, joiner: &Announcement, old: &Member) -> ChangeResult<()> {
        let name = &joiner.name;
        // Unlike any other node, it is not admitted by a leader that does not know the cluster's token.
        if joiner.token != lock(&self.cluster.announcement).token {
            let text =
                format!("to replace its lost member, {name:?} needs the same initial cluster token as the leader");
            return Err(rejected(Conflict, text));
        }
        let remaining = lock(&self.replacements).remaining(name, self.peers.tracker.uptime());
        if !remaining.is_zero() {
            let text = format!("{name:?} keeps losing its data, so its next replacement has to wait: check its volume");
            return Err(rejected(Conflict, text));
        }
        // Any node can advertise the member's address. It must also respond there.
        self.probe_joiner(NodeId(joiner.node_id), old).await.map(drop)
    }

    pub(super) fn record_replacement(&self, joiner: &Announcement) {
        probe!("members: a node that has lost its disk is admitted to replace its member");
        let name = &joiner.name;
        tracing::warn!("{name} has lost its data: a new node at its address replaces it once it has caught up");
        lock(&self.replacements).record(name, self.peers.tracker.uptime());
    }
}
