//! The leader's side of membership changes: one at a time, through joint consensus, within the request's deadline. A
//! reconciliation loop also completes changes that a crash or a timeout interrupted, and promotes learners, so both
//! survive a leader change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_core::bootstrap::{Announcement, DEFAULT_TOKEN};
use quorate_core::membership::{Change, ChangeDecision, LeaderView, MemberProgress, Proposal, find};
use quorate_core::tuning::MEMBERSHIP;
use quorate_core::wire::MemberErrorKind::{Conflict, NotFound, OtherToken, Unreachable};
use quorate_core::wire::{MemberAction, MemberDone, MemberRequest, Reason, Request, WriteError};
use quorate_core::{LogId, Member, Membership, NodeId, probe};

use super::replacement::replaced_voter;
use super::{ChangeAttempt, ChangeResult, MemberChangeError, MemberChanges, rejected};
use crate::node::cluster::announced_member;
use crate::node::leadership::ChangeOrigin;
use crate::node::tracker::{PING_TIMEOUT, PeerState};
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::raft::consensus::{AttemptResult, ConfChangeResult};
use crate::transport::{CallError, PeerTarget};
use crate::tuning::node::MEMBER_CHANGES;

/// How often a leader checks whether there is a change to finish or a learner to promote.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(200);
/// How often a change in flight is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl MemberChanges {
    /// Makes a change, if this node leads.
    pub(crate) async fn lead_change(&self, action: &MemberAction, timeout: Duration) -> ChangeAttempt {
        let deadline = Moment::now() + timeout;
        let at = self.ctx.consensus.members().log_id();
        let done = match action {
            MemberAction::Transfer { to } => self.lead_transfer(to.as_deref(), deadline).await,
            _ => {
                let origin = match action {
                    MemberAction::Join { .. } | MemberAction::Moved { .. } => ChangeOrigin::Node,
                    _ => ChangeOrigin::Operator,
                };
                let Some(_permit) = self.leaders.change_permit(origin, deadline).await else {
                    return AttemptResult::Failed(self.in_flight_error());
                };
                self.lead_members(action, deadline).await
            }
        };
        match done {
            Ok(attempt) => attempt,
            Err(error @ MemberChangeError::Rejected(_)) => self.confirm_rejection(error, at, deadline).await,
            Err(error) => AttemptResult::Failed(error),
        }
    }

    /// The reconciliation loop: completes interrupted changes and promotes learners until the node stops.
    pub(crate) async fn reconcile(&self) {
        loop {
            Runtime::sleep(RECONCILE_INTERVAL).await;
            self.reconcile_once().await;
            self.update_own_member().await;
        }
    }

    fn in_flight_error(&self) -> MemberChangeError {
        let why = match self.space.uncommitted_reason(Reason::Timeout) {
            Reason::DiskFull(names) => format!(", and waits for disk space at {names}: free some there"),
            _ => "; try again when it is done".to_owned(),
        };
        rejected(Conflict, format!("another change of the membership is in progress{why}"))
    }

    /// A deposed leader may reject what its successor would accept, and a rejected joiner stops. So before rejecting, a
    /// leader confirms that it still leads, and that it used the latest membership.
    async fn confirm_rejection(&self, error: MemberChangeError, at: Option<LogId>, deadline: Moment) -> ChangeAttempt {
        let left = time_left(deadline);
        if left.is_zero() {
            return AttemptResult::Failed(error);
        }
        match self.reads.read_index(left).await {
            AttemptResult::Done(_) if self.ctx.consensus.members().log_id() == at => AttemptResult::Failed(error),
            AttemptResult::Done(_) => AttemptResult::Retry(Reason::LeaderChanged),
            AttemptResult::Retry(reason) => {
                probe!("members: an unconfirmed leader withholds its rejection");
                AttemptResult::Retry(reason)
            }
            AttemptResult::Failed(error) => AttemptResult::Failed(error.into()),
        }
    }

    async fn lead_members(&self, action: &MemberAction, deadline: Moment) -> ChangeResult<ChangeAttempt> {
        let added = match action {
            MemberAction::Add { name, peer_addrs, stays_learner } => {
                Some(self.probe_new_member(Some(name), peer_addrs, *stays_learner).await?)
            }
            MemberAction::Join { id, member, .. } => Some((*id, member.clone())),
            _ => None,
        };
        let cluster = self.ctx.identity.cluster();
        // A member that has just died must not count towards a quorum, and a live member must not be replaced.
        let (reachable_ids, joiner) = match action {
            MemberAction::Moved { .. } => (None, None),
            MemberAction::Join { id, member, .. } => {
                let (ids, joiner) = futures_util::join!(self.peers.reachable_members(), self.probe_joiner(*id, member));
                (Some(ids), Some(joiner?))
            }
            _ => (Some(self.peers.reachable_members().await), None),
        };
        let is_outdated = joiner.as_ref().is_some_and(|joiner| joiner.cluster != 0);
        loop {
            let Some(mut seen) = self.member_view() else { return Ok(AttemptResult::Retry(Reason::NoLeader)) };
            if let Some(reachable_ids) = &reachable_ids {
                seen.set_reachable(reachable_ids);
            }
            let change = change_of(action, added.as_ref(), &seen.membership)?;
            let node = change.id();
            let verdict = if seen.committed { seen.view().decide(change) } else { ChangeDecision::Wait };
            let proposal = match verdict {
                ChangeDecision::Refuse(error) => return Err(error.into()),
                // `at` is present, because the membership has members.
                ChangeDecision::Done => {
                    // The node's disk may be from before it got the secret.
                    if let Some((id, member)) = added.as_ref().filter(|_| !is_outdated) {
                        self.give_secret(*id, member, time_left(deadline)).await?;
                    }
                    return Ok(AttemptResult::Done(MemberDone { cluster, node, at: seen.at.unwrap_or_default() }));
                }
                // A retried join must not undo a removal: the node stops when it learns of the removal.
                ChangeDecision::Propose(_) if is_outdated => {
                    let text =
                        format!("node {node} is not a member, and was admitted to a cluster after it asked to join");
                    tracing::info!("rejected an outdated request to join: {text}");
                    return Err(rejected(NotFound, text));
                }
                ChangeDecision::Propose(proposal) => Some(proposal),
                ChangeDecision::Wait if seen.committed => Some(Proposal::Finish),
                ChangeDecision::Wait => None,
            };
            let replacement = joiner.as_ref().zip(replaced_voter(proposal.as_ref(), &seen.membership));
            if let Some((joiner, old)) = replacement {
                self.check_replacement(joiner, old).await?;
            }
            let finishes = matches!(proposal, Some(Proposal::Finish));
            if let Some((id, member)) = added.as_ref().filter(|_| proposal.is_some() && !finishes) {
                self.give_secret(*id, member, time_left(deadline)).await?;
            }
            let proposed = match proposal {
                Some(proposal) => self.propose_members(&proposal, seen.at, time_left(deadline)).await,
                None => ConfChangeResult::Outdated,
            };
            match proposed {
                ConfChangeResult::Committed(_) if finishes => {}
                ConfChangeResult::Committed(at) => {
                    if let Some((joiner, _)) = replacement {
                        self.record_replacement(joiner);
                    }
                    if matches!(action, MemberAction::Add { .. }) {
                        // Sent once here; `reconcile` retries.
                        self.send_admit(node, at).await;
                    }
                    return Ok(AttemptResult::Done(MemberDone { cluster, node, at }));
                }
                ConfChangeResult::Retry(reason) => return Ok(AttemptResult::Retry(reason)),
                ConfChangeResult::Failed(error) => return Err(error.into()),
                ConfChangeResult::Outdated if time_left(deadline).is_zero() => return Err(self.in_flight_error()),
                ConfChangeResult::Outdated => Runtime::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Returns a joiner's current announcement. The joiner may have exited since its request; admitting it would then
    /// block the node that replaces it.
    pub(super) async fn probe_joiner(&self, id: NodeId, member: &Member) -> ChangeResult<Announcement> {
        // Dial by address only: the node may have sent an earlier request from another address.
        let target = PeerTarget { node: None, addrs: member.peer_addrs.clone() };
        let why = match self.ctx.ping(&target, self.cluster.own_announcement(), PING_TIMEOUT).await {
            Ok(announced) if announced.node_id == id.0 => return self.check_token(&announced).map(|()| announced),
            Ok(announced) => format!("node {} responds there", NodeId(announced.node_id)),
            Err(error) => error.to_string(),
        };
        let text = format!("the leader does not reach node {id} at {}: {why}", member.peer_addrs.join(", "));
        Err(rejected(Unreachable, text))
    }

    /// Rejects a node that was not started with this cluster's initial cluster token.
    fn check_token(&self, announcement: &Announcement) -> ChangeResult<()> {
        let Some(own) = self.cluster.known_token().filter(|own| *own != announcement.token) else { return Ok(()) };
        let text = format!(
            "{:?} was started with the initial cluster token {:?}, and this cluster has {own:?}: start it with the \
             same, if it is to be a member",
            announcement.name, announcement.token
        );
        Err(rejected(OtherToken, text))
    }

    /// `None` if this node does not lead, or is no longer a member.
    fn member_view(&self) -> Option<MembershipView> {
        // A follower acknowledges every heartbeat, so a longer silence means that it is down.
        let silence_max = 2 * self.ctx.election_timeout();
        let now = Moment::now();
        let full = self.space.full_members();
        let own = self.ctx.node_id();
        let progress = self.ctx.consensus.progress();
        if !progress.replicates() {
            return None;
        }
        let state = |id: NodeId| {
            let disk_full = full.contains(&id);
            if id == own {
                return MemberProgress { reachable: true, disk_full, behind: Some(0) };
            }
            let reachable = progress.last_acked(id).is_some_and(|at| now.saturating_duration_since(at) <= silence_max);
            // Only a member with the whole log is 0 entries behind.
            let lag_min = u64::from(progress.matched(id) < progress.last_index());
            let behind = progress.committed_lag(id).map(|lag| lag.max(lag_min));
            MemberProgress { reachable, disk_full, behind }
        };
        let members = progress.members();
        let committed = progress.is_config_committed();
        let membership = members.membership();
        // A leader that has removed itself leads briefly afterwards, but must not change the membership.
        if !membership.members.contains_key(&own) {
            return None;
        }
        let by_member = membership.members.keys().map(|id| (*id, state(*id))).collect();
        Some(MembershipView { at: members.log_id(), committed, membership, progress: by_member })
    }

    async fn propose_members(&self, proposal: &Proposal, at: Option<LogId>, timeout: Duration) -> ConfChangeResult {
        probe!("members: a leader completes an interrupted change", matches!(proposal, Proposal::Finish));
        // Described first, because a removed member's name is gone afterwards.
        let description = self.describe(proposal);
        tracing::debug!("changing the membership: {description}");
        let proposed = self.ctx.consensus.change_members(proposal, at);
        let changed = Runtime::timeout(timeout, proposed).await;
        if let Ok(ConfChangeResult::Committed(_)) = changed {
            tracing::info!("the membership has changed: {description}");
        }
        changed.unwrap_or_else(|_| {
            ConfChangeResult::Failed(WriteError::Unknown(self.space.uncommitted_reason(Reason::Timeout)))
        })
    }

    fn describe(&self, proposal: &Proposal) -> String {
        let named = |id: &NodeId| self.ctx.display_name(*id);
        let parts: Vec<_> = match proposal {
            Proposal::Members { set, drop } => {
                let set = set.iter().map(|(id, member)| format!("{member} ({id}) is a member"));
                set.chain(drop.iter().map(|id| format!("{} leaves", named(id)))).collect()
            }
            Proposal::Voters { add, remove } => {
                let add = add.iter().map(|id| format!("{} becomes a voter", named(id)));
                add.chain(remove.iter().map(|id| format!("{} leaves", named(id)))).collect()
            }
            Proposal::Finish => vec!["completing a change that another leader had begun".to_owned()],
        };
        parts.join(", ")
    }

    /// Fetches and validates the identity of the node to be added. Its name must be `name`, if given.
    pub(super) async fn probe_new_member(
        &self,
        name: Option<&str>,
        peer_addrs: &[String],
        stays_learner: bool,
    ) -> ChangeResult<(NodeId, Member)> {
        let conflict = |text: String| Err(rejected(Conflict, text));
        let target = PeerTarget { node: None, addrs: peer_addrs.to_vec() };
        let addrs = peer_addrs.join(", ");
        if self.ctx.config.peer_listen.is_none() {
            return conflict("this node has no port for peers; restart it with NodeConfig::listen".to_owned());
        }
        if peer_addrs.iter().any(|addr| self.ctx.config.peer_addrs.contains(addr)) {
            // The leader would mistake itself for a process on a copy of its disk.
            return conflict(format!("{addrs} is the address of the leader itself"));
        }
        let response = self.ctx.ping(&target, Bytes::new(), MEMBER_CHANGES.rpc_timeout.get()).await;
        let announcement = response.map_err(|why| {
            rejected(Unreachable, format!("no node that could be added responds at {addrs}: {why}; start it first"))
        })?;
        let id = NodeId(announcement.node_id);
        let name = name.unwrap_or(&announcement.name);
        if announcement.name != name {
            return conflict(format!("the node at {addrs} is named {:?}, not {name:?}", announcement.name));
        }
        if announcement.cluster == self.ctx.identity.cluster().0 {
            return conflict(format!("{name:?} at {addrs} is a member already: {id}"));
        }
        if announcement.cluster != 0 {
            return conflict(format!(
                "{name:?} at {addrs} belongs to another cluster, {:016x}; only a node without data can be added",
                announcement.cluster
            ));
        }
        if !announcement.waits {
            return conflict(format!(
                "{name:?} at {addrs} is about to bootstrap a cluster of its own; start it so that it waits to be added \
                 (join, or an initial state of existing)"
            ));
        }
        // As in etcd, a node that an operator adds needs no token.
        if announcement.token != DEFAULT_TOKEN {
            self.check_token(&announcement)?;
        }
        Ok((id, Member { peer_addrs: peer_addrs.to_vec(), stays_learner, ..announced_member(announcement) }))
    }

    /// Notifies a new member of its admission.
    async fn send_admit(&self, id: NodeId, at: LogId) {
        let Some(member) = self.ctx.member(id) else { return };
        let action = MemberAction::Admit { cluster: self.ctx.identity.cluster(), at };
        let timeout = MEMBER_CHANGES.rpc_timeout.get();
        let request = Request::Member(MemberRequest { deadline_ms: timeout.as_millis() as u64, action });
        let target = PeerTarget { node: Some(id), addrs: member.peer_addrs };
        let response = self.ctx.transport.call(&target, &request, timeout).await;
        MEMBER_CHANGES.rpc_timeout.record(response.as_ref().is_err_and(CallError::is_timeout));
        tracing::debug!(member = %id, told = ?response, "notified a new member of its admission");
    }

    async fn reconcile_once(&self) {
        let Some(seen) = self.member_view().filter(|seen| seen.committed) else { return };
        if let Some(at) = seen.at {
            // A learner without log entries may not know that it is a member. A voter does.
            let silent = seen.progress.iter().filter(|(id, s)| s.behind.is_none() && !seen.membership.is_voter(**id));
            let silent = silent.map(|(id, _)| *id);
            join_all(silent.map(|id| self.send_admit(id, at))).await;
        }
        let timeout = self.ctx.config.request_timeout;
        if seen.view().next_step().is_none() {
            return;
        }
        let Some(_permit) = self.leaders.change_permit(ChangeOrigin::Node, Moment::now() + timeout).await else {
            return;
        };
        // Re-read under the permit. A member that has just died must not become a voter or count as one.
        let reachable_ids = self.peers.reachable_members().await;
        let Some(mut seen) = self.member_view().filter(|seen| seen.committed) else { return };
        seen.set_reachable(&reachable_ids);
        let Some(proposal) = seen.view().next_step() else { return };
        if let ConfChangeResult::Failed(error) = self.propose_members(&proposal, seen.at, timeout).await {
            let change = self.describe(&proposal);
            tracing::warn!("a change of the membership is not complete yet, this node tries again: {change}: {error}");
        }
    }

    /// Transfers leadership, and waits until another node leads.
    async fn lead_transfer(&self, to: Option<&str>, deadline: Moment) -> ChangeResult<ChangeAttempt> {
        // A change in flight may remove the new leader, and consensus would wait for it forever.
        let _permit =
            self.leaders.change_permit(ChangeOrigin::Node, deadline).await.ok_or_else(|| self.in_flight_error())?;
        let reachable_ids = self.peers.reachable_members().await;
        let Some(seen) = self.member_view() else { return Ok(AttemptResult::Retry(Reason::NoLeader)) };
        let own = self.ctx.node_id();
        let cluster = self.ctx.identity.cluster();
        let at = seen.at.unwrap_or_default();
        let next = match to {
            Some(who) => find(&seen.membership, who)?,
            None => {
                let eligible = |id: &NodeId, peer: &PeerState, _| reachable_ids.contains(id) && !peer.disk_full;
                let best = self.leaders.pick_transferee(eligible);
                best.ok_or_else(|| rejected(Unreachable, "no other reachable voter can lead"))?
            }
        };
        if next == own {
            self.peers.tracker.record_chosen_term(self.ctx.consensus.progress().term());
            return Ok(AttemptResult::Done(MemberDone { cluster, node: own, at }));
        }
        let best_name = seen.membership.members.get(&next).map(|member| member.name.as_str());
        let name = to.or(best_name).unwrap_or_default();
        if !seen.membership.is_voter(next) {
            return Err(rejected(Conflict, format!("{name:?} is a learner: promote it first")));
        }
        if !reachable_ids.contains(&next) {
            return Err(rejected(Unreachable, format!("{name:?} does not respond: it cannot lead")));
        }
        let state = seen.progress.get(&next).copied().unwrap_or_default();
        if state.disk_full && !self.space.disk_full() {
            return Err(rejected(Conflict, format!("the disk of {name:?} is full: it would reject writes")));
        }
        if state.behind.is_some_and(|entries| MEMBERSHIP.caught_up_entries.is_exceeded_by(entries)) {
            return Err(rejected(Conflict, format!("{name:?} has not caught up; try again later")));
        }
        if self.peers.tracker.stalled_members().contains(&next) {
            return Err(rejected(Conflict, format!("the disk of {name:?} is stalled: it cannot campaign")));
        }
        // The new leader learns from this that priorities must not undo the transfer.
        self.peers.tracker.record_chosen_term(self.ctx.consensus.progress().term() + 1);
        self.leaders.transfer_to(next, time_left(deadline)).await;
        let mut watch = self.ctx.consensus.watch();
        let follows = watch.wait_until(|roles| roles.other_leader().is_some());
        // The election may take a moment longer.
        let _ = Runtime::timeout(time_left(deadline).max(POLL_INTERVAL), follows).await;
        match watch.current().other_leader() {
            Some(node) => {
                if node == next {
                    // The election may have taken several terms.
                    self.peers.tracker.record_chosen_term(self.ctx.consensus.progress().term());
                    // The operator may stop this node before its next ping.
                    self.peers.ping_members(|id| id == next).await;
                }
                Ok(AttemptResult::Done(MemberDone { cluster, node, at }))
            }
            None => Err(WriteError::Unknown(Reason::Timeout).into()),
        }
    }
}

/// The membership as its leader sees it.
struct MembershipView {
    at: Option<LogId>,
    committed: bool,
    membership: Membership,
    progress: BTreeMap<NodeId, MemberProgress>,
}

impl MembershipView {
    fn set_reachable(&mut self, ids: &BTreeSet<NodeId>) {
        for (id, state) in &mut self.progress {
            state.reachable = ids.contains(id);
        }
    }

    fn view(&self) -> LeaderView<'_> {
        LeaderView { membership: &self.membership, seen: &self.progress }
    }
}

fn time_left(deadline: Moment) -> Duration {
    deadline.saturating_duration_since(Moment::now())
}

/// The membership change that an action requests.
fn change_of(action: &MemberAction, added: Option<&(NodeId, Member)>, membership: &Membership) -> ChangeResult<Change> {
    Ok(match (action, added) {
        (_, Some((id, member))) => Change::Add { id: *id, member: member.clone() },
        (MemberAction::Remove { who, force }, _) => Change::Remove { id: find(membership, who)?, force: *force },
        (MemberAction::Promote { who }, _) => Change::Promote { id: find(membership, who)? },
        (MemberAction::Moved { id, name, peer_addrs, api_addrs, machine_version, feature_level }, _) => Change::Move {
            id: *id,
            name: name.clone(),
            peer_addrs: peer_addrs.clone(),
            api_addrs: api_addrs.clone(),
            machine_version: *machine_version,
            feature_level: *feature_level,
        },
        _ => return Err(rejected(Conflict, "the request is not a change of the membership")),
    })
}
