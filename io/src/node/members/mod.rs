//! The membership of the cluster: adding, removing and promoting members, and handing leadership over, from any node. The
//! leader's part is in [`lead`]; [`quorate_core::membership`] decides what is proposed.

mod ask;
mod lead;

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::bootstrap::BootstrapError;
use quorate_core::wire::{
    LeaderHint, MemberAction, MemberDone, MemberRefusal, MemberRequest, Reason, RefusalKind, Request, Response,
    WriteError,
};
use quorate_core::{ClusterId, LogId, Member, NodeId};

pub(crate) use lead::Origin;

use super::{Node, StopError};
use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Platform};
use crate::raft::consensus::{Attempt, Members};
use crate::transport::{CallError, PeerIdentity, Target};

/// How long a removed node goes on, and its peers stay connected to it: requests under way still get an answer.
const FAREWELL: Duration = Duration::from_secs(1);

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
pub(crate) enum ChangeError {
    Refused(MemberRefusal),
    Failed(WriteError),
}

impl ChangeError {
    fn refused(kind: RefusalKind, text: impl Into<String>) -> Self {
        Self::Refused(MemberRefusal::new(kind, text))
    }
}

impl From<MemberRefusal> for ChangeError {
    fn from(refusal: MemberRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<WriteError> for ChangeError {
    fn from(error: WriteError) -> Self {
        Self::Failed(error)
    }
}

impl From<ChangeError> for MemberError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Failed(error) => error.into(),
            ChangeError::Refused(MemberRefusal { kind, text }) => match kind {
                RefusalKind::Conflict | RefusalKind::Taken | RefusalKind::OtherToken => Self::Conflict(text),
                RefusalKind::NotFound => Self::NotFound(text),
                RefusalKind::WouldLoseQuorum => Self::WouldLoseQuorum(text),
                RefusalKind::Unreachable => Self::Unreachable(text),
            },
        }
    }
}

type MemberChange = Attempt<MemberDone, ChangeError>;

impl<P: Platform> Node<P> {
    /// Makes the node at these addresses a member and returns its id. It must be blank, and wait with
    /// [`NodeConfig::join`](super::NodeConfig) or [`InitialState::Existing`](super::InitialState). It becomes a learner
    /// at once, and a voter when it has caught up, unless it is to stay a learner; the caller does not wait for that.
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn add_member(&self, new: NewMember) -> Result<NodeId, MemberError> {
        let NewMember { name, peer_addrs, learner: stays_learner } = new;
        self.change(MemberAction::Add { name, peer_addrs, stays_learner }).await
    }

    /// Removes a member: `who` is its id, as 16 hexadecimal digits, or its name. Unless `force` is set, a removal is
    /// refused if the voters that can be reached would be no quorum after it. A node that is removed stops itself.
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn remove_member(&self, who: &str, force: bool) -> Result<NodeId, MemberError> {
        self.change(MemberAction::Remove { who: who.to_owned(), force }).await
    }

    /// Makes a learner that has caught up a voter: `who` as in [`Node::remove_member`].
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn promote_member(&self, who: &str) -> Result<NodeId, MemberError> {
        self.change(MemberAction::Promote { who: who.to_owned() }).await
    }

    /// Hands leadership to a voter: `to` is an id or a name as in [`Node::remove_member`]; `None` is the voter with the longest
    /// log. Returns the new leader.
    ///
    /// # Errors
    /// See [`MemberError`].
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<NodeId, MemberError> {
        self.change(MemberAction::Transfer { to: to.map(str::to_owned) }).await
    }

    /// Handles a change that another node asks for. For a member, this node makes it only if it leads. A blank node may ask any
    /// member to be admitted.
    pub(crate) async fn handle_member(&self, from: &PeerIdentity, request: MemberRequest) -> Response {
        let cluster = self.inner.identity.cluster();
        let not_ready = |why: &str| Response::Failed(WriteError::NotApplied(Reason::NotReady(why.to_owned())));
        let invalid = |why: &str| Response::Failed(WriteError::NotApplied(Reason::Invalid(why.to_owned())));
        let attempt = match request.action {
            MemberAction::Admit { cluster, at } if from.cluster_id == cluster && cluster != ClusterId::NONE => {
                return self.handle_admit(cluster, at).await;
            }
            MemberAction::Admit { .. } => return invalid("the sender does not belong to that cluster"),
            _ if cluster == ClusterId::NONE && self.waits() => {
                return not_ready(
                    "that node waits to be admitted, too. If there is no cluster yet, start the nodes without join, and with an \
                     initial state of new",
                );
            }
            _ if cluster == ClusterId::NONE => return not_ready("this node belongs to no cluster itself"),
            MemberAction::Join { id, member, listed_as }
                if from.cluster_id == ClusterId::NONE && from.node_id == id && !self.lists(&member, &listed_as) =>
            {
                let text = format!(
                    "the initial cluster of {} has no {:?} at {}, so this node may belong to another cluster. To let it join \
                     anyway, start it with addresses to join, or add it from a member; otherwise correct its initial cluster",
                    self.inner.config.name,
                    member.name,
                    listed_as.join(", ")
                );
                Attempt::Failed(ChangeError::refused(RefusalKind::Conflict, text))
            }
            MemberAction::Join { id, .. } if from.cluster_id == ClusterId::NONE && from.node_id == id => {
                match self.change_somewhere(request.action).await {
                    Ok(done) => Attempt::Done(done),
                    Err(error) => Attempt::Failed(error),
                }
            }
            _ if from.cluster_id != cluster => return not_ready("not members of the same cluster"),
            action => {
                if let MemberAction::Moved { id, peer_addrs, .. } = &action
                    && *id == from.node_id
                {
                    // Also if this node does not lead: there may be no leader before it has asked that node for its vote.
                    self.inner.peers.hint(Some(*id), peer_addrs);
                }
                let timeout = Duration::from_millis(request.deadline_ms).min(self.inner.config.request_timeout);
                self.lead_change(&action, timeout).await
            }
        };
        match attempt {
            Attempt::Done(done) => Response::Member(Ok(done)),
            Attempt::Again(_) => Response::NotLeader(self.leader_hint()),
            Attempt::Failed(ChangeError::Refused(refusal)) => Response::Member(Err(refusal)),
            Attempt::Failed(ChangeError::Failed(error)) => Response::Failed(error),
        }
    }

    /// Whether a node that asks because of its initial cluster is also in that of this node, with the same addresses.
    fn lists(&self, member: &Member, listed_as: &Vec<String>) -> bool {
        listed_as.is_empty() || self.inner.config.initial_cluster.members.get(&member.name) == Some(listed_as)
    }

    /// Whether this node knows a committed membership without `node` that is newer than the one that `node` relies on.
    pub(crate) fn has_seen_removed(&self, node: NodeId, relies_on: Option<LogId>) -> bool {
        let committed = self.inner.consensus.roles().committed;
        committed.at() > relies_on && committed.get(node).is_none()
    }

    /// Follows the membership: updates what handshakes say of it and the addresses of peers, disconnects members that were
    /// removed, and stops this node if it was removed.
    pub(crate) async fn watch_members(&self) {
        let mut watch = self.inner.consensus.watch();
        let (own, listed) = (self.node_id(), &self.inner.config.initial_cluster.members);
        let mut before: Option<Members> = None;
        loop {
            let roles = watch.newest();
            for (id, member) in roles.others() {
                // Only as further addresses: names are no identities. But the list may be newer than the membership.
                let listed = listed.get(&member.name).into_iter().flatten();
                let addrs: Vec<_> = listed.chain(&member.peer_addrs).cloned().collect();
                self.inner.peers.hint(Some(id), &addrs);
            }
            let (at, members) = (roles.committed.at(), roles.committed);
            let newest = self.inner.identity.know_membership(at);
            let gone = before.iter().flat_map(Members::all).filter(|(id, _)| *id != own && members.get(*id).is_none());
            let gone: Vec<_> = gone.collect();
            for (gone, member) in &gone {
                self.part_from(*gone);
                self.remember_removed(member);
            }
            if !gone.is_empty() {
                self.look_for_members();
            }
            if at.is_some() && at == newest && members.get(own).is_none() {
                // As when it is asked to stop: it finishes requests under way, and takes no new ones.
                self.inner.life.leaving.store(true, Ordering::Release);
                tracing::info!("this node was removed from its cluster: it finishes requests under way, and stops");
                P::Runtime::sleep(FAREWELL).await;
                self.drain().await;
                return self.leave().await;
            }
            before = Some(members);
            if watch.changed().await.is_err() {
                return;
            }
        }
    }

    fn part_from(&self, id: NodeId) {
        let node = self.clone();
        self.spawn(async move {
            P::Runtime::sleep(FAREWELL).await;
            if let Some(server) = &*lock(&node.inner.server) {
                server.disconnect(id);
            }
            node.inner.peers.forget(id);
        });
    }

    /// Whether the cluster knows this node's program, and the node has its final role: voter, unless it is to stay a learner.
    pub(crate) fn has_its_place(&self) -> Result<(), String> {
        let members = self.inner.consensus.members();
        match members.get(self.node_id()) {
            None if self.disk_full() => Err(
                "this node was admitted to its cluster, but its disk is full: it cannot take the data from the leader"
                    .to_owned(),
            ),
            None => Err("this node was admitted to its cluster and has not heard from the leader yet".to_owned()),
            // Otherwise the next node that is upgraded could make the cluster use what this one does not know.
            Some(member)
                if member.machine_version > self.inner.store.machine_version()
                    || member.feature_level > self.inner.config.feature_level =>
            {
                Err("the cluster does not know yet that this node has an older program than before".to_owned())
            }
            Some(member) if member.stays_learner => Ok(()),
            Some(_) if members.voters().any(|id| id == self.node_id()) => Ok(()),
            Some(_) => Err("this node is catching up and does not vote yet".to_owned()),
        }
    }

    /// Tells the leader this node's addresses, its name and the version of its state machine, if the membership has others.
    async fn say_where(&self) {
        let config = &self.inner.config;
        let own = self.node_id();
        let Some(record) = self.record_of(own) else { return self.ask_strangers().await };
        // An initial cluster has no API addresses; announcements carry them.
        let api_moved = !record.api_addrs.is_empty() && record.api_addrs != config.api_addrs;
        let renamed = record.name != config.name;
        let listens = self.listens_elsewhere();
        let with_listener = config.peer_addrs.iter().chain(&listens).cloned().collect();
        let is_right = record.peer_addrs == config.peer_addrs || record.peer_addrs == with_listener;
        let is_deaf = listens.is_some() && record.peer_addrs != with_listener && self.hears_nobody();
        let (machine_version, feature_level) = (self.inner.store.machine_version(), config.feature_level);
        let is_upgraded = (record.machine_version, record.feature_level) != (machine_version, feature_level);
        let is_elsewhere = !config.peer_addrs.is_empty() && (!is_right || api_moved || is_deaf || renamed);
        if !is_elsewhere && !is_upgraded {
            return;
        }
        let peer_addrs = match (config.peer_addrs.is_empty() || is_right, is_deaf) {
            (_, true) => with_listener,
            (true, false) => record.peer_addrs.clone(),
            (false, false) => config.peer_addrs.clone(),
        };
        let (name, api_addrs) = (config.name.clone(), config.api_addrs.clone());
        let action = MemberAction::Moved { id: own, name, peer_addrs, api_addrs, machine_version, feature_level };
        if self.leader().is_none() {
            self.look_for_leader(&action).await;
            return;
        }
        match self.change_somewhere(action.clone()).await.map_err(MemberError::from) {
            Ok(done) if renamed && self.is_namesake(done.at) => {
                let (name, known) = (config.name.clone(), record.name);
                self.fail(StopError::Bootstrap(BootstrapError::NameTaken { name, known }));
            }
            Ok(_) if is_deaf => tracing::warn!(
                "no leader reached this node at {}, so it has told the cluster that it also listens at {}. If it has moved, \
                 correct its own entry in the initial cluster, or the address that it advertises to peers",
                config.peer_addrs.join(", "),
                listens.unwrap_or_default()
            ),
            Ok(_) if renamed => {
                tracing::info!("the cluster now knows this node as {}, no longer as {}", config.name, record.name);
            }
            Ok(_) if is_upgraded => {
                tracing::info!(
                    "the cluster now knows that this node has version {machine_version} of the state machine, and feature \
                     level {feature_level}"
                );
            }
            Ok(_) => {
                let addrs = config.peer_addrs.join(", ");
                tracing::info!("the cluster now knows that this node is at {addrs}");
            }
            Err(error) => {
                tracing::debug!(%error, "the cluster does not know the new addresses of this node yet");
                // The leader that this node last heard of may no longer lead.
                self.look_for_leader(&action).await;
            }
        }
    }

    /// Where this node listens, if that is a single address that it does not advertise.
    fn listens_elsewhere(&self) -> Option<String> {
        let addr = self.peer_addr();
        let host = addr.rsplit_once(':').map_or("", |(host, _)| host);
        // 0.0.0.0 and [::] stand for all addresses, and cannot be dialled.
        let is_one = host.chars().any(|c| !"0.:[]".contains(c));
        (is_one && !self.inner.config.peer_addrs.contains(&addr)).then_some(addr)
    }

    /// Whether another member has the name that this node was started with, in a membership at least as new as `at`.
    fn is_namesake(&self, at: LogId) -> bool {
        let roles = self.inner.consensus.roles();
        roles.members.at() >= Some(at) && roles.others().any(|(_, other)| other.name == self.inner.config.name)
    }

    /// A leader that does not have this node's address cannot reach it. So this node asks any peer that it can reach for the
    /// leader, and then tells the leader, also if that became a member while this node was away. All members that this node's
    /// log names may have been removed since: so it also asks the addresses in its configuration.
    async fn look_for_leader(&self, action: &MemberAction) {
        let roles = self.inner.consensus.roles();
        let others = roles.others().map(|(id, member)| Target { node: Some(id), addrs: member.peer_addrs.clone() });
        self.ask_around(self.member_request(action.clone()), others.chain(self.strangers())).await;
    }

    /// For a node that was admitted, and whose log does not have it as a member yet: asks the addresses in its configuration, and
    /// the members that its log names. It may have been removed since, or the leader may not have its address.
    async fn ask_strangers(&self) {
        if self.inner.identity.cluster() == ClusterId::NONE {
            return;
        }
        let config = &self.inner.config;
        let (id, name) = (self.node_id(), config.name.clone());
        let (peer_addrs, api_addrs) = (config.peer_addrs.clone(), config.api_addrs.clone());
        let request = match peer_addrs.is_empty() {
            // It has no address to tell.
            true => Request::Bootstrap(self.own_announcement()),
            false => {
                let (machine_version, feature_level) = (self.inner.store.machine_version(), config.feature_level);
                let action = MemberAction::Moved { id, name, peer_addrs, api_addrs, machine_version, feature_level };
                self.member_request(action)
            }
        };
        let members = self.inner.consensus.members();
        let members = members.all().map(|(id, member)| Target { node: Some(id), addrs: member.peer_addrs.clone() });
        self.ask_around(request, self.strangers().chain(members)).await;
    }

    /// The addresses in this node's configuration: those to join, and those of the initial cluster.
    fn strangers(&self) -> impl Iterator<Item = Target> {
        let config = &self.inner.config;
        config.told_peers().chain(config.listed_peers()).map(|addrs| Target { node: None, addrs })
    }

    /// Tells the leader, which these nodes may know, or stops this node if it was removed.
    async fn ask_around(&self, request: Request, others: impl Iterator<Item = Target>) {
        if self.tell_leader(request, others).await.is_err() {
            self.leave().await;
        }
    }

    fn member_request(&self, action: MemberAction) -> Request {
        let deadline_ms = u64::try_from(self.inner.config.request_timeout.as_millis()).unwrap_or(u64::MAX);
        Request::Member(MemberRequest { deadline_ms, action })
    }

    /// Asks these nodes, and the leader that they name, until one has done it; an error if this node was removed.
    async fn tell_leader(&self, request: Request, others: impl Iterator<Item = Target>) -> Result<(), CallError> {
        let timeout = self.inner.config.request_timeout;
        for target in others {
            let mut answer = self.inner.peers.call(&target, &request, timeout).await;
            if let Ok(Response::NotLeader(Some(LeaderHint { id, member }))) = &answer
                && *id != self.node_id()
            {
                self.inner.peers.hint(Some(*id), &member.peer_addrs);
                let leader = Target { node: Some(*id), addrs: member.peer_addrs.clone() };
                answer = self.inner.peers.call(&leader, &request, timeout).await;
            }
            match answer {
                Ok(Response::Member(_)) => return Ok(()),
                Err(error) if error.is_removal() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn record_of(&self, id: NodeId) -> Option<Member> {
        self.inner.consensus.members().get(id).map(|member| Member::clone(member))
    }
}
