//! Disks that are full, slow or corrupt just when a node depends on them.

use quorate_sim::plan::{DiskFault, FaultSpec, Place, Rot, Victim, Workload};
use quorate_sim::platform::FileClass;

use super::{NODES, READY_MS, Situation, all_nodes, every};
use crate::workload::features::Feature::{Archive, Backups, Rest};

/// Disks fill while the logs hold more than the reserve, and clients ask for backups.
pub(super) fn full_with_long_log(it: &mut Situation) {
    it.plan.setup.snapshot_every_entries = it.rng.between(10, 30);
    it.plan.setup.keep_entries = 200;
    it.knob("durable_wait.disk_full_timeout", 0, 400);
    let padding_bytes = it.padding_bytes(14_000, 20_000);
    let bursts_ms = every(550, READY_MS, 4);
    let workload =
        Workload { clients: 6, bursts_ms, burst_ops: 6, read_per_mille: 200, padding_bytes, ..Workload::default() };
    it.clients(&[Rest, Backups], workload);
    for victim in all_nodes().take(it.any_node() as usize) {
        let at_ms = READY_MS + it.rng.between(1_000, 1_100);
        fill(it, victim, at_ms, 2_500);
    }
}

/// The leader is lost while all disks are full, so a node with a full disk must campaign.
pub(super) fn full_without_leader(it: &mut Situation) {
    it.plan.setup.snapshot_every_entries = 10;
    it.knob("leadership.full_disk_timeouts", 2, 3);
    let bursts_ms = every(1_400, READY_MS + 100, 2);
    let workload = Workload { clients: 4, bursts_ms, burst_ops: 8, padding_bytes: 10_000, ..Workload::default() };
    it.clients(&[Rest], workload);
    for victim in all_nodes() {
        fill(it, victim, READY_MS, 4_000);
    }
    let at_ms = READY_MS + it.rng.between(500, 1_500);
    it.fault(at_ms, 2_500, FaultSpec::Kill(Victim::Leader));
}

/// The writes of a follower commit, but it neither gets their responses nor applies them. When it retries them, the
/// disks of the others are full.
pub(super) fn full_before_a_retry(it: &mut Situation) {
    it.plan.setup.segment_kib = 32;
    it.knob("config.writes_in_flight_max", 8, 32);
    let bursts_ms = every(500, READY_MS, 3);
    let padding_bytes = it.padding_bytes(6_000, 10_000);
    let workload =
        Workload { clients: 10, bursts_ms, burst_ops: 3, read_per_mille: 0, padding_bytes, ..Workload::default() };
    it.clients(&[Rest], workload);
    let follower = Victim::Node(it.rng.between(2, NODES.into()) as u32);
    it.fault(READY_MS - 10, 3_500, FaultSpec::DiskStall(follower));
    it.fault(READY_MS - 10, 2_000, FaultSpec::DelayedResponses(Victim::Leader));
    let at_ms = READY_MS + it.rng.between(1, 15);
    for victim in all_nodes().filter(|victim| *victim != follower) {
        fill(it, victim, at_ms, 3_500);
    }
}

/// Overwrites keep the stores rewriting in slow steps, and their disks fill repeatedly.
pub(super) fn full_during_rewrite(it: &mut Situation) {
    it.plan.setup.snapshot_every_entries = 3;
    it.plan.setup.keep_entries = 2;
    let workload = Workload {
        keys: 20,
        bursts_ms: every(1_500, READY_MS, 3),
        burst_ops: 18,
        pause_ms_max: 150,
        read_per_mille: 0,
        padding_bytes: it.padding_bytes(4_000, 8_000),
        ..Workload::default()
    };
    it.clients(&[Rest], workload);
    for victim in all_nodes() {
        let ms = it.rng.between(10, 40);
        it.disk_fault(READY_MS, 5_000, DiskFault::SlowSyncs { victim, class: FileClass::Store, ms });
        for earliest_ms in every(1_500, READY_MS + 1_000, 3) {
            let at_ms = earliest_ms + it.rng.below(500);
            fill(it, victim, at_ms, 400);
        }
    }
}

/// A commit takes longer than a backup waits for it.
pub(super) fn slow_commit_during_backup(it: &mut Situation) {
    it.knob("durable_wait.timeout", 2_000, 2_400);
    let workload = Workload { clients: 5, bursts_ms: vec![READY_MS + 100], burst_ops: 15, ..Workload::default() };
    it.clients(&[Rest, Backups], workload);
    for victim in all_nodes() {
        let ms = it.rng.between(500, 2_500);
        it.disk_fault(READY_MS, 4_000, DiskFault::SlowSyncs { victim, class: FileClass::Store, ms });
    }
}

/// A store loses a write, and its node loses power before another commit can hide that.
pub(super) fn lost_write_before_power_loss(it: &mut Situation) {
    it.plan.setup.snapshot_every_entries = 3;
    let bursts_ms = every(500, READY_MS, 9);
    let victim = Victim::Node(it.any_node());
    for burst_ms in &bursts_ms {
        // Either the commits of the burst or those of the restart lose the write.
        let at_ms = burst_ms + if it.rng.chance(500) { 0 } else { it.rng.between(210, 250) };
        let nth = it.rng.between(1, 6) as u32;
        it.disk_fault(at_ms, 0, DiskFault::LoseWrite { victim, elsewhere: false, nth });
        it.fault(burst_ms + 200, 20, FaultSpec::PowerLoss(victim));
    }
    let workload = Workload { clients: 2, keys: 30, bursts_ms, burst_ops: 3, read_per_mille: 0, ..Workload::default() };
    it.clients(&[Rest], workload);
}

/// A node with a corrupt store pulls a large state over a slow link, which breaks repeatedly.
pub(super) fn interrupted_rebuild(it: &mut Situation) {
    const CORRUPT_MS: u64 = READY_MS + 1_200;
    it.plan.setup.snapshot_every_entries = 10;
    it.plan.setup.keep_entries = 2;
    it.plan.setup.store_cache_bytes = 0;
    it.knob("rebuild.resume_timeout", 0, 500);
    it.knob("snapshot.chunk_bytes", 2_000, 4_000);
    let workload = Workload {
        clients: 4,
        keys: 24,
        bursts_ms: vec![READY_MS, CORRUPT_MS + 200],
        burst_ops: 12,
        read_per_mille: 200,
        delete_per_mille: 0,
        padding_bytes: it.padding_bytes(10_000, 16_000),
        ..Workload::default()
    };
    it.clients(&[Rest], workload);
    let node = it.any_node();
    let victim = Victim::Node(node);
    // Most blocks belong to values, whose corruption the node finds only when it reads them.
    for _ in 0..24 {
        let pick = it.rng.next();
        let rot = DiskFault::Rot { victim, place: Place::Store, rot: Rot::NoiseSector, pick, power: true };
        it.disk_fault(CORRUPT_MS, 100, rot);
    }
    let kib_per_s = it.rng.between(80, 120);
    it.fault(CORRUPT_MS, 4_500, FaultSpec::SlowLink(node, kib_per_s));
    let partition_ms = CORRUPT_MS + it.rng.between(1_000, 2_000);
    // In some runs the transfer times out, and no reset may end it before.
    let times_out = it.rng.chance(400);
    if times_out {
        it.knob("config.snapshot_silence_ms", 1_500, 1_500);
    }
    it.fault(partition_ms, if times_out { 1_800 } else { 1_200 }, FaultSpec::Partition(vec![node]));
    for at_ms in every(700, CORRUPT_MS + 700, 5).into_iter().filter(|at_ms| !times_out || *at_ms < partition_ms) {
        for peer in (1..=NODES).filter(|peer| *peer != node) {
            it.fault(at_ms, 0, FaultSpec::Reset(peer, node));
        }
    }
}

/// A running node's log is corrupted when it has several segments. The scrubber finds that while the store, whose
/// commits are slow, lacks their entries, and the node may lose power. Or only the pass after the faults finds it.
/// The archive may need the same entries.
pub(super) fn corrupt_older_segment(it: &mut Situation) {
    const CORRUPT_MS: u64 = READY_MS + 800;
    it.plan.setup.segment_kib = 32;
    it.plan.setup.snapshot_every_entries = 2_000;
    it.plan.setup.keep_entries = 200;
    let padding_bytes = it.padding_bytes(4_000, 8_000);
    let workload = Workload {
        clients: 3,
        bursts_ms: vec![READY_MS],
        burst_ops: 6,
        read_per_mille: 0,
        padding_bytes,
        ..Workload::default()
    };
    it.clients(&[Rest], workload);
    let victim = Victim::Node(it.any_node());
    let pick = it.rng.next();
    let rot = DiskFault::Rot { victim, place: Place::RunningLog, rot: Rot::Bit, pick, power: false };
    it.disk_fault(CORRUPT_MS, 0, rot);
    if it.rng.chance(500) {
        const SCRUB_MS: u64 = CORRUPT_MS + 200;
        it.knob("scrub.first_pass_after", SCRUB_MS, SCRUB_MS);
        let ms = it.rng.between(100, 600);
        it.disk_fault(READY_MS, 3_000, DiskFault::SlowSyncs { victim, class: FileClass::Store, ms });
        let at_ms = SCRUB_MS + it.rng.between(100, 1_500);
        it.fault(at_ms, 100, FaultSpec::PowerLoss(victim));
    } else if it.rng.chance(700) {
        // The corrupt segment is then the newest, which has the last archived entry too.
        let workload = Workload { padding_bytes: 0, ..it.plan.workload.clone() };
        it.plan.setup.segment_kib = 128;
        it.clients(&[Rest, Archive], workload);
    }
}

fn fill(it: &mut Situation, victim: Victim, at_ms: u64, for_ms: u64) {
    let room_kib = it.rng.below(12);
    it.disk_fault(at_ms, for_ms, DiskFault::Full { victim, room_kib, restart: false });
}
