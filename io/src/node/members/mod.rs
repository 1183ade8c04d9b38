//! Membership changes from any node: adding, removing and promoting members, and transferring leadership. The leader's
//! side is in [`leader`]; [`quorate_core::membership`] decides what is proposed.

mod forward;
mod leader;
mod replacement;
mod secret;
mod self_update;
mod strangers;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_core::membership::backoff::ReplacementBackoff;
use quorate_core::wire::{
    MemberAction, MemberDone, MemberErrorKind, MemberRequest, MembershipError, NAME_BYTES_MAX, Reason, Response,
    WriteError,
};
use quorate_core::{ClusterId, LogId, Member, NodeId};

use super::Node;
use super::cluster::ClusterFormation;
use super::context::{NodeContext, invalid, not_ready};
use super::disk::SpaceTracker;
use super::leadership::LeaderState;
use super::lifecycle::Lifecycle;
use super::peers::PeerProber;
use super::reads::ReadPath;
use super::requests::RequestContext;
use super::writes::WritePath;
use crate::platform::{AsyncRuntime, Platform, Runtime};
use crate::raft::config::step_down_ms;
use crate::raft::consensus::{AttemptResult, MemberConfig};
use crate::sync::lock;
use crate::transport::PeerIdentity;
use crate::tuning::node::MEMBER_CHANGES;

/// A node to add to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMember {
    /// The name that the node was started with.
    pub name: String,
    /// Its `host:port` peer addresses, in order of preference.
    pub peer_addrs: Vec<String>,
    /// Whether it stays a learner: it receives the log and never votes.
    pub learner: bool,
}

/// Why a membership change failed, or has an unknown outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MemberError {
    /// No member has this name or id.
    #[error("{0}")]
    NotFound(String),
    /// The change conflicts with the current membership: another change is in flight, a name or address is taken, or
    /// the node is already a voter.
    #[error("{0}")]
    Conflict(String),
    /// The reachable voters would not be a quorum of the new configuration.
    #[error("{0}")]
    WouldLoseQuorum(String),
    /// The node that is to be added, or to lead, does not respond.
    #[error("{0}")]
    Unreachable(String),
    /// Nothing was changed, so a retry is safe.
    #[error("not applied: {0}")]
    NotApplied(Reason),
    /// The change may have been applied, or may still be: check the membership before retrying.
    #[error("outcome unknown: {0}")]
    Unknown(Reason),
}

impl From<WriteError> for MemberError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NotApplied(reason) => Self::NotApplied(reason),
            WriteError::Unknown(reason) => Self::Unknown(reason),
        }
    }
}

/// Why a change failed, before it is converted to a [`MemberError`].
pub(crate) enum MemberChangeError {
    Rejected(MembershipError),
    Failed(WriteError),
}

fn rejected(kind: MemberErrorKind, text: impl Into<String>) -> MemberChangeError {
    MemberChangeError::Rejected(MembershipError::new(kind, text))
}

impl From<MembershipError> for MemberChangeError {
    fn from(error: MembershipError) -> Self {
        Self::Rejected(error)
    }
}

impl From<WriteError> for MemberChangeError {
    fn from(error: WriteError) -> Self {
        Self::Failed(error)
    }
}

impl From<MemberChangeError> for MemberError {
    fn from(error: MemberChangeError) -> Self {
        match error {
            MemberChangeError::Failed(error) => error.into(),
            MemberChangeError::Rejected(MembershipError { kind, text }) => match kind {
                MemberErrorKind::Conflict | MemberErrorKind::Taken | MemberErrorKind::OtherToken => {
                    Self::Conflict(text)
                }
                MemberErrorKind::NotFound => Self::NotFound(text),
                MemberErrorKind::WouldLoseQuorum => Self::WouldLoseQuorum(text),
                MemberErrorKind::Unreachable => Self::Unreachable(text),
            },
        }
    }
}

type ChangeResult<T> = Result<T, MemberChangeError>;
type ChangeAttempt = AttemptResult<MemberDone, MemberChangeError>;

impl<P: Platform> Node<P> {
    /// Adds the node at these addresses, and returns its id. The node must be uninitialized, and started with
    /// [`NodeConfig::join`](super::NodeConfig) or [`InitialState::Existing`](super::InitialState). It becomes a learner
    /// at once. Unless it is to stay one, it is promoted in the background when it has caught up.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate::NewMember;
    ///
    /// let peer_addrs = vec!["10.0.0.4:2380".to_owned()];
    /// let id = node.add_member(NewMember { name: "n4".to_owned(), peer_addrs, learner: false }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn add_member(&self, new: NewMember) -> Result<NodeId, MemberError> {
        let NewMember { name, peer_addrs, learner: stays_learner } = new;
        self.inner.members.change(MemberAction::Add { name, peer_addrs, stays_learner }).await
    }

    /// Whether peers must prove the cluster's secret. They must once all members support it and have received it.
    #[doc(hidden)]
    pub fn has_enforced_secret(&self) -> bool {
        self.inner.members.has_enforced_secret()
    }

    /// The id and name of the node that waits at these addresses to be [added](Self::add_member). Changes nothing.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let (id, name) = node.newcomer_at(&["10.0.0.4:2380".to_owned()]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`MemberError::Unreachable`] if no node responds, [`MemberError::Conflict`] if the node cannot be added.
    pub async fn newcomer_at(&self, peer_addrs: &[String]) -> Result<(NodeId, String), MemberError> {
        let (id, member) = self.inner.members.probe_new_member(None, peer_addrs, false).await?;
        Ok((id, member.name))
    }

    /// Removes a member: `who` is its name, or its id as 16 hexadecimal digits. Unless `force` is set, the removal is
    /// rejected if the remaining reachable voters would not be a quorum. A removed node stops itself.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate::MemberError;
    ///
    /// match node.remove_member("n3", false).await {
    ///     Ok(_) | Err(MemberError::NotFound(_)) => println!("n3 is not a member"),
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn remove_member(&self, who: &str, force: bool) -> Result<NodeId, MemberError> {
        self.inner.members.change(MemberAction::Remove { who: who.to_owned(), force }).await
    }

    /// Promotes a learner that has caught up to a voter. `who` is as in [`Node::remove_member`].
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.promote_member("n4").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn promote_member(&self, who: &str) -> Result<NodeId, MemberError> {
        self.inner.members.change(MemberAction::Promote { who: who.to_owned() }).await
    }

    /// Transfers leadership to a voter, and returns the new leader. `to` is an id or a name as in
    /// [`Node::remove_member`]; `None` selects the voter with the longest log.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let leader = node.transfer_leadership(Some("n2")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<NodeId, MemberError> {
        self.inner.members.change(MemberAction::Transfer { to: to.map(str::to_owned) }).await
    }
}

/// Executes membership changes, and reacts to them.
pub(crate) struct MemberChanges {
    pub(super) ctx: Arc<NodeContext>,
    pub(super) life: Arc<Lifecycle>,
    pub(super) space: Arc<SpaceTracker>,
    pub(super) cluster: Arc<ClusterFormation>,
    pub(super) leaders: Arc<LeaderState>,
    pub(super) requests: Arc<RequestContext>,
    pub(super) reads: Arc<ReadPath>,
    pub(super) writes: Arc<WritePath>,
    pub(super) peers: Arc<PeerProber>,
    pub(super) replacements: Mutex<ReplacementBackoff>,
    /// Held from a decision about the cluster's secret until its file is written.
    pub(super) secret_file: futures_util::lock::Mutex<()>,
}

impl MemberChanges {
    /// Handles a peer's membership request. Only the leader handles a member's request; an uninitialized node may send
    /// its join request to any member.
    pub(crate) async fn handle_member(&self, from: &PeerIdentity, request: MemberRequest) -> Response {
        let cluster = self.ctx.identity.cluster();
        let not_ready = |why: &str| Response::Failed(not_ready(why));
        let invalid = |why: &str| Response::Failed(invalid(why));
        let attempt = match request.action {
            MemberAction::Admit { cluster, at } if from.cluster_id == cluster && cluster != ClusterId::NONE => {
                return self.cluster.handle_admit(cluster, at).await;
            }
            MemberAction::Admit { .. } => return invalid("the sender does not belong to that cluster"),
            _ if cluster == ClusterId::NONE && self.cluster.awaits_admission() => {
                return not_ready(
                    "that node waits to be admitted, too. If there is no cluster yet, start the nodes without join, \
                     and with an initial state of new",
                );
            }
            _ if cluster == ClusterId::NONE => return not_ready("this node belongs to no cluster itself"),
            // The certificate was checked against the name in the handshake, which truncates long names.
            MemberAction::Join { member, .. }
                if from.cluster_id == ClusterId::NONE
                    && member.name != from.name
                    && member.name.len() <= NAME_BYTES_MAX =>
            {
                return invalid("a node must join under the name in its handshake");
            }
            MemberAction::Join { id, member, listed_as }
                if from.cluster_id == ClusterId::NONE && from.node_id == id && !self.is_listed(&member, &listed_as) =>
            {
                let text = format!(
                    "the initial cluster of {} has no {:?} at {}, so this node may belong to another cluster. To let \
                     it join anyway, start it with addresses to join, or add it from a member; otherwise correct its \
                     initial cluster",
                    self.ctx.config.name,
                    member.name,
                    listed_as.join(", ")
                );
                AttemptResult::Failed(rejected(MemberErrorKind::Conflict, text))
            }
            MemberAction::Join { id, ref member, .. } if from.cluster_id == ClusterId::NONE && from.node_id == id => {
                let joined = async {
                    self.check_stranger(from, member).await?;
                    self.submit_change(request.action.clone()).await
                };
                joined.await.map_or_else(AttemptResult::Failed, AttemptResult::Done)
            }
            _ if from.cluster_id != cluster => return not_ready("not members of the same cluster"),
            // A member's record determines which certificates may act as that member.
            MemberAction::Moved { id, .. } if id != from.node_id => {
                return invalid("only a member itself may report that it has moved");
            }
            action => {
                if let MemberAction::Moved { id, peer_addrs, .. } = &action {
                    // Even on a follower: an election may need the moved node's vote.
                    self.ctx.transport.add_hint(Some(*id), peer_addrs);
                }
                let timeout = Duration::from_millis(request.deadline_ms).min(self.ctx.config.request_timeout);
                self.lead_change(&action, timeout).await
            }
        };
        match attempt {
            AttemptResult::Done(done) => Response::Member(Ok(done)),
            AttemptResult::Retry(_) => Response::NotLeader(self.ctx.leader_hint()),
            AttemptResult::Failed(MemberChangeError::Rejected(error)) => Response::Member(Err(error)),
            AttemptResult::Failed(MemberChangeError::Failed(error)) => Response::Failed(error),
        }
    }

    /// Whether `node` is absent from a committed membership that is newer than the one it relies on.
    pub(crate) fn has_seen_removed(&self, node: NodeId, relies_on: Option<LogId>) -> bool {
        let committed = self.ctx.consensus.soft_state().committed;
        committed.log_id() > relies_on && committed.get(node).is_none()
    }

    /// Watches the membership: updates handshakes and peer addresses, disconnects removed members, and stops this node
    /// if it was removed.
    pub(crate) async fn watch_members(self: &Arc<Self>) {
        let mut watch = self.ctx.consensus.watch();
        let own = self.ctx.node_id();
        let listed = &self.ctx.config.initial_cluster.members;
        let mut before: Option<MemberConfig> = None;
        loop {
            let state = watch.newest();
            self.ctx.bind_certificates(&state.members);
            for (id, member) in state.others() {
                // Only hints, because a name is not an identity. But the list may be newer than the membership.
                let listed = listed.get(&member.name).into_iter().flatten();
                let addrs: Vec<_> = listed.chain(&member.peer_addrs).cloned().collect();
                self.ctx.transport.add_hint(Some(id), &addrs);
            }
            let at = state.committed.log_id();
            let leader = state.vote.node;
            let members = state.committed;
            let newest = self.ctx.identity.update_membership(at);
            let gone =
                before.iter().flat_map(MemberConfig::all).filter(|(id, _)| *id != own && members.get(*id).is_none());
            let gone: Vec<_> = gone.collect();
            for (gone, member) in &gone {
                self.disconnect_later(*gone, self.removal_grace(*gone == leader));
                self.cluster.remember_removed(member);
            }
            if !gone.is_empty() {
                self.cluster.update_wanted_peers();
            }
            if at.is_some() && at == newest && members.get(own).is_none() {
                // As in a graceful stop: finish the requests in flight, and accept no new ones.
                self.life.mark_leaving();
                tracing::info!("this node was removed from its cluster: it finishes the requests in flight, and stops");
                Runtime::sleep(self.removal_grace(own == leader)).await;
                MEMBER_CHANGES.removal_grace.record(self.writes.pending() > 0);
                self.writes.drain().await;
                return self.life.leave().await;
            }
            before = Some(members);
            if watch.changed().await.is_err() {
                return;
            }
        }
    }

    /// Checks that the cluster knows this node's version, and that the node is a voter or a permanent learner.
    pub(crate) fn check_joined(&self) -> Result<(), String> {
        let members = self.ctx.consensus.members();
        let why = match members.get(self.ctx.node_id()) {
            None if self.space.disk_full() => {
                "this node was admitted to its cluster, but its disk is full: it cannot receive the data from the \
                 leader"
            }
            None => "this node was admitted to its cluster and has not caught up with the leader yet",
            // Otherwise the next upgrade of another node could activate a version that this node does not support.
            Some(member)
                if member.machine_version > self.ctx.store.machine_version()
                    || member.feature_level > self.ctx.config.feature_level =>
            {
                "the cluster does not know yet that this node has an older version than before"
            }
            // During its promotion, a quorum of the old voters is needed too, so it cannot stand in for one of them.
            Some(member) if member.stays_learner || members.is_old_voter(self.ctx.node_id()) => return Ok(()),
            Some(_) => "this node is catching up and does not vote yet",
        };
        Err(why.to_owned())
    }

    /// Whether a node that joins because of its initial cluster is also in this node's, with the same addresses.
    fn is_listed(&self, member: &Member, listed_as: &Vec<String>) -> bool {
        listed_as.is_empty() || self.ctx.config.initial_cluster.members.get(&member.name) == Some(listed_as)
    }

    /// How long a removed member keeps running, and stays connected. A leader needs the time to hand over.
    fn removal_grace(&self, is_leader: bool) -> Duration {
        let grace = MEMBER_CHANGES.removal_grace.get();
        if !is_leader {
            return grace;
        }
        let step_down = Duration::from_millis(step_down_ms(&self.ctx.config.timing));
        grace.max(step_down + 2 * self.ctx.heartbeat())
    }

    fn disconnect_later(self: &Arc<Self>, id: NodeId, grace: Duration) {
        let this = self.clone();
        self.life.spawn(async move {
            Runtime::sleep(grace).await;
            if let Some(server) = &*lock(&this.ctx.server) {
                server.disconnect(id);
            }
            this.ctx.transport.forget(id);
        });
    }
}
