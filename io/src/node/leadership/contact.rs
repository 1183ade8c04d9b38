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

use super::Leaders;
use crate::jobs::lock;
use crate::node::Node;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform};

/// For how many of the longest election timeouts a node counts as led without hearing of a leader.
const PATIENCE: u32 = 4;

/// What a node has heard of leaders.
pub(crate) struct LeaderContact<I> {
    /// The newest leader since the start, its term, and when this node first heard of it.
    leader: Option<(NodeId, u64, I)>,
    /// When this node last heard of a leader; at first, when it started.
    at: I,
    /// Why another node is to lead, if this node knows, and since when.
    end: Option<(End, I)>,
    /// In how many terms it has heard of one.
    seen: u64,
}

/// Why a leadership ends before an election timeout has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// It was handed over.
    HandedOver,
    /// The process of the leader is gone.
    ProcessEnded,
    /// Another node asks for votes as after one of these two, and this node does not know yet which.
    TakenOver,
}

impl<I: Instant> LeaderContact<I> {
    pub(crate) fn new() -> Self {
        Self { leader: None, at: I::now(), end: None, seen: 0 }
    }
}

impl<P: Platform> Node<P> {
    /// Whether this node hears from its leader, or, if it leads itself, from a quorum. During an election it still counts as led for a moment.
    /// [`Node::leadership`] may name a leader that this node does not reach any more.
    pub fn is_led(&self) -> bool {
        self.inner.leaders.led().is_ok()
    }
}

impl<P: Platform> Leaders<P> {
    pub(crate) fn patience(&self) -> Duration {
        Duration::from_millis(self.base.config.timing.election_timeout_max_ms()) * PATIENCE
    }

    /// In how many terms this node has heard of a leader.
    pub(crate) fn seen(&self) -> u64 {
        lock(&self.contact).seen
    }

    /// How long this node has not heard of a leader.
    pub(crate) fn silence(&self) -> Duration {
        Moment::<P>::now().saturating_duration_since(lock(&self.contact).at)
    }

    /// An append came from a leader that this node follows already. Noted at once, since its answer may take as long as a sync.
    pub(crate) fn hears(&self, vote: &Vote) {
        if self.base.consensus.follows(vote) {
            self.heard_of(vote.node, vote.term);
        }
    }

    /// A leader counts as hearing of itself.
    pub(crate) fn hears_itself(&self) {
        if let Some(term) = self.base.leads_in() {
            self.heard_of(self.base.node_id(), term);
        }
    }

    /// This node follows this leader, or is it.
    pub(crate) fn heard_of(&self, leader: NodeId, term: u64) {
        let now = Moment::<P>::now();
        let (before, silence, end) = {
            let mut led = lock(&self.contact);
            let silence = now.saturating_duration_since(std::mem::replace(&mut led.at, now));
            if led.leader.is_some_and(|(_, newest, _)| newest >= term) {
                return;
            }
            led.seen += 1;
            (led.leader.replace((leader, term, now)), silence, led.end.take())
        };
        // An end that was expected and did not happen in time is not the reason.
        let end = end.filter(|(_, at)| now.saturating_duration_since(*at) <= self.patience()).map(|(end, _)| end);
        let name = self.base.named(leader);
        let why = match (before, end) {
            (None, _) => "the first leader since this node started".to_owned(),
            (Some((before, ..)), Some(End::HandedOver)) => {
                format!("{} handed leadership over", self.base.named(before))
            }
            (Some((before, ..)), Some(End::ProcessEnded)) => {
                format!("the process of {} has ended", self.base.named(before))
            }
            (Some((before, ..)), Some(End::TakenOver)) if before == self.base.node_id() => {
                "this node handed leadership over".to_owned()
            }
            (Some((before, ..)), Some(End::TakenOver)) => {
                format!("the process of {} has ended, or it has handed leadership over", self.base.named(before))
            }
            (Some((before, ..)), None) if before == self.base.node_id() => {
                "elected by others while this node led without a quorum".to_owned()
            }
            (Some((before, ..)), None) => {
                format!("elected after {} was not heard for {} ms", self.base.named(before), silence.as_millis())
            }
        };
        tracing::info!(term, "{name} leads: {why}");
    }

    /// The current leader will soon no longer lead.
    pub(crate) fn note_end(&self, end: End) {
        let now = Moment::<P>::now();
        let mut led = lock(&self.contact);
        // A node that takes over from a process that has ended asks for votes as after a handover: keep the known reason.
        let is_known = |at| now.saturating_duration_since(at) <= self.patience();
        if !matches!(led.end, Some((End::ProcessEnded, at)) if is_known(at)) {
            led.end = Some((end, now));
        }
    }

    /// Whether this node has begun to hand leadership over, and no other node leads yet.
    pub(crate) fn is_handing_over(&self) -> bool {
        let now = Moment::<P>::now();
        let end = lock(&self.contact).end;
        end.is_some_and(|(end, at)| end == End::HandedOver && now.saturating_duration_since(at) <= self.patience())
    }

    /// Whether this node is led, or why not: see the [module](self).
    pub(crate) fn led(&self) -> Result<(), String> {
        let (leader, patience) = (lock(&self.contact).leader, self.patience());
        match leader {
            _ if self.base.consensus.roles().is_leader => self.is_answered(),
            Some(_) if self.silence() <= patience => Ok(()),
            Some(_) => {
                let (ms, perhaps) = (patience.as_millis(), self.perhaps_unreached());
                Err(format!("no leader has been heard of for more than {ms} ms{perhaps}"))
            }
            None => Err(format!("no leader has been heard of since this node started{}", self.perhaps_unreached())),
        }
    }

    /// Whether other nodes answer this one, but it has not heard of a leader for long.
    pub(crate) fn hears_nobody(&self) -> bool {
        let is_late = !self.base.leads() && self.silence() > self.patience();
        is_late && self.tracker.members().values().any(|peer| peer.reachable)
    }

    /// Logs when there is no quorum any more, and when there is one again.
    pub(crate) async fn watch_leaders(&self) {
        let look_every = Duration::from_millis(self.base.config.timing.election_timeout_max_ms());
        let mut watch = self.base.consensus.watch();
        let mut lost = None;
        loop {
            // A follower hears of its leader by appends.
            self.hears_itself();
            let now = Moment::<P>::now();
            if !self.is_member() {
                // It has no leader to hear of yet.
                lock(&self.contact).at = now;
            }
            match (self.led(), lost) {
                (Err(why), None) if self.is_member() && (self.base.leads() || self.silence() > self.patience()) => {
                    tracing::warn!("no quorum: {why}; writes and linearizable reads wait");
                    lost = Some(now);
                }
                (Ok(()), Some(since)) => {
                    let seconds = (now.saturating_duration_since(since) + self.patience()).as_secs();
                    tracing::info!("there is a quorum again, after {seconds} s");
                    lost = None;
                }
                _ => {}
            }
            if let Ok(Err(_)) = P::Runtime::timeout(look_every, watch.changed()).await {
                // Consensus has ended.
                return;
            }
        }
    }

    /// Whether a quorum answers this leader.
    fn is_answered(&self) -> Result<(), String> {
        let (now, patience) = (Moment::<P>::now(), self.patience());
        let is_late = |at: Moment<P>| now.saturating_duration_since(at) > patience;
        let has_led = lock(&self.contact).leader.filter(|(id, ..)| *id == self.base.node_id());
        if has_led.is_none_or(|(.., since)| !is_late(since)) {
            // It has not led for long enough to tell.
            return Ok(());
        }
        let (progress, own) = (self.base.consensus.progress(), self.base.node_id());
        let membership = progress.members().membership();
        let answers = |id: NodeId| id == own || progress.answered(id).is_some_and(|at| !is_late(at));
        if membership.has_quorum(answers) {
            return Ok(());
        }
        let (ms, silent) = (patience.as_millis(), silent_voters(&membership, answers));
        Err(format!("this node leads, and has had no answer for more than {ms} ms from {silent}"))
    }

    /// What an operator should check: voters that are missing, or this node's address if a quorum is there.
    fn perhaps_unreached(&self) -> String {
        let membership = self.base.consensus.members().membership();
        let own = self.base.node_id();
        let answers = |id: NodeId| id == own || self.tracker.is_reachable(id);
        if !membership.members.is_empty() && !membership.has_quorum(answers) {
            return format!("; too few voters answer: not {}", silent_voters(&membership, answers));
        }
        match self.hears_nobody() {
            true => format!(
                "; other nodes answer this one, so check that they can reach it at {}",
                self.base.config.peer_addrs.join(", ")
            ),
            false => String::new(),
        }
    }

    fn is_member(&self) -> bool {
        self.base.identity.cluster() != ClusterId::NONE && !self.life.is_stopping()
    }
}

fn silent_voters(membership: &Membership, answers: impl Fn(NodeId) -> bool) -> String {
    let silent = membership.members.iter().filter(|(id, _)| membership.is_voter(**id) && !answers(**id));
    silent.map(|(id, member)| format!("{} ({id})", member.name)).collect::<Vec<_>>().join(", ")
}
