//! The events that the programs count, and without which one of their rules would judge nothing.

use model::coverage::{Goal, PROBE};

pub(super) const CALLS_OVERTAKEN: &str = "calls of the handle that compaction has overtaken";
pub(super) const LEASE_IDS_REUSED: &str = "ids of the handle's leases that were granted again";
pub(super) const TASKS_ENDED_BY_TRANSFER: &str = "leader tasks that a transfer ended";
pub(super) const TRANSFERS: &str = "leadership transfers through the handle";
pub(super) const LEASES_KEPT_ALIVE: &str = "leases of the handle that outlived their TTL after the faults";
pub(super) const LEASES_LOST: &str = "leases of the handle that were lost";
pub(super) const LOCKS_AFTER_DROPS: &str = "locks of the handle that followed a dropped holder and a dropped waiter";
pub(super) const RUNS_WITH_ENDED_TASK: &str = "runs in which a transfer ended a leader task";
pub(super) const RUNS_WITH_DELETED_LOCK: &str = "runs in which only the deletion of its key ended a wait in Lock::lost";
pub(super) const UPDATES_RETRIED: &str = "updates of the handle that met a conflict";
pub(super) const WATCHES_RESUMED: &str = "watches of the handle that were resumed";
pub(super) const WRITES_OVER_QUOTA: &str = "writes of the handle that exceeded the quota";
pub(super) const WRITES_CANCELLED: &str = "writes of the handle that were cancelled";
pub(super) const WRITES_NOT_APPLIED: &str = "writes of the handle that were not applied";
pub(super) const WRITES_UNKNOWN: &str = "writes of the handle with an unknown outcome";

pub(crate) const GOALS: &[Goal] = &[
    (CALLS_OVERTAKEN, PROBE),
    (LEASE_IDS_REUSED, PROBE),
    (TASKS_ENDED_BY_TRANSFER, PROBE),
    (TRANSFERS, PROBE),
    (LEASES_KEPT_ALIVE, PROBE),
    (LEASES_LOST, PROBE),
    (LOCKS_AFTER_DROPS, PROBE),
    (RUNS_WITH_ENDED_TASK, PROBE),
    (RUNS_WITH_DELETED_LOCK, PROBE),
    (UPDATES_RETRIED, PROBE),
    (WATCHES_RESUMED, PROBE),
    (WRITES_OVER_QUOTA, PROBE),
    (WRITES_CANCELLED, PROBE),
    (WRITES_NOT_APPLIED, PROBE),
    (WRITES_UNKNOWN, PROBE),
];
