//! The leader's part of the [cluster's time](quorate_core::cluster_time).
//!
//! In every command the leader says how long it has led. Nothing is proposed only to let time pass, unless the state waits for it: when its
//! [deadline](quorate_core::StateMachine::next_deadline) has come, the leader proposes a *tick*, which is a command that has only the time.

use std::sync::Mutex;

use quorate_core::Command;
use quorate_core::cluster_time::LeaderClock;
use quorate_core::wire::{Response, ResponseEnvelope};

use super::LeaderState;
use crate::jobs::lock;
use crate::platform::{Instant, Platform};
use crate::store::StoreView;
use crate::view::View;

/// From this [feature level](quorate_core::FEATURE_LEVEL) on, all members know the time.
const CLUSTER_TIME_LEVEL: u32 = 2;

/// How long this node has led.
pub(crate) struct LeaderTime<I> {
    /// The clock counts from here.
    started: I,
    clock: Mutex<LeaderClock>,
    /// The term of the leader that this node has last asked for a read index, and how long that one had led.
    last_reported: Mutex<(u64, u64)>,
}

impl<I: Instant> LeaderTime<I> {
    pub(crate) fn new() -> Self {
        Self { started: I::now(), clock: Mutex::default(), last_reported: Mutex::default() }
    }
}

impl<P: Platform> LeaderState<P> {
    /// A command as the leader of `term` proposes it now.
    pub(crate) fn with_leader_time(&self, term: u64, command: Command) -> Command {
        Command { led_ns: self.has_cluster_time().then(|| self.read_clock_ns(term)), ..command }
    }

    /// How long this node has led in this term, in nanoseconds, if it still does and all members know the time.
    pub(crate) fn leader_elapsed_ns(&self, term: u64) -> Option<u64> {
        let led_ns = self.has_cluster_time().then(|| self.read_clock_ns(term))?;
        // Asked last: the clock may have begun with a later term.
        (self.ctx.leader_term() == Some(term)).then_some(led_ns)
    }

    /// Notes when a quorum has last confirmed this leader. Returns its term, if the state waits for a tick.
    pub(crate) fn advance_time(&self) -> Option<u64> {
        // While writes are refused for want of space, nobody can renew anything.
        if !self.has_cluster_time() || self.space.no_space_to_commit() {
            return None;
        }
        let (term, at) = self.ctx.consensus.progress().quorum_acked()?;
        // First the time that the last confirmation covers.
        let led_ns = self.read_clock_ns(term);
        lock(&self.time.clock).confirm(term, at.saturating_duration_since(self.time.started));
        self.ctx.store.is_tick_due(term, led_ns).then_some(term)
    }

    /// Takes the time from what a leader answers.
    pub(crate) fn record_leader_time(&self, response: ResponseEnvelope) -> Response {
        if let (Response::ReadIndex(index), Some(led_ns)) = (&response.response, response.led_ns) {
            let mut reported = lock(&self.time.last_reported);
            *reported = (*reported).max((index.term, led_ns));
        }
        response.response
    }

    /// The state with the time by the leader of this term, which a quorum has just confirmed.
    pub(crate) fn with_time(&self, term: u64, view: StoreView) -> View {
        let local = self.leader_elapsed_ns(term).map(|led_ns| (term, led_ns));
        let (term, led_ns) = local.unwrap_or_else(|| *lock(&self.time.last_reported));
        let now = view.time().estimate(term, led_ns);
        View::new(view).read_at(now)
    }

    /// Whether all members know the time. The clock must not count before: it would jump with the first command that has the time.
    fn has_cluster_time(&self) -> bool {
        self.ctx.store.feature_level() >= CLUSTER_TIME_LEVEL
    }

    /// How long this node has led in this term, in nanoseconds.
    fn read_clock_ns(&self, term: u64) -> u64 {
        let now = self.time.started.elapsed();
        // Time counts for one election timeout after a quorum has confirmed the leader.
        lock(&self.time.clock).read(term, now, self.ctx.election_timeout())
    }
}
