//! Which node leads, and whether this node hears from it.
//!
//! A node is *led* while its leader replicates to it, or, if it leads itself, while a quorum answers it. A node that is
//! not led serves no writes and no linearizable reads, even if it remembers a leader, and its state becomes
//! outdated: it is not ready.
//!
//! An election must not make all nodes unready at once: requests wait for it. At worst an election takes two of the longest
//! election timeouts, one before it begins and one until it ends, and a second round takes two more. So a node counts as led
//! for four of them after it last heard of a leader.
//!
//! Each change is logged once: which node leads, why there is a new leader, and that there is none.

use std::time::Duration;

use quorate_core::{ClusterId, Membership, NodeId, Vote};

use super::LeaderState;
use crate::jobs::lock;
use crate::node::Node;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};
use LeaderChangeCause::{ProcessEnded, TakenOver, Transferred};

/// For how many of the longest election timeouts a node counts as led without hearing of a leader.
const CONTACT_TIMEOUTS: u32 = 4;

/// What a node has heard of leaders.
pub(crate) struct LeaderContact<I> {
    /// The newest leader since the start, its term, and when this node first heard of it.
    leader: Option<(NodeId, u64, I)>,
    /// When this node last heard of a leader; at first, when it started.
    last_contact: I,
    /// Why another node is to lead, if this node knows, and since when.
    change_cause: Option<(LeaderChangeCause, I)>,
    /// In how many terms it has heard of one.
    leaders_seen: u64,
}

/// Why a leadership ends before an election timeout has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderChangeCause {
    /// It was handed over.
    Transferred,
    /// The process of the leader is gone.
    ProcessEnded,
    /// Another node asks for votes as after one of these two, and this node does not know yet which.
    TakenOver,
}

impl<I: Instant> LeaderContact<I> {
    pub(crate) fn new() -> Self {
        Self { leader: None, last_contact: I::now(), change_cause: None, leaders_seen: 0 }
    }
}

impl<P: Platform> Node<P> {
    /// Whether this node hears from its leader, or, if it leads itself, from a quorum. During an election it still counts as led for a moment.
    /// [`Node::leadership`] may name a leader that this node does not reach any more.
    pub fn has_leader(&self) -> bool {
        self.inner.leaders.check_leader().is_ok()
    }
}

impl<P: Platform> LeaderState<P> {
    pub(crate) fn contact_timeout(&self) -> Duration {
        self.ctx.election_timeout() * CONTACT_TIMEOUTS
    }

    /// In how many terms this node has heard of a leader.
    pub(crate) fn leaders_seen(&self) -> u64 {
        lock(&self.contact).leaders_seen
    }

    /// How long this node has not heard of a leader.
    pub(crate) fn since_last_contact(&self) -> Duration {
        lock(&self.contact).last_contact.elapsed()
    }

    /// An append came from a leader that this node follows already. Noted at once, since its answer may take as long as a sync.
    pub(crate) fn record_append(&self, vote: &Vote) {
        if self.ctx.consensus.has_vote(vote) {
            self.record_contact(vote.node, vote.term);
        }
    }

    /// A leader counts as hearing of itself.
    pub(crate) fn record_self_contact(&self) {
        if let Some(term) = self.ctx.leader_term() {
            self.record_contact(self.ctx.node_id(), term);
        }
    }

    /// This node follows this leader, or is it.
    pub(crate) fn record_contact(&self, leader: NodeId, term: u64) {
        let now = Moment::<P>::now();
        let (before, silence, cause) = {
            let mut contact = lock(&self.contact);
            let silence = now.saturating_duration_since(std::mem::replace(&mut contact.last_contact, now));
            if contact.leader.is_some_and(|(_, newest, _)| newest >= term) {
                return;
            }
            contact.leaders_seen += 1;
            (contact.leader.replace((leader, term, now)), silence, contact.change_cause.take())
        };
        let name = self.ctx.display_name(leader);
        let Some((previous, ..)) = before else {
            return tracing::info!(term, "{name} leads: the first leader since this node started");
        };
        let (was_local, previous) = (previous == self.ctx.node_id(), self.ctx.display_name(previous));
        let why = match self.recent(cause) {
            Some(Transferred) => format!("{previous} handed leadership over"),
            Some(ProcessEnded) => format!("the process of {previous} has ended"),
            Some(TakenOver) if was_local => "this node handed leadership over".to_owned(),
            Some(TakenOver) => format!("the process of {previous} has ended, or it has handed leadership over"),
            None if was_local => "elected by others while this node led without a quorum".to_owned(),
            None => format!("elected after {previous} was not heard for {} ms", silence.as_millis()),
        };
        tracing::info!(term, "{name} leads: {why}");
    }

    /// The current leader will soon no longer lead.
    pub(crate) fn record_change_cause(&self, cause: LeaderChangeCause) {
        let mut contact = lock(&self.contact);
        // A node that takes over from a process that has ended asks for votes as after a handover: keep the known reason.
        if self.recent(contact.change_cause) != Some(ProcessEnded) {
            contact.change_cause = Some((cause, Moment::<P>::now()));
        }
    }

    /// Discards a cause that has expired: an expected change that did not happen in time explains no later change.
    fn recent(&self, cause: Option<(LeaderChangeCause, Moment<P>)>) -> Option<LeaderChangeCause> {
        cause.filter(|(_, at)| at.elapsed() <= self.contact_timeout()).map(|(cause, _)| cause)
    }

    /// Whether this node has begun to hand leadership over, and no other node leads yet.
    pub(crate) fn is_transferring(&self) -> bool {
        self.recent(lock(&self.contact).change_cause) == Some(Transferred)
    }

    /// Whether this node is led, or why not: see the [module](self).
    pub(crate) fn check_leader(&self) -> Result<(), String> {
        let (leader, timeout) = (lock(&self.contact).leader, self.contact_timeout());
        match leader {
            _ if self.ctx.consensus.soft_state().is_leader => self.check_quorum(),
            Some(_) if self.since_last_contact() <= timeout => Ok(()),
            Some(_) => {
                let (ms, hint) = (timeout.as_millis(), self.connectivity_hint());
                Err(format!("no leader has been heard of for more than {ms} ms{hint}"))
            }
            None => Err(format!("no leader has been heard of since this node started{}", self.connectivity_hint())),
        }
    }

    /// Whether other nodes answer this one, but it has not heard of a leader for long.
    pub(crate) fn is_unreachable(&self) -> bool {
        let is_late = !self.ctx.is_leader() && self.since_last_contact() > self.contact_timeout();
        is_late && self.tracker.members().values().any(|peer| peer.reachable)
    }

    /// Logs when there is no quorum any more, and when there is one again.
    pub(crate) async fn watch_leaders(&self) {
        let mut watch = self.ctx.consensus.watch();
        let mut lost = None;
        loop {
            // A follower hears of its leader by appends.
            self.record_self_contact();
            let now = Moment::<P>::now();
            if !self.is_member() {
                // It has no leader to hear of yet.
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
            if let Ok(Err(_)) = P::Runtime::timeout(self.ctx.election_timeout(), watch.changed()).await {
                // Consensus has ended.
                return;
            }
        }
    }

    /// Whether a quorum answers this leader.
    fn check_quorum(&self) -> Result<(), String> {
        let (now, timeout) = (Moment::<P>::now(), self.contact_timeout());
        let is_late = |at: Moment<P>| now.saturating_duration_since(at) > timeout;
        let has_led = lock(&self.contact).leader.filter(|(id, ..)| *id == self.ctx.node_id());
        if has_led.is_none_or(|(.., since)| !is_late(since)) {
            // It has not led for long enough to tell.
            return Ok(());
        }
        let (progress, own) = (self.ctx.consensus.progress(), self.ctx.node_id());
        let membership = progress.members().membership();
        let responds = |id: NodeId| id == own || progress.last_acked(id).is_some_and(|at| !is_late(at));
        if membership.has_quorum(responds) {
            return Ok(());
        }
        let (ms, silent) = (timeout.as_millis(), silent_voters(&membership, responds));
        Err(format!("this node leads, and has had no answer for more than {ms} ms from {silent}"))
    }

    /// What an operator should check: voters that are missing, or this node's address if a quorum is there.
    fn connectivity_hint(&self) -> String {
        let membership = self.ctx.consensus.members().membership();
        let own = self.ctx.node_id();
        let responds = |id: NodeId| id == own || self.tracker.is_reachable(id);
        if !membership.members.is_empty() && !membership.has_quorum(responds) {
            return format!("; too few voters answer: not {}", silent_voters(&membership, responds));
        }
        let addrs = self.ctx.config.peer_addrs.join(", ");
        match self.is_unreachable() {
            true => format!("; other nodes answer this one, so check that they can reach it at {addrs}"),
            false => String::new(),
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
