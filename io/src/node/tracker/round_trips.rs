//! The round trips that pings have measured, from which timeouts are derived.

use std::time::Duration;

use super::{PING_TIMEOUT, PeerState, PeerTracker};

impl PeerTracker {
    /// The longest round trip to a member that has responded to its last ping.
    pub(crate) fn longest_round_trip(&self) -> Duration {
        self.members().values().filter_map(|peer| peer.round_trip).max().unwrap_or_default()
    }

    /// The same for this node and all those members together.
    pub(crate) fn longest_known_round_trip(&self) -> Duration {
        let with_theirs = |peer: &PeerState| Some(peer.round_trip?.max(peer.longest_round_trip));
        self.members().values().filter_map(with_theirs).max().unwrap_or_default()
    }

    /// Derives the [round trip](crate::node::context::NodeContext::round_trip) of this node's timeouts from the last
    /// pings. A distant voter that no election needs does not count.
    pub(crate) fn adapt_round_trip(&self) {
        let own = self.ctx.node_id();
        let leader = self.ctx.consensus.leader().filter(|leader| *leader != own);
        // The first heartbeat of a distant candidate arrives a round trip after this node's vote.
        let candidate = self.ctx.log.vote().map(|vote| vote.node);
        let members = self.ctx.consensus.members();
        let peers = self.members();
        let latency = |id| if id == own { Some(VoterLatency::default()) } else { VoterLatency::of(peers.get(&id)?) };
        let voters: Vec<_> = members.voters().filter(|id| Some(*id) != leader).filter_map(latency).collect();
        let to_quorum = quorum_round_trip(&voters, members.voters().count() / 2 + 1);
        let to_leader = leader.into_iter().chain(candidate).filter_map(latency).map(|it| it.round_trip).max();
        let longest = to_quorum.max(to_leader).unwrap_or_default();
        self.ctx.set_round_trip(with_pause(longest, self.ctx.pauses.recurring()));
    }
}

/// What delays a voter's response to a request for its vote.
#[derive(Clone, Copy, Default)]
struct VoterLatency {
    round_trip: Duration,
    sync: Duration,
}

impl VoterLatency {
    /// `None` if the last ping failed.
    fn of(peer: &PeerState) -> Option<Self> {
        let round_trip = with_pause(peer.round_trip?, peer.recurring_pause);
        Some(Self { round_trip, sync: peer.disk.map_or(Duration::ZERO, |disk| disk.expected()) })
    }
}

/// A ping may not measure a recurring pause: it follows the last response after a fixed time, so it can always arrive
/// as the pause ends. A leader whose pauses outlast a ping is replaced rather than waited for.
fn with_pause(round_trip: Duration, pause: Duration) -> Duration {
    if pause <= PING_TIMEOUT { round_trip.max(pause) } else { round_trip }
}

/// The round trip to the closest `quorum` voters, or to all if there are fewer. An election waits only for the fastest
/// disks that form a quorum, so a voter with a slower one is more distant by the difference.
fn quorum_round_trip(voters: &[VoterLatency], quorum: usize) -> Option<Duration> {
    let of_quorum = |mut latencies: Vec<Duration>| {
        latencies.sort_unstable();
        latencies.get(quorum - 1).or(latencies.last()).copied()
    };
    let sync = of_quorum(voters.iter().map(|voter| voter.sync).collect())?;
    of_quorum(voters.iter().map(|voter| voter.round_trip + voter.sync.saturating_sub(sync)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each voter is given as its round trip and its sync latency, in milliseconds.
    fn round_trip_ms(voters: &[(u64, u64)], quorum: usize) -> Option<u128> {
        let ms = Duration::from_millis;
        let latency = |(round_trip, sync): &(u64, u64)| VoterLatency { round_trip: ms(*round_trip), sync: ms(*sync) };
        quorum_round_trip(&Vec::from_iter(voters.iter().map(latency)), quorum).map(|it| it.as_millis())
    }

    #[test]
    fn distant_voter_counts_only_if_it_is_needed() {
        assert_eq!(round_trip_ms(&[(0, 0), (1, 5), (600, 5)], 2), Some(1));
        assert_eq!(round_trip_ms(&[(0, 0), (600, 5)], 2), Some(600));
        assert_eq!(round_trip_ms(&[(0, 0), (600, 5)], 3), Some(600));
        assert_eq!(round_trip_ms(&[], 2), None);
    }

    #[test]
    fn close_voter_with_a_slower_disk_does_not_replace_a_distant_one() {
        assert_eq!(round_trip_ms(&[(0, 0), (1, 60_000), (600, 5)], 2), Some(600));
        assert_eq!(round_trip_ms(&[(0, 0), (1, 305), (600, 5)], 2), Some(301));
    }

    #[test]
    fn pause_extends_the_round_trip_unless_it_is_too_long() {
        let ms = Duration::from_millis;
        assert_eq!([0, 900, 3_000].map(|pause| with_pause(ms(9), ms(pause))), [ms(9), ms(900), ms(9)]);
    }

    #[test]
    fn slow_disks_alone_do_not_extend_the_round_trip() {
        assert_eq!(round_trip_ms(&[(0, 0), (1, 1_500), (2, 60_000)], 2), Some(1));
    }
}
