//! The leader's clock, from which the [cluster time](quorate_core::cluster_time) is derived.
//!
//! Every command carries the leader's elapsed time in its term. An idle cluster proposes nothing until a
//! [deadline](quorate_core::StateMachine::next_deadline) is due; then the leader proposes a *tick*, a command with only
//! the time.

use std::sync::Mutex;

use quorate_core::Command;
use quorate_core::cluster_time::LeaderClock;
use quorate_core::wire::{Response, ResponseEnvelope};

use super::LeaderState;
use super::confirmation::Confirmation;
use crate::platform::Instant;
use crate::request::view::View;
use crate::store::StoreView;
use crate::sync::lock;

/// The [feature level](quorate_core::FEATURE_LEVEL) from which all members support cluster time.
const CLUSTER_TIME_LEVEL: u32 = 2;

/// How long this node has led.
pub(crate) struct LeaderTime<I> {
    /// The clock's origin.
    started: I,
    clock: Mutex<LeaderClock>,
    /// The term and elapsed time that the leader reported with its latest read index.
    last_reported: Mutex<(u64, u64)>,
}

impl<I: Instant> LeaderTime<I> {
    pub(crate) fn new() -> Self {
        Self { started: I::now(), clock: Mutex::default(), last_reported: Mutex::default() }
    }
}

impl LeaderState {
    /// Adds the current time of the leader of `term` to a command.
    pub(crate) fn with_leader_time(&self, term: u64, command: Command) -> Command {
        Command { led_ns: self.has_cluster_time().then(|| self.read_clock_ns(term)), ..command }
    }

    /// How long this node has led in `term`; `None` if it no longer leads, or cluster time is not active.
    pub(crate) fn leader_elapsed_ns(&self, term: u64) -> Option<u64> {
        let led_ns = self.has_cluster_time().then(|| self.read_clock_ns(term))?;
        // Checked last: the clock may have restarted for a later term.
        (self.ctx.leader_term() == Some(term)).then_some(led_ns)
    }

    /// Records the latest quorum confirmation. Returns the leader's term if a tick is due.
    pub(crate) fn advance_time(&self) -> Option<u64> {
        // While full or stalled disks prevent writes, clients cannot renew anything.
        if !self.has_cluster_time() || self.space.no_space_to_commit() || self.tracker.quorum_cannot_write() {
            return None;
        }
        let Confirmation { term, acked: Some(_), noticed_at } = self.poll_confirmation() else { return None };
        // First read the time that the previous confirmation covers.
        let led_ns = self.read_clock_ns(term);
        lock(&self.time.clock).confirm(term, noticed_at.saturating_duration_since(self.time.started));
        self.ctx.store.is_tick_due(term, led_ns).then_some(term)
    }

    /// Records the time in a leader's response.
    pub(crate) fn record_leader_time(&self, response: ResponseEnvelope) -> Response {
        if let (Response::ReadIndex(index), Some(led_ns)) = (&response.response, response.led_ns) {
            let mut reported = lock(&self.time.last_reported);
            *reported = (*reported).max((index.term, led_ns));
        }
        response.response
    }

    /// A view with the current time of the leader of `term`, which a quorum has just confirmed.
    pub(crate) fn with_time(&self, term: u64, view: StoreView) -> View {
        let local = self.leader_elapsed_ns(term).map(|led_ns| (term, led_ns));
        let (term, led_ns) = local.unwrap_or_else(|| *lock(&self.time.last_reported));
        let now = view.time().estimate(term, led_ns);
        View::new(view).read_at(now)
    }

    /// Whether all members support cluster time. A clock that ran earlier would jump with the first timed command.
    fn has_cluster_time(&self) -> bool {
        self.ctx.store.feature_level() >= CLUSTER_TIME_LEVEL
    }

    /// How long this node has led in this term, in nanoseconds.
    fn read_clock_ns(&self, term: u64) -> u64 {
        let now = self.time.started.elapsed();
        // Time counts for one election timeout after this node has noticed a quorum's confirmation.
        lock(&self.time.clock).read(term, now, self.ctx.election_timeout())
    }
}
