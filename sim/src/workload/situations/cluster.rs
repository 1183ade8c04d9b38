//! Nodes that stop, leave or lose their quorum while clients wait for them.

use quorate_sim::plan::{DiskFault, FaultSpec, MemberFault, Victim, Workload};
use quorate_sim::platform::FileClass;

use super::{NODES, READY_MS, Situation, all_nodes, every};
use crate::workload::features::Feature::{Archive, Elections, Grpc, History, Locks, Maintenance, Rest, Watches};

/// A leader is asked to stop when it can neither commit its writes nor close its log.
pub(super) fn stop_with_stalled_disk(it: &mut Situation) {
    it.knob("stop.drain_timeout", 500, 800);
    it.knob("stop.step_timeout", 500, 800);
    it.knob("leadership.transfer_timeout", 300, 500);
    it.clients(&[Rest], Workload { clients: 6, bursts_ms: vec![READY_MS], burst_ops: 20, ..Workload::default() });
    let at_ms = READY_MS + it.rng.between(5, 40);
    // The shorter stalls end during the stop.
    let stall_ms = it.rng.between(1_500, 4_500);
    it.fault(at_ms, stall_ms, FaultSpec::DiskStall(Victim::Leader));
    it.fault(at_ms + 10, 1_500, FaultSpec::IsolateLeader);
    it.fault(at_ms + 40, 4_500, FaultSpec::Member(MemberFault::Restart(Victim::Leader)));
}

/// A member is removed while it has slow writes in flight.
pub(super) fn removal_during_writes(it: &mut Situation) {
    it.plan.setup.sync_us_max = it.rng.between(20_000, 50_000);
    it.knob("member_changes.removal_grace", 10, 15);
    let bursts_ms = vec![READY_MS];
    let workload = Workload { clients: 10, bursts_ms, burst_ops: 15, read_per_mille: 0, ..Workload::default() };
    it.clients(&[Rest], workload);
    let victim = if it.rng.chance(500) { Victim::Leader } else { Victim::Node(it.any_node()) };
    // The writes must outlast the time that a removed leader takes to transfer the leadership.
    for victim in all_nodes() {
        it.disk_fault(READY_MS - 10, 1_020, DiskFault::SlowSyncs { victim, class: FileClass::Segment, ms: 150 });
    }
    it.fault(READY_MS + 10, 1_000, FaultSpec::Member(MemberFault::Remove(victim)));
}

/// Each process commits a few new keys, and so leaves a short value file.
pub(super) fn restarts_between_writes(it: &mut Situation) {
    it.plan.setup.snapshot_every_entries = 3;
    it.knob("store_gc.short_files_max", 3, 4);
    let bursts_ms = every(1_500, READY_MS, 5);
    for burst_ms in &bursts_ms {
        it.fault(burst_ms + 700, 20, FaultSpec::KillAll);
    }
    let workload = Workload {
        clients: 2,
        keys: 200,
        bursts_ms,
        burst_ops: 3,
        read_per_mille: 0,
        padding_bytes: 100,
        ..Workload::default()
    };
    it.clients(&[Rest], workload);
}

/// Clients keep watching, and ask for health reports, while no node has a leader.
pub(super) fn watchers_without_quorum(it: &mut Situation) {
    it.knob("watch.leaderless_checks_max", 2, 2);
    // The read of a health report outlasts the handler of the query.
    it.knob("fanout_handlers.timeout", 560, 590);
    it.knob("fanout.health_probe_timeout", 600, 700);
    let workload = Workload { clients: 10, bursts_ms: every(1_100, READY_MS, 2), burst_ops: 8, ..Workload::default() };
    it.clients(&[Rest, Grpc, Watches, Maintenance], workload);
    isolate_all(it);
}

/// Clients give up waiting for a lock while no node can remove their entries.
pub(super) fn waiters_without_quorum(it: &mut Situation) {
    it.knob("lock.dequeue_attempts", 1, 1);
    it.knob("lock.retry_grace", 1, 200);
    let workload = Workload { clients: 10, bursts_ms: vec![READY_MS], burst_ops: 12, ..Workload::default() };
    it.clients(&[Rest, Grpc, Locks], workload);
    isolate_all(it);
}

/// A leader is suspended with writes that it has not archived, for longer than a restore to a time may lag. It then
/// reaches the bucket before it learns of its successor.
pub(super) fn suspended_archiver(it: &mut Situation) {
    // The first writes of the burst grant leases, and so change no revision.
    let at_ms = READY_MS + it.rng.between(4, 20);
    let pause_ms = it.rng.between(8_000, 12_000);
    let bursts_ms = vec![READY_MS, READY_MS + 2_000];
    let workload = Workload { clients: 6, bursts_ms, burst_ops: 3, read_per_mille: 0, ..Workload::default() };
    it.clients(&[Grpc, History, Elections, Archive], workload);
    it.fault(at_ms, pause_ms + 2_000, FaultSpec::IsolateLeader);
    it.fault(at_ms + 1, pause_ms, FaultSpec::Pause(Victim::Leader));
}

/// Cuts all links during the first burst, for longer than a request waits.
fn isolate_all(it: &mut Situation) {
    it.knob("leadership.contact_timeouts", 2, 2);
    let at_ms = READY_MS + it.rng.between(100, 300);
    it.fault(at_ms, 5_000, FaultSpec::Partition(vec![1]));
    it.fault(at_ms, 5_000, FaultSpec::Link(2, 3));
}

/// A follower is cut off from the responses to its forwarded writes. Its sockets are full, so its connections close
/// with frames that were sent and others that were not.
pub(super) fn partition_after_forwarded_writes(it: &mut Situation) {
    it.knob("config.socket_bytes", 1, 16);
    it.knob("config.writes_in_flight_max", 8, 32);
    let workload = Workload {
        clients: 10,
        bursts_ms: vec![READY_MS],
        burst_ops: 12,
        pause_ms_max: 0,
        read_per_mille: 0,
        ..Workload::default()
    };
    it.clients(&[Rest], workload);
    let mut at_ms = READY_MS + it.rng.between(10, 40);
    let node = it.rng.between(2, NODES.into()) as u32;
    if it.rng.chance(500) {
        fill_send_queue(it);
        at_ms = READY_MS - 5;
    }
    it.fault(at_ms, 4_000, FaultSpec::Partition(vec![node]));
}

/// More writes are forwarded than the send queue has room for. The windows of appends and snapshots still fit.
fn fill_send_queue(it: &mut Situation) {
    it.knob("config.socket_bytes", 1, 1);
    it.knob("config.writes_in_flight_max", 32, 32);
    it.knob("config.stream_requests_max", 6, 6);
    it.knob("config.chunks_max", 2, 2);
    it.knob("config.queue_frames_max", 12, 16);
    // Each client soon waits for the node that is cut off.
    it.plan.workload.clients = 60;
    it.plan.workload.burst_ops = 3;
}
