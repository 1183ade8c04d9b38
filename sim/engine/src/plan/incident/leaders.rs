//! Incidents that involve deposed leaders and elections.

use std::ops::Range;

use super::IncidentBuilder;
use crate::plan::choice::some_nodes;
use crate::plan::{DiskFault, FaultSpec, MemberFault, Place, Rot, Victim};
use crate::platform::FileClass;

impl IncidentBuilder<'_> {
    /// A leader stops receiving messages, and soon cannot send any either. When it returns, the others have a new
    /// leader, and the responses that it missed arrive.
    pub(super) fn deposed_leader(&mut self, time: Range<u64>) {
        if self.rng.chance(600) {
            self.purges_soon();
        }
        self.setup.heartbeat_ms = 50;
        let cut_off = time.start + self.rng.skewed(2, 400);
        // Before a waiting client times out, and usually before the leader drops its old connections.
        let end = time.start
            + if self.rng.chance(700) { self.rng.between(1_450, 1_950) } else { self.rng.between(1_200, 2_400) };
        self.add(time.start..end, FaultSpec::LeaderHalfDeaf(false));
        self.add(cut_off..end, FaultSpec::IsolateLeader);
        // Before the fault, while the leader can still send, and just before it returns under a new leader.
        let before = time.start - self.rng.below(20);
        let reachable = time.start + self.rng.below(cut_off - time.start);
        let late = [end - self.rng.between(150, 600), end - self.rng.between(20, 300), end - self.rng.below(100)];
        self.busy_at([before, reachable, late[0], late[1], late[2]]);
        self.workload.read_per_mille = self.rng.between(300, 600) as u32;
        self.exclusive_per_mille = 700;
        // By then the old leader has uncommitted entries, perhaps more than the snapshot that it receives covers.
        if self.rng.chance(300) {
            self.crash_while_installing(Victim::Leader, time.start);
        }
    }

    /// A leader transfers the leadership, and soon leads again. Meanwhile a follower with a slow log is unreachable.
    /// That follower then responds to the earlier requests, on the connection that also carries the new ones.
    pub(super) fn transfer_and_back(&mut self, time: Range<u64>) {
        self.purges_soon();
        self.setup.heartbeat_ms = 50;
        let [leader, follower, other] = self.three_nodes();
        let begins = time.start + 400;
        self.add(time.start..time.start, FaultSpec::Member(MemberFault::Transfer(leader)));
        let victim = Victim::Node(follower);
        let ms = self.rng.between(30, 150);
        self.add(
            begins - 100..begins + 2_000,
            FaultSpec::Disk(DiskFault::SlowSyncs { victim, class: FileClass::Segment, ms }),
        );
        self.add(begins..begins, FaultSpec::Member(MemberFault::Transfer(other)));
        // Not before the transfer, which needs contact with all nodes.
        let stalls = begins + self.rng.between(2, 40);
        // Too short for the connection to time out.
        let for_ms = self.rng.between(400, 1_200);
        self.add(stalls..stalls + for_ms, FaultSpec::Stall(leader, follower));
        let back = begins + self.rng.between(100, 300);
        self.add(back..back, FaultSpec::Member(MemberFault::Transfer(leader)));
        self.busy_at([begins - 20, begins + 150, begins + 350]);
    }

    /// Machines on one host are suspended together: they are unreachable, and their clocks have jumped when they
    /// resume.
    pub(super) fn jumping_clocks(&mut self, time: Range<u64>) {
        let count = self.rng.between(u64::from(self.nodes / 2 + 1), u64::from(self.nodes) - 1) as u32;
        let side = some_nodes(self.rng, self.nodes, count);
        let at = time.start + self.rng.below(100);
        for node in &side {
            let step_ms = self.rng.between(500, 5_000);
            let at = at + self.rng.skewed(0, 50);
            self.add(at..at, FaultSpec::ClockStep(Victim::Node(*node), step_ms));
        }
        self.add(time, FaultSpec::Partition(side));
    }

    /// The leader is cut off, and the possible winner of the next election is lost, perhaps permanently. The others may
    /// lose power, too.
    pub(super) fn lost_election(&mut self, time: Range<u64>) {
        let begins = time.start;
        let beat = self.setup.heartbeat_ms;
        self.add(begins..time.end.max(begins + 40 * beat), FaultSpec::IsolateLeader);
        let over = begins + self.rng.between(10 * beat, 25 * beat);
        let is_far = self.rng.chance(500);
        let is_slow = self.rng.chance(500);
        if is_far {
            let latency_ms = self.rng.between(20, 2 * beat);
            self.add(begins + 2 * beat..over + 5 * beat, FaultSpec::Latency(latency_ms));
        }
        let mut victims = some_nodes(self.rng, self.nodes, self.nodes - 1);
        let winner = Victim::Node(victims.remove(self.rng.below(victims.len() as u64) as usize));
        let pick = self.rng.next();
        let lost = DiskFault::Rot { victim: winner, place: Place::Log, rot: Rot::NoiseSector, pick, power: true };
        let lost = if self.rng.chance(700) { FaultSpec::Disk(lost) } else { FaultSpec::PowerLoss(winner) };
        self.add(over..over + 2_000, lost);
        let all_crash = self.rng.chance(500);
        for victim in victims.into_iter().map(Victim::Node) {
            if is_slow {
                let factor = self.rng.between(3, 20);
                self.add(begins + 5 * beat..over + beat, FaultSpec::Disk(DiskFault::Slow { victim, factor }));
            }
            if all_crash {
                let at = over + self.rng.skewed(0, 100);
                let down = at..at + self.rng.skewed(50, 2_000);
                self.add(down, FaultSpec::PowerLoss(victim));
            }
        }
    }
}
