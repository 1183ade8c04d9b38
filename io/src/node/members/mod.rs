//! The membership of the cluster: adding, removing and promoting members, and handing leadership over, from any node. The
//! leader's part is in [`leader`]; [`quorate_core::membership`] decides what is proposed.

mod forward;
mod leader;
mod self_update;

use std::sync::Arc;
use std::time::Duration;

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
use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Platform};
use crate::raft::consensus::{AttemptResult, MemberConfig};
use crate::transport::PeerIdentity;

/// How long a removed node goes on, and its peers stay connected to it: requests under way still get an answer.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// A node that is to become a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMember {
    /// Its name, which must be the one it was started with.
    pub name: String,
    /// `host:port` addresses where peers reach it, in order of preference.
    pub peer_addrs: Vec<String>,
    /// Whether it stays a learner: it receives the log and never votes.
    pub learner: bool,
}

/// Why a change of the membership was not made, or is not known to be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MemberError {
    /// No member has this name or id.
    #[error("{0}")]
    NotFound(String),
    /// It conflicts with the current membership: another change is under way, a name or an address is taken, or the node is a
    /// voter already.
    #[error("{0}")]
    Conflict(String),
    /// Too few voters of the new configuration can be reached to be its quorum.
    #[error("{0}")]
    WouldLoseQuorum(String),
    /// The node that is to be added, or to lead, does not answer.
    #[error("{0}")]
    Unreachable(String),
    /// Nothing was changed: trying again is safe.
    #[error("not applied: {0}")]
    NotApplied(Reason),
    /// The membership may have been changed, or may still be: look at the members before trying again.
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
    /// Makes the node at these addresses a member and returns its id. It must be blank, and wait with
    /// [`NodeConfig::join`](super::NodeConfig) or [`InitialState::Existing`](super::InitialState). It becomes a learner
    /// at once, and a voter when it has caught up, unless it is to stay a learner; the caller does not wait for that.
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

    /// The id and the name of the node that waits at these addresses to be [added](Self::add_member). It changes nothing.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let (id, name) = node.newcomer_at(&["10.0.0.4:2380".to_owned()]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`MemberError::Unreachable`] if no node answers there, [`MemberError::Conflict`] if the one there cannot be added.
    pub async fn newcomer_at(&self, peer_addrs: &[String]) -> Result<(NodeId, String), MemberError> {
        let (id, member) = self.inner.members.probe_new_member(None, peer_addrs, false).await?;
        Ok((id, member.name))
    }

    /// Removes a member: `who` is its id, as 16 hexadecimal digits, or its name. Unless `force` is set, a removal is
    /// refused if the voters that can be reached would be no quorum after it. A node that is removed stops itself.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use quorate::MemberError;
    ///
    /// match node.remove_member("n3", false).await {
    ///     Ok(_) | Err(MemberError::NotFound(_)) => println!("n3 is no member"),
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

    /// Makes a learner that has caught up a voter: `who` as in [`Node::remove_member`].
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

    /// Hands leadership to a voter: `to` is an id or a name as in [`Node::remove_member`]; `None` is the voter with the longest
    /// log. Returns the new leader.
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

/// Makes changes of the members, and follows them.
pub(crate) struct MemberChanges<P: Platform> {
    pub(super) ctx: Arc<NodeContext<P>>,
    pub(super) life: Arc<Lifecycle<P>>,
    pub(super) space: Arc<SpaceTracker<P>>,
    pub(super) cluster: Arc<ClusterFormation<P>>,
    pub(super) leaders: Arc<LeaderState<P>>,
    pub(super) requests: Arc<RequestContext<P>>,
    pub(super) reads: Arc<ReadPath<P>>,
    pub(super) writes: Arc<WritePath<P>>,
    pub(super) peers: Arc<PeerProber<P>>,
}

impl<P: Platform> MemberChanges<P> {
    /// Handles a change that another node asks for. For a member, this node makes it only if it leads. A blank node may ask any
    /// member to be admitted.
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
                    "that node waits to be admitted, too. If there is no cluster yet, start the nodes without join, and with an \
                     initial state of new",
                );
            }
            _ if cluster == ClusterId::NONE => return not_ready("this node belongs to no cluster itself"),
            // Its certificate was checked for the name of its handshake, where a long one is cut.
            MemberAction::Join { member, .. }
                if from.cluster_id == ClusterId::NONE
                    && member.name != from.name
                    && member.name.len() <= NAME_BYTES_MAX =>
            {
                return invalid("a node joins under the name with which it greets");
            }
            MemberAction::Join { id, member, listed_as }
                if from.cluster_id == ClusterId::NONE && from.node_id == id && !self.is_listed(&member, &listed_as) =>
            {
                let text = format!(
                    "the initial cluster of {} has no {:?} at {}, so this node may belong to another cluster. To let it join \
                     anyway, start it with addresses to join, or add it from a member; otherwise correct its initial cluster",
                    self.ctx.config.name,
                    member.name,
                    listed_as.join(", ")
                );
                AttemptResult::Failed(rejected(MemberErrorKind::Conflict, text))
            }
            MemberAction::Join { id, .. } if from.cluster_id == ClusterId::NONE && from.node_id == id => {
                self.submit_change(request.action).await.map_or_else(AttemptResult::Failed, AttemptResult::Done)
            }
            _ if from.cluster_id != cluster => return not_ready("not members of the same cluster"),
            // Its record says which certificates are a member's.
            MemberAction::Moved { id, .. } if id != from.node_id => {
                return invalid("only a member itself says that it has moved");
            }
            action => {
                if let MemberAction::Moved { id, peer_addrs, .. } = &action {
                    // Also if this node does not lead: there may be no leader before it has asked that node for its vote.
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

    /// Whether this node knows a committed membership without `node` that is newer than the one that `node` relies on.
    pub(crate) fn has_seen_removed(&self, node: NodeId, relies_on: Option<LogId>) -> bool {
        let committed = self.ctx.consensus.soft_state().committed;
        committed.log_id() > relies_on && committed.get(node).is_none()
    }

    /// Follows the membership: updates what handshakes say of it and the addresses of peers, disconnects members that were
    /// removed, and stops this node if it was removed.
    pub(crate) async fn watch_members(self: &Arc<Self>) {
        let mut watch = self.ctx.consensus.watch();
        let (own, listed) = (self.ctx.node_id(), &self.ctx.config.initial_cluster.members);
        let mut before: Option<MemberConfig> = None;
        loop {
            let state = watch.newest();
            self.ctx.bind_certificates(&state.members);
            for (id, member) in state.others() {
                // Only as further addresses: names are no identities. But the list may be newer than the membership.
                let listed = listed.get(&member.name).into_iter().flatten();
                let addrs: Vec<_> = listed.chain(&member.peer_addrs).cloned().collect();
                self.ctx.transport.add_hint(Some(id), &addrs);
            }
            let (at, members) = (state.committed.log_id(), state.committed);
            let newest = self.ctx.identity.update_membership(at);
            let gone =
                before.iter().flat_map(MemberConfig::all).filter(|(id, _)| *id != own && members.get(*id).is_none());
            let gone: Vec<_> = gone.collect();
            for (gone, member) in &gone {
                self.disconnect_later(*gone);
                self.cluster.remember_removed(member);
            }
            if !gone.is_empty() {
                self.cluster.update_wanted_peers();
            }
            if at.is_some() && at == newest && members.get(own).is_none() {
                // As when it is asked to stop: it finishes requests under way, and takes no new ones.
                self.life.mark_leaving();
                tracing::info!("this node was removed from its cluster: it finishes requests under way, and stops");
                P::Runtime::sleep(REMOVAL_GRACE).await;
                self.writes.drain().await;
                return self.life.leave().await;
            }
            before = Some(members);
            if watch.changed().await.is_err() {
                return;
            }
        }
    }

    /// Whether the cluster knows this node's program, and the node has its final role: voter, unless it is to stay a learner.
    pub(crate) fn check_joined(&self) -> Result<(), String> {
        let members = self.ctx.consensus.members();
        let why = match members.get(self.ctx.node_id()) {
            None if self.space.disk_full() => {
                "this node was admitted to its cluster, but its disk is full: it cannot take the data from the leader"
            }
            None => "this node was admitted to its cluster and has not heard from the leader yet",
            // Otherwise the next upgrade of another node could activate a version that this node does not support.
            Some(member)
                if member.machine_version > self.ctx.store.machine_version()
                    || member.feature_level > self.ctx.config.feature_level =>
            {
                "the cluster does not know yet that this node has an older program than before"
            }
            Some(member) if member.stays_learner || members.voters().any(|id| id == self.ctx.node_id()) => {
                return Ok(());
            }
            Some(_) => "this node is catching up and does not vote yet",
        };
        Err(why.to_owned())
    }

    /// Whether a node that asks because of its initial cluster is also in that of this node, with the same addresses.
    fn is_listed(&self, member: &Member, listed_as: &Vec<String>) -> bool {
        listed_as.is_empty() || self.ctx.config.initial_cluster.members.get(&member.name) == Some(listed_as)
    }

    fn disconnect_later(self: &Arc<Self>, id: NodeId) {
        let this = self.clone();
        self.life.spawn(async move {
            P::Runtime::sleep(REMOVAL_GRACE).await;
            if let Some(server) = &*lock(&this.ctx.server) {
                server.disconnect(id);
            }
            this.ctx.transport.forget(id);
        });
    }
}
