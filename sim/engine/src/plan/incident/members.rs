//! Incidents in which the membership changes during another fault.

use std::ops::Range;

use super::IncidentBuilder;
use crate::plan::{DiskFault, FaultSpec, MemberFault, Victim};
use crate::platform::FileClass;

impl IncidentBuilder<'_> {
    /// While a leader is cut off, another node loses its disk and is replaced by the others. The replacement also
    /// contacts the former leader, whose slow log delays learning that it was deposed.
    pub(super) fn replace_in_partition(&mut self, time: Range<u64>) {
        if self.nodes < 5 {
            // With three nodes, the others would have no quorum.
            return self.deposed_leader(time);
        }
        self.setup.heartbeat_ms = 50;
        // A joining node sends its first request to the first node.
        let leader = 1;
        let node = self.rng.between(2, u64::from(self.nodes)) as u32;
        let begins = time.start + 400;
        self.add(time.start..time.start, FaultSpec::Member(MemberFault::Transfer(leader)));
        let victim = Victim::Node(leader);
        let class = FileClass::Segment;
        let ms = self.rng.between(50, 800);
        let lost = begins + self.rng.between(0, 600);
        let replaced = lost + self.rng.between(10, 500);
        let end = replaced + self.rng.between(300, 1_800);
        self.add(begins..end + 1_000, FaultSpec::Disk(DiskFault::SlowSyncs { victim, class, ms }));
        let kind = match self.rng.below(3) {
            0 => FaultSpec::Clog(leader),
            _ => FaultSpec::Partition(vec![leader]),
        };
        self.add(begins..end, kind);
        self.add(lost..lost + 10, FaultSpec::Disk(DiskFault::Wipe { victim: Victim::Node(node) }));
        self.add(replaced..replaced + 10, FaultSpec::Member(MemberFault::Replace(node)));
    }

    /// An in-memory node restarts repeatedly while its admission or promotion is slow or impossible. Requests from its
    /// earlier identities are still in flight when it joins under the new one.
    pub(super) fn repeated_join(&mut self, time: Range<u64>) {
        self.setup.memory = true;
        let node = self.node();
        match self.rng.below(5) {
            0 => self.add(time.clone(), FaultSpec::IsolateLeader),
            1 => self.add(time.clone(), FaultSpec::Pause(Victim::Leader)),
            _ => {
                let latency_ms = self.rng.between(20, 300);
                self.add(time.start..time.end + 1_500, FaultSpec::Latency(latency_ms));
            }
        }
        for _ in 0..self.rng.between(3, 8) {
            let at = self.within(&time);
            let down = at..at + self.rng.skewed(5, 300);
            self.add(down, FaultSpec::Kill(Victim::Node(node)));
        }
    }

    /// An in-memory node that has the addresses of the others crashes repeatedly, soon after each start. It reaches
    /// only one peer, and the leader cannot reach it: each generation leaves a request that this peer has forwarded.
    pub(super) fn crash_loop(&mut self, time: Range<u64>) {
        self.setup.memory = true;
        let node = self.rng.between(2, u64::from(self.nodes)) as u32;
        let others: Vec<u32> = (2..=self.nodes).filter(|other| *other != node).collect();
        let leader = others[self.rng.below(others.len() as u64) as usize];
        // From then on the node requests admission at once, starting with the first node.
        let back = time.start + self.rng.skewed(1, 200);
        self.add(time.start..back, FaultSpec::Member(MemberFault::Remove(Victim::Node(node))));
        let begins = back + self.rng.between(500, 1_200);
        self.add(begins - 300..begins - 300, FaultSpec::Member(MemberFault::Transfer(leader)));
        let end = begins + self.rng.between(2_000, 5_000);
        for other in others {
            self.add(begins..end, FaultSpec::Link(node, other));
        }
        let mut at = begins + self.rng.between(1, 100);
        for _ in 0..self.rng.between(2, 6) {
            let up = at + self.rng.skewed(2, 60);
            self.add(at..up, FaultSpec::Kill(Victim::Node(node)));
            at = up + self.rng.between(20, 400);
        }
    }
}
