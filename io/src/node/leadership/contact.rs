//! Leader contact: which node leads, and whether this node is in contact with it.
//!
//! A node *has a leader* while the leader replicates to it or, if it leads itself, while a quorum responds (check
//! quorum). Otherwise it serves no writes and no linearizable reads, even if it remembers a leader, and its state
//! becomes stale: it is not ready.
//!
//! An election must not make all nodes unready at once, because requests wait for it. On fast disks an election takes
//! up to two maximum election timeouts, one to begin and one to end, and a second round takes two more. So a node has a
//! leader for four such timeouts after its last contact.
//!
//! Each change is logged once: the new leader, the cause of the change, and the loss of a quorum.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::wire::AppendRequest;
use quorate_core::{ClusterId, Membership, NodeId, Vote, probe};

use super::LeaderState;
use crate::node::Node;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform, Runtime};
use crate::sync::lock;
use crate::tuning::node::LEADERSHIP;
use LeaderChangeCause::{ProcessEnded, TakenOver, Transferred};

/// A node's record of its contact with leaders.
pub(crate) struct LeaderContact<I> {
    /// The latest leader since startup, its term, and the time of the first contact with it.
    leader: Option<(NodeId, u64, I)>,
    /// The last contact with a leader or, as the leader, with a quorum; initially the time of startup.
    last_contact: I,
    /// The known cause of an imminent leader change, and when it became known.
    change_cause: Option<(LeaderChangeCause, I)>,
    /// The number of terms in which this node has seen a leader.
    leaders_seen: u64,
}

/// Why the leader changes before an election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderChangeCause {
    /// The leader transferred its leadership.
    Transferred,
    /// The leader's process has exited.
    ProcessEnded,
    /// Another node campaigns for one of these two causes, and this node does not know which.
    TakenOver,
}

impl<I: Instant> LeaderContact<I> {
    pub(crate) fn new() -> Self {
        Self { leader: None, last_contact: I::now(), change_cause: None, leaders_seen: 0 }
    }

    /// Whether this node has seen the leader of `term`, or of a later one.
    fn has_seen(&self, term: u64) -> bool {
        self.leader.as_ref().is_some_and(|(_, newest, _)| *newest >= term)
    }
}

impl<P: Platform> Node<P> {
    /// Whether this node is in contact with its leader or, if it leads, with a quorum. Briefly remains true during an
    /// election. [`Node::leadership`] may name a leader that this node no longer reaches.
    pub fn has_leader(&self) -> bool {
        self.inner.leaders.check_leader().is_ok()
    }
}

impl LeaderState {
    pub(crate) fn contact_timeout(&self) -> Duration {
        self.ctx.election_timeout() * LEADERSHIP.contact_timeouts.get()
    }

    /// The number of terms in which this node has seen a leader.
    pub(crate) fn leaders_seen(&self) -> u64 {
        lock(&self.contact).leaders_seen
    }

    pub(crate) fn since_last_contact(&self) -> Duration {
        lock(&self.contact).last_contact.elapsed()
    }

    /// Records an append from the current leader. Called on arrival, because the response may wait for a sync.
    pub(crate) fn record_append(&self, vote: &Vote) {
        if self.ctx.consensus.has_vote(vote) {
            self.record_contact(vote.node, vote.term);
        }
    }

    /// Records the commit index of an append.
    pub(crate) fn record_commit(&self, request: &AppendRequest) {
        self.ctx.leader_commit.fetch_max(request.leader_commit.map_or(0, |commit| commit.index), Ordering::Relaxed);
    }

    /// A leader's contacts are its election and the responses of a quorum. Leading alone is none, or a leader without
    /// a quorum would have a leader again as soon as it is deposed.
    pub(crate) fn record_self_contact(&self) {
        let Some(term) = self.ctx.leader_term() else { return };
        if !lock(&self.contact).has_seen(term) {
            self.record_contact(self.ctx.node_id(), term);
        } else if let Some((_, acked_at)) = self.ctx.consensus.progress().quorum_acked() {
            let mut contact = lock(&self.contact);
            contact.last_contact = contact.last_contact.max(acked_at);
        }
    }

    /// Records contact with `leader`, which may be this node, and logs a change of leader.
    pub(crate) fn record_contact(&self, leader: NodeId, term: u64) {
        let now = Moment::now();
        let (before, silence, cause) = {
            let mut contact = lock(&self.contact);
            let silence = now.saturating_duration_since(std::mem::replace(&mut contact.last_contact, now));
            if contact.has_seen(term) {
                return;
            }
            contact.leaders_seen += 1;
            (contact.leader.replace((leader, term, now)), silence, contact.change_cause.take())
        };
        let name = self.ctx.display_name(leader);
        let Some((previous, ..)) = before else {
            return tracing::info!(term, "{name} leads: the first leader since this node started");
        };
        let was_local = previous == self.ctx.node_id();
        let previous = self.ctx.display_name(previous);
        let why = match self.recent(cause) {
            Some(Transferred) => format!("{previous} handed leadership over"),
            Some(ProcessEnded) => format!("the process of {previous} has ended"),
            Some(TakenOver) if was_local => "this node handed leadership over".to_owned(),
            Some(TakenOver) => format!("the process of {previous} has ended, or it has handed leadership over"),
            None if was_local => "elected by others while this node led without a quorum".to_owned(),
            None => format!("elected after {previous} was silent for {} ms", silence.as_millis()),
        };
        tracing::info!(term, "{name} leads: {why}");
    }

    /// Records why the current leader is about to change.
    pub(crate) fn record_change_cause(&self, cause: LeaderChangeCause) {
        let mut contact = lock(&self.contact);
        // A failover requests votes as a transfer does: keep the known cause.
        if self.recent(contact.change_cause) != Some(ProcessEnded) {
            contact.change_cause = Some((cause, Moment::now()));
        }
    }

    /// Discards a cause that has expired: an expected change that did not happen in time explains no later change.
    fn recent(&self, cause: Option<(LeaderChangeCause, Moment)>) -> Option<LeaderChangeCause> {
        cause.filter(|(_, at)| at.elapsed() <= self.contact_timeout()).map(|(cause, _)| cause)
    }

    /// Whether this node [has a leader](self), or why not.
    pub(crate) fn check_leader(&self) -> Result<(), String> {
        let leader = lock(&self.contact).leader;
        let timeout = self.contact_timeout();
        match leader {
            _ if self.ctx.consensus.soft_state().is_leader => self.check_quorum(),
            Some(_) if !LEADERSHIP.contact_timeouts.record(self.since_last_contact() > timeout) => Ok(()),
            Some(_) => {
                let ms = timeout.as_millis();
                let hint = self.connectivity_hint();
                Err(format!("no contact with a leader for more than {ms} ms{hint}"))
            }
            None => Err(format!("no contact with a leader since this node started{}", self.connectivity_hint())),
        }
    }

    /// Whether peers respond to this node, but no leader has reached it for a long time.
    pub(crate) fn is_unreachable(&self) -> bool {
        let is_late = !self.ctx.is_leader() && self.since_last_contact() > self.contact_timeout();
        is_late && self.tracker.members().values().any(|peer| peer.reachable)
    }

    /// Logs when the quorum is lost and regained.
    pub(crate) async fn watch_leaders(&self) {
        let mut watch = self.ctx.consensus.watch();
        let mut lost = None;
        loop {
            // A follower records contact on appends.
            self.record_self_contact();
            let now = Moment::now();
            if !self.is_member() {
                // There is no leader to expect yet.
                lock(&self.contact).last_contact = now;
            }
            let is_overdue = || self.ctx.is_leader() || self.since_last_contact() > self.contact_timeout();
            match (self.check_leader(), lost) {
                (Err(why), None) if self.is_member() && is_overdue() => {
                    tracing::warn!("no quorum: {why}; writes and linearizable reads wait");
                    lost = Some(now);
                }
                (Ok(()), Some(since)) => {
                    let seconds = (now.saturating_duration_since(since) + self.contact_timeout()).as_secs();
                    tracing::info!("there is a quorum again, after {seconds} s");
                    lost = None;
                }
                _ => {}
            }
            if let Ok(Err(_)) = Runtime::timeout(self.ctx.election_timeout(), watch.changed()).await {
                // Consensus has stopped.
                return;
            }
        }
    }

    /// Whether a quorum responds to this leader.
    fn check_quorum(&self) -> Result<(), String> {
        let now = Moment::now();
        let timeout = self.contact_timeout();
        let is_late = |at: Moment| now.saturating_duration_since(at) > timeout;
        let has_led = lock(&self.contact).leader.filter(|(id, ..)| *id == self.ctx.node_id());
        if has_led.is_none_or(|(.., since)| !is_late(since)) {
            // Too early in this leadership to decide.
            return Ok(());
        }
        let progress = self.ctx.consensus.progress();
        let own = self.ctx.node_id();
        let membership = progress.members().membership();
        let responds = |id: NodeId| id == own || progress.last_acked(id).is_some_and(|at| !is_late(at));
        if membership.has_quorum(responds) {
            return Ok(());
        }
        let ms = timeout.as_millis();
        probe!("leadership: a leader finds that no quorum responds");
        let silent = silent_voters(&membership, responds);
        Err(format!("this node leads, and has had no response for more than {ms} ms from {silent}"))
    }

    /// What an operator should check: the missing voters or, if a quorum is reachable, this node's address.
    fn connectivity_hint(&self) -> String {
        let membership = self.ctx.consensus.members().membership();
        let own = self.ctx.node_id();
        let responds = |id: NodeId| id == own || self.tracker.is_reachable(id);
        if !membership.members.is_empty() && !membership.has_quorum(responds) {
            return format!("; too few voters respond: missing {}", silent_voters(&membership, responds));
        }
        let addrs = self.ctx.config.peer_addrs.join(", ");
        if self.is_unreachable() {
            format!("; other nodes respond to this one, so check that they can reach it at {addrs}")
        } else {
            String::new()
        }
    }

    fn is_member(&self) -> bool {
        self.ctx.identity.cluster() != ClusterId::NONE && !self.life.is_stopping()
    }
}

fn silent_voters(membership: &Membership, responds: impl Fn(NodeId) -> bool) -> String {
    let silent = membership.members.iter().filter(|(id, _)| membership.is_voter(**id) && !responds(**id));
    silent.map(|(id, member)| format!("{} ({id})", member.name)).collect::<Vec<_>>().join(", ")
}
