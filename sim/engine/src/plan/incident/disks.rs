//! Incidents that involve disks, and the snapshots that a lagging node needs.

use std::ops::Range;

use super::IncidentBuilder;
use crate::plan::choice::two_nodes;
use crate::plan::{DiskFault, FaultSpec, Place, Rot, Victim};
use crate::platform::FileClass;

impl IncidentBuilder<'_> {
    /// A node needs a snapshot, and its first attempt to install it fails.
    pub(super) fn failed_install(&mut self, time: Range<u64>) {
        self.purges_soon();
        let node = self.node();
        let back = time.end;
        let starts = self.take_offline(node, time);
        for _ in 0..self.rng.between(1, 2) {
            if starts {
                self.crash_while_installing_after_start(Victim::Node(node), back - 1)
            } else {
                self.crash_while_installing(Victim::Node(node), back - 1)
            }
        }
    }

    /// The entries that a node lacks have left the others' caches, and are corrupted on disk before they are read.
    pub(super) fn corrupt_catch_up(&mut self, time: Range<u64>) {
        self.setup.snapshot_every_entries = self.rng.between(200, 2_000);
        self.setup.cache_bytes = self.rng.below(300) as usize;
        let (away, other) = two_nodes(self.rng, self.nodes);
        self.take_offline(away, time.clone());
        let victim = if self.rng.chance(700) { Victim::Leader } else { Victim::Node(other) };
        for _ in 0..self.rng.between(1, 6) {
            let rot = [Rot::Bit, Rot::Bits, Rot::NoiseSector][self.rng.below(3) as usize];
            let pick = self.rng.next();
            let at = self.within(&time);
            let kind = FaultSpec::Disk(DiskFault::Rot { victim, place: Place::RunningLog, rot, pick, power: false });
            self.add(at..at, kind);
        }
    }

    /// A node's disk is full until the others have purged the entries that it lacks.
    pub(super) fn full_and_behind(&mut self, time: Range<u64>) {
        self.purges_soon();
        let victim = Victim::Node(self.node());
        let room_kib = self.rng.skewed(0, 100);
        let kind = FaultSpec::Disk(DiskFault::Full { victim, room_kib, restart: self.rng.chance(150) });
        self.add(time, kind);
    }

    /// The quorum depends on a follower with a slow disk, which loses power.
    pub(super) fn slow_follower(&mut self, time: Range<u64>) {
        let (slow, away) = two_nodes(self.rng, self.nodes);
        let victim = Victim::Node(slow);
        if self.rng.chance(500) {
            self.purges_soon();
        }
        let kind = if self.rng.chance(600) {
            FaultSpec::Disk(DiskFault::Slow { victim, factor: self.rng.between(5, 40) })
        } else {
            FaultSpec::DiskStall(victim)
        };
        self.add(time.clone(), kind);
        self.take_offline(away, time.start.saturating_sub(100)..time.end);
        let at = self.within(&time);
        let down = at..at + self.rng.skewed(50, 1_000);
        self.add(down, FaultSpec::PowerLoss(victim));
    }

    /// Slows the syncs of one file class on a node, from the start of `time` until some time after its end.
    fn slow_syncs(&mut self, time: &Range<u64>, victim: Victim, class: FileClass, ms: u64) {
        let slow = time.start..time.end + self.rng.between(500, 3_000);
        self.add(slow, FaultSpec::Disk(DiskFault::SlowSyncs { victim, class, ms }));
    }

    /// A node with a slow log was offline and needs a snapshot. Its store has the snapshot long before its log has the
    /// preceding entries or any record of it. The node may crash during the installation.
    pub(super) fn slow_log_offline(&mut self, time: Range<u64>) {
        self.purges_soon();
        let node = self.node();
        let ms = self.rng.between(1_000, 2_500);
        let gone = self.slow_and_offline(&time, node, ms);
        // When the node returns, its log still lacks what it received just before. The rest comes as a snapshot.
        let moments = [gone.start - 20, self.within(&gone), gone.end - 100];
        self.busy_at(moments);
        if self.rng.chance(300) {
            self.crash_while_installing(Victim::Node(node), time.start);
        }
    }

    /// Like `slow_log_offline`, but the node had received little before, so its log is complete. Its store is corrupted
    /// soon after it has installed the snapshot, and is rebuilt from the log.
    pub(super) fn slow_log_corrupt(&mut self, time: Range<u64>) {
        let node = self.node();
        let ms = self.rng.between(300, 2_500);
        let victim = Victim::Node(node);
        let gone = self.slow_and_offline(&time, node, ms);
        self.setup.snapshot_every_entries = self.rng.between(6, 16);
        self.setup.keep_entries = self.rng.below(2);
        // No node's snapshot has an earlier write.
        self.workload.bursts_ms.retain(|burst| *burst > gone.start);
        let moments = [self.within(&gone), self.within(&gone), self.within(&gone)];
        self.busy_at(moments);
        // The time of the installation is unknown: first the leader must reach the node, and the node's log must
        // persist the new vote.
        for _ in 0..self.rng.between(1, 3) {
            let at = gone.end + self.rng.between(20, 1_800);
            let rot = [Rot::NoiseSector, Rot::LostWrite, Rot::LostWrite][self.rng.below(3) as usize];
            let pick = self.rng.next();
            let down = at..at + self.rng.skewed(5, 500);
            self.add(down, FaultSpec::Disk(DiskFault::Rot { victim, place: Place::Store, rot, pick, power: true }));
        }
    }

    /// Slows a node's log, and cuts the node off for a part of that time, which is returned.
    fn slow_and_offline(&mut self, time: &Range<u64>, node: u32, ms: u64) -> Range<u64> {
        self.setup.heartbeat_ms = 50;
        self.slow_syncs(time, Victim::Node(node), FileClass::Segment, ms);
        let away = time.start + self.rng.skewed(20, 1_000);
        let back = away + self.rng.between(300, 2_000);
        // Messages to the node are lost rather than delayed, so the leader probes the node's log again.
        for other in (1..=self.nodes).filter(|other| *other != node) {
            self.add(away..away, FaultSpec::Reset(node, other));
        }
        let kind = if self.rng.chance(500) { FaultSpec::Clog(node) } else { FaultSpec::Partition(vec![node]) };
        self.add(away..back, kind);
        away..back
    }

    /// A leader with a slow log is cut off, and keeps accepting entries that it cannot commit. When it returns it needs
    /// a snapshot that covers other entries at the same indexes, and may crash while it installs it.
    pub(super) fn slow_log_leader(&mut self, time: Range<u64>) {
        self.purges_soon();
        self.setup.heartbeat_ms = 50;
        let ms = self.rng.skewed(50, 2_500);
        self.slow_syncs(&time, Victim::Leader, FileClass::Segment, ms);
        let end = time.start + self.rng.between(900, 2_500);
        self.add(time.start..end, FaultSpec::IsolateLeader);
        let early = time.start + self.rng.between(1, 100);
        let later = end - self.rng.between(0, 400);
        self.busy_at([early, later]);
        self.crash_clients_often();
        match self.rng.below(4) {
            0 => {}
            1 => self.crash_while_installing(Victim::Leader, time.start),
            _ => self.crash_after_installing(Victim::Leader, time.start),
        }
    }

    /// A follower with a slow log responds so late that it is sent snapshots of entries that it already has, or nearly
    /// has. Then it loses power.
    pub(super) fn slow_log_follower(&mut self, time: Range<u64>) {
        self.purges_soon();
        let victim = Victim::Node(self.node());
        let ms = self.rng.between(100, 1_500);
        self.slow_syncs(&time, victim, FileClass::Segment, ms);
        let moments = [time.start + self.rng.below(100), self.within(&time), self.within(&time)];
        self.busy_at(moments);
        for _ in 0..self.rng.between(1, 3) {
            let at = self.within(&time);
            let down = at..at + self.rng.skewed(5, 500);
            self.add(down, FaultSpec::PowerLoss(victim));
        }
    }

    /// A store commits continuously and slowly, and its node loses power repeatedly.
    pub(super) fn busy_store(&mut self, time: Range<u64>) {
        self.purges_soon();
        let victim = Victim::Node(self.node());
        let ms = self.rng.between(5, 150);
        self.slow_syncs(&time, victim, FileClass::Store, ms);
        let moments = [self.within(&time), self.within(&time), self.within(&time)];
        self.busy_at(moments);
        for _ in 0..self.rng.between(3, 6) {
            let at = self.within(&time);
            let down = at..at + self.rng.skewed(5, 300);
            self.add(down, FaultSpec::PowerLoss(victim));
        }
    }
}
