//! A leader's heartbeats, and CheckQuorum (Ongaro 2014, §6.2).
//!
//! A leader whose quorum has stopped responding accepts no requests. The followers that still hear it would never vote
//! for another node, so it also alternates between silence, in which they can, and heartbeats, with which it may find
//! its quorum again.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::probe;

use super::LeaderState;
use super::confirmation::Confirmation;
use crate::platform::{AsyncRuntime, Instant, Runtime};
use crate::raft::consensus::SoftState;

/// At the default timeouts this outlasts the promise and the timer of a follower whose round trips take a second.
const SILENT_PERIODS_MAX: u128 = 16;

impl LeaderState {
    /// Sends heartbeats while this node leads others.
    pub(crate) async fn send_heartbeats(&self) {
        let mut watch = self.ctx.consensus.watch();
        let leads = |state: &SoftState| state.is_leader && state.others().next().is_some();
        while watch.wait_until(leads).await.is_ok() {
            let Confirmation { term, noticed_at, .. } = self.poll_confirmation();
            let periods = whole_periods(noticed_at.elapsed(), 2 * self.ctx.election_timeout());
            self.unconfirmed_term.store(if periods > 0 { term } else { 0 }, Ordering::Relaxed);
            let is_silent = periods > 0 && is_silent_in(periods, self.tracker.reaches_quorum());
            probe!("leadership: a leader without a quorum is silent", is_silent);
            if !is_silent && self.ctx.consensus.send_heartbeat().await.is_err() {
                return;
            }
            Runtime::sleep(self.ctx.heartbeat()).await;
            if !self.ctx.consensus.watched(leads) {
                self.unconfirmed_term.store(0, Ordering::Relaxed);
            }
        }
    }

    /// Whether this node has lost the quorum with which it leads `term`. A request would then reach its followers, and
    /// a write would have an unknown outcome.
    pub(crate) fn is_unconfirmed(&self, term: u64) -> bool {
        self.unconfirmed_term.load(Ordering::Relaxed) == term
    }
}

/// One period is enough for a close follower to campaign. One with distant peers needs longer, so the silence doubles.
/// That would delay the recovery of a leader whose peers respond to pings again.
fn is_silent_in(period: u128, reaches_quorum: bool) -> bool {
    let cycle = if reaches_quorum { 2 } else { period.next_power_of_two().clamp(2, SILENT_PERIODS_MAX) };
    !period.is_multiple_of(cycle)
}

fn whole_periods(elapsed: Duration, period: Duration) -> u128 {
    elapsed.as_nanos() / period.as_nanos()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_doubles_up_to_a_limit_until_a_quorum_responds_to_pings() {
        let with_heartbeats = |reaches_quorum| (1..50).filter(move |period| !is_silent_in(*period, reaches_quorum));
        assert_eq!(with_heartbeats(false).collect::<Vec<_>>(), [2, 4, 8, 16, 32, 48]);
        assert!(with_heartbeats(true).eq((2..50).step_by(2)));
    }
}
