//! Leader priority: a leader hands over to a healthy voter with a higher priority. Votes never depend on priorities, so
//! they cannot prevent an election.

use std::time::Duration;

use quorate_core::NodeId;
use quorate_core::tuning::MEMBERSHIP;

use super::LeaderState;
use crate::node::tracker::{PING_INTERVAL, PeerState};
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::tuning::node::PRIORITY;

/// A voter whose disk or quorum is slower than this is preferred only to a leader that is as slow.
const SLOW_SYNC: Duration = Duration::from_millis(300);

/// The voter to hand over to, and since when it has been that in this term.
struct Preference {
    term: u64,
    voter: NodeId,
    since: Moment,
}

impl LeaderState {
    pub(crate) async fn follow_priorities(&self) {
        let mut preference: Option<Preference> = None;
        let mut wait = PRIORITY.healthy_for.get();
        let mut last_handover = Moment::now();
        loop {
            Runtime::sleep(PING_INTERVAL).await;
            let Some((term, voter)) = self.ctx.leader_term().and_then(|term| Some((term, self.preferred_voter()?)))
            else {
                preference = None;
                continue;
            };
            preference.take_if(|known| (known.term, known.voter) != (term, voter));
            let since = preference.get_or_insert(Preference { term, voter, since: Moment::now() }).since;
            if last_handover.elapsed() > 2 * PRIORITY.backoff_max.get() {
                wait = PRIORITY.healthy_for.get();
            }
            if !PRIORITY.healthy_for.record(since.elapsed() >= wait) || self.is_held(term) {
                continue;
            }
            tracing::info!("{} has a higher leader priority", self.ctx.display_name(voter));
            self.transfer_to_best(|id, _, _| *id == voter).await;
            // If this node leads again soon, the handover has failed, or the voter is not as healthy as it seems.
            wait = PRIORITY.backoff_max.limit(2 * wait).max(wait);
            last_handover = Moment::now();
            preference = None;
        }
    }

    /// The healthy voter with the highest priority, if that is above this leader's.
    fn preferred_voter(&self) -> Option<NodeId> {
        let own_priority = self.ctx.config.leader_priority;
        if self.life.is_stopping() || self.tracker.members().values().all(|peer| peer.leader_priority <= own_priority) {
            return None;
        }
        let latency_max = self.tracker.leading_latency()?.max(SLOW_SYNC);
        let progress = self.ctx.consensus.progress();
        let has_caught_up =
            |id: NodeId| progress.committed_lag(id).is_some_and(|lag| lag <= MEMBERSHIP.caught_up_entries.get());
        // A voter that the next leader does not reach would stop serving.
        let reachable_voters = self.tracker.reachable_voters();
        let is_healthy = |peer: &PeerState| {
            let has_problem = peer.disk_full || peer.leader_unreachable || peer.diverged_at.is_some();
            let is_connected = peer.reachable && peer.reachable_voters >= reachable_voters;
            let is_fast = peer.leading_latency <= latency_max && peer.recurring_pause.is_zero();
            is_connected && !has_problem && is_fast
        };
        let members = progress.members();
        let peers = self.tracker.members();
        let voters = members.voters().filter_map(|id| Some((id, peers.get(&id)?)));
        let fit =
            voters.filter(|(id, peer)| peer.leader_priority > own_priority && is_healthy(peer) && has_caught_up(*id));
        fit.max_by_key(|(_, peer)| peer.leader_priority).map(|(id, _)| id)
    }

    /// Whether an operator has recently made this node the leader of `term`.
    fn is_held(&self, term: u64) -> bool {
        self.tracker.chosen_for(term).is_some_and(|age| !PRIORITY.operator_hold.is_reached_by(age))
    }
}
