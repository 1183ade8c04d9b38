//! Clients that exhaust a limit of the server or race with each other, without any fault.

use quorate_sim::plan::Workload;

use super::{READY_MS, Situation, every};
use crate::workload::features::Feature::{
    Boundaries, Bulk, Elections, Grpc, History, Idempotency, Leases, Quota, Rest, Transactions, Users,
};

/// Reads of all bulk data compete for memory and threads. The first burst loads the data.
pub(super) fn concurrent_large_reads(it: &mut Situation) {
    it.knob("rejection.memory_timeout", 1, 20);
    // As in every run with bulk data.
    it.plan.knobs.remove("apply.sweep_keys_max");
    it.knob("scan.short_threads_max", 1, 2);
    let workload = Workload {
        clients: 4,
        bursts_ms: every(1_300, READY_MS, 2),
        burst_ops: 5,
        pause_ms_max: 0,
        read_per_mille: 1_000,
        ..Workload::default()
    };
    it.clients(&[Grpc, Bulk], workload);
}

/// Transactions with a small work budget scan keys that were deleted since the last commit.
pub(super) fn scans_of_deleted_keys(it: &mut Situation) {
    it.knob("rejection.tombstones_percent", 3, 5);
    let workload = Workload {
        clients: 4,
        keys: 24,
        bursts_ms: every(1_000, READY_MS, 2),
        burst_ops: 20,
        read_per_mille: 0,
        delete_per_mille: 400,
        ..Workload::default()
    };
    it.clients(&[Grpc, Transactions, Quota], workload);
}

/// Clients reuse keys and the ids of leases while the store sweeps their large deletes.
pub(super) fn reuse_during_sweeps(it: &mut Situation) {
    it.knob("apply.sweep_keys_max", 2, 3);
    it.knob("apply.sweep_write_rows", 1, 1);
    let bursts_ms = every(700, READY_MS, 3);
    let workload = Workload { clients: 3, bursts_ms, burst_ops: 35, ..Workload::default() };
    it.clients(&[Grpc, History, Leases, Boundaries], workload);
}

/// Users write faster than their idempotency records age.
pub(super) fn idempotent_writes_of_few_users(it: &mut Situation) {
    it.knob("apply.idempotency_records_max", 24, 30);
    it.knob("apply.idempotency_age_min", 1_500, 2_000);
    let bursts_ms = every(800, READY_MS, 2);
    let workload = Workload { clients: 4, bursts_ms, burst_ops: 15, read_per_mille: 0, ..Workload::default() };
    it.clients(&[Rest, Users, Idempotency], workload);
}

/// Leaders of elections proclaim values, and compact them before their observers read them.
pub(super) fn compactions_beside_observers(it: &mut Situation) {
    // The two values and the compaction must share a batch.
    it.knob("config.writes_in_flight_max", 16, 32);
    let bursts_ms = every(700, READY_MS, 2);
    let workload = Workload { clients: 4, bursts_ms, burst_ops: 35, ..Workload::default() };
    it.clients(&[Grpc, History, Elections, Boundaries], workload);
}

/// Clients return to their idempotency keys when the records have expired, but are not all evicted yet.
pub(super) fn idempotency_keys_after_their_expiry(it: &mut Situation) {
    it.knob("apply.idempotency_age_max", 2_000, 2_000);
    it.knob("apply.idempotency_evicted_max", 1, 1);
    // A full table would evict the records before they expire.
    it.plan.knobs.remove("apply.idempotency_records_max");
    it.plan.knobs.remove("apply.idempotency_bytes_max");
    let workload = Workload {
        clients: 10,
        bursts_ms: every(2_600, READY_MS, 2),
        burst_ops: 16,
        pause_ms_max: 0,
        read_per_mille: 0,
        ..Workload::default()
    };
    it.clients(&[Rest, Idempotency], workload);
}
