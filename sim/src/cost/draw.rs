//! Draws operations. The fields of a workload have these meanings here:
//!
//! | field | selects |
//! |---|---|
//! | `read_per_mille` | large reads and herds of watchers |
//! | `revalidate_per_mille` | herds, among those |
//! | `delete_per_mille` | range deletes, each followed by a compaction, among the writes |
//! | `conditional_per_mille` | transactions around the budget, among the other writes |
//! | `history_s` | a history that is limited in bytes, unless it is 0 |

use quorate_sim::SplitMix;
use quorate_sim::plan::{Core, NodeSetup, RunPlan, Workload};

use super::limits::{BATCH_KEYS, BUDGET, DATA_KEYS};
use super::op::{Herd, KeySet, OpKind, ScanMode, ScanTxn, WatcherSpec};

/// The approximate number of operations in a run. This and `WATCHERS_MAX` determine the run's cost.
const OPERATIONS: u32 = 72;
const CLIENTS_MAX: u32 = 4;
const WATCHERS_MAX: u64 = 20;
/// How many of 1000 runs have no faults, so that the leader must not change.
const FAULT_FREE_PER_MILLE: u32 = 350;
/// The maximum lag of a watcher or a read, in revisions.
const LAG_MAX: u64 = 24;
/// The rows of an oversized transaction, as a multiple of the budget.
const OVERSIZE_FACTOR: u64 = 12;

/// Replaces the plan's workload and, for some seeds, removes its faults.
pub(crate) fn adapt(plan: &mut RunPlan) {
    let mut rng = SplitMix::labelled(plan.seed, "cost");
    if rng.chance(FAULT_FREE_PER_MILLE) {
        let NodeSetup { snapshot_every_entries, keep_entries, .. } = plan.setup;
        plan.setup = NodeSetup::default();
        (plan.setup.snapshot_every_entries, plan.setup.keep_entries) = (snapshot_every_entries, keep_entries);
        (plan.nodes, plan.spares, plan.heal_ms) = (3, 0, 5_000);
        (plan.faults, plan.core) = (Vec::new(), Core::default());
        (plan.workload.bursts_ms, plan.workload.crash_per_mille) = (vec![1_500, 3_000], 0);
    }
    let drawn = std::mem::take(&mut plan.workload);
    let clients = drawn.clients.min(CLIENTS_MAX);
    plan.workload = Workload {
        clients,
        burst_ops: (OPERATIONS / (clients * drawn.bursts_ms.len() as u32).max(1)).max(1),
        bursts_ms: drawn.bursts_ms,
        pause_ms_max: drawn.pause_ms_max.min(20),
        crash_per_mille: drawn.crash_per_mille.min(50),
        retry_per_mille: drawn.retry_per_mille,
        read_per_mille: rng.between(50, 250) as u32,
        revalidate_per_mille: rng.between(200, 600) as u32,
        delete_per_mille: rng.between(0, 150) as u32,
        conditional_per_mille: rng.between(100, 500) as u32,
        history_s: rng.chance(400).into(),
        // Used only to scale the timeouts for slow disks and links: about the sizes of a load and of the state.
        padding_bytes: 8 << 10,
        keys: 40,
        api: drawn.api,
        ..Workload::default()
    };
}

pub(super) fn draw(workload: &Workload, rng: &mut SplitMix) -> OpKind {
    if rng.chance(workload.read_per_mille) {
        return if rng.chance(workload.revalidate_per_mille) { OpKind::Watch(herd(rng)) } else { read(rng) };
    }
    if rng.chance(workload.delete_per_mille) {
        return OpKind::Delete(if rng.chance(600) { KeySet::Data(0..DATA_KEYS) } else { batches(rng, 4) });
    }
    if rng.chance(workload.conditional_per_mille) {
        return OpKind::Scan(scan(rng));
    }
    match rng.below(100) {
        0..40 => OpKind::Load { keys: batches(rng, 2), lease: 0 },
        40..55 => OpKind::Grant { ttl_s: if rng.chance(300) { 1 } else { 600 } },
        55..60 => OpKind::Compact { revision: rng.below(LAG_MAX) },
        60..68 => OpKind::Defragment,
        _ => OpKind::Put,
    }
}

fn batches(rng: &mut SplitMix, count_max: u64) -> KeySet {
    let count = rng.between(1, count_max) as u32;
    let first = rng.below(u64::from(DATA_KEYS / BATCH_KEYS - count + 1)) as u32;
    KeySet::Data(first * BATCH_KEYS..(first + count) * BATCH_KEYS)
}

fn scan(rng: &mut SplitMix) -> ScanTxn {
    let rows = match rng.below(100) {
        0..30 => BUDGET.rows,
        30..55 => BUDGET.rows + 1,
        55..80 => rng.between(BUDGET.rows / 2, 2 * BUDGET.rows),
        _ => OVERSIZE_FACTOR * BUDGET.rows,
    };
    let mode = [ScanMode::Compare, ScanMode::Count, ScanMode::FirstKey, ScanMode::AtRevision(rng.below(LAG_MAX))]
        [rng.below(4) as usize];
    ScanTxn { rows, mode, is_nested: rng.chance(300), is_direct: rng.chance(300) }
}

/// A request's memory limit holds two copies of all keys.
fn read(rng: &mut SplitMix) -> OpKind {
    let times = [1, 1, 2, 3, 16, 32][rng.below(6) as usize];
    let revision = if rng.chance(250) { rng.between(1, LAG_MAX) } else { 0 };
    if times == 1 { OpKind::List { limit: 0, revision } } else { OpKind::Read { times, revision } }
}

/// The first watcher covers all data keys, the others a few each.
fn herd(rng: &mut SplitMix) -> Herd {
    let count = rng.between(WATCHERS_MAX / 2, WATCHERS_MAX);
    let watcher = |number| {
        let (first, keys) = (rng.below(DATA_KEYS.into()) as u32, rng.skewed(1, 60) as u32);
        WatcherSpec {
            keys: KeySet::Data(if number == 0 { 0..DATA_KEYS } else { first..first + keys }),
            from: rng.below(if number == 0 { LAG_MAX / 3 } else { LAG_MAX }),
            fragment: rng.chance(500),
            prev_kv: rng.chance(500),
        }
    };
    Herd { watchers: (0..count).map(watcher).collect(), duration_ms: rng.between(1, 200) }
}
