//! Requests that are large compared with the server's [budgets](crate::workload::budgets). The fields of a workload
//! have these further meanings here:
//!
//! | field | selects |
//! |---|---|
//! | `read_per_mille` | large reads and herds of watchers |
//! | `revalidate_per_mille` | herds, among those |
//! | `delete_per_mille` | range deletes, each followed by a compaction, among the writes |
//! | `conditional_per_mille` | transactions around the budget, among the other writes |
//! | `history_s` | a history that is limited in bytes, unless it is 0 |

use std::ops::Range as Numbers;
use std::time::Duration;

use model::api::cluster::ClusterRequest;
use model::api::kv::{Compare, CompareResult, Delete, History, KvRequest, KvResponse, Operand, Put, Range, Txn, TxnOp};
use model::api::lease::LeaseRequest;
use model::api::lock::LockRequest;
use model::api::settings::SettingsRequest;
use model::api::{ByteString, KeyRange, Request, Response};
use model::call::Call;
use openraft_rt::AsyncRuntime;
use quorate_kv::KvCommand;
use quorate_kv::api::{self, DeleteRangeRequest, RangeRequest, TxnRequest};
use quorate_sim::SplitMix;
use quorate_sim::plan::{Core, NodeSetup, RunPlan, Workload};
use quorate_sim::platform::SimRuntime;

use super::{Draw, Task, auth, settings, watch};
use crate::workload::budgets::BUDGET;
use crate::workload::client::Session;
use crate::workload::features::Feature;

/// The numbers of the keys that are overwritten and deleted, and of those that are only loaded. The work of a
/// transaction over the latter is known.
const DATA: Numbers<u64> = 0..500;
const FIXED: Numbers<u64> = 500..700;
/// The lock whose queue has all of these keys, and so many pages. Clients only read it.
pub(super) const LOCK: &str = "x";
const BATCH_KEYS: u64 = 50;
const PATCH_BYTES: &str = "repair.patch_bytes_max";
/// A lost block has a hundred values that one listing needs, and a node rewrites its store once a second. With this
/// much memory for good copies, their repair takes eight rewrites.
const PATCH_BYTES_MIN: u64 = 512;
const VALUE_BYTES: usize = 40;
/// The size limit of the history, in runs that have one.
const HISTORY_BYTES: u64 = 24 << 10;
/// The maximum lag of a watcher or a read, in revisions.
const LAG_MAX: u64 = 24;
/// What the budget counts for a put, and for a range besides its keys.
const PUT_ROWS: u64 = 7;
const RANGE_ROWS: u64 = 33;

/// The approximate number of operations in a run. This and `WATCHERS_MAX` determine the run's cost.
const OPERATIONS: u32 = 60;
const CLIENTS_MAX: u32 = 4;
const WATCHERS_MAX: u64 = 20;
/// How many of 1000 runs have no faults, so that the leader must not change.
const FAULT_FREE_PER_MILLE: u32 = 350;
/// A crashed client continues under an id that is higher by a multiple of this.
const CLIENT_ID_STRIDE: u64 = 1_000;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// A write that counts the keys of these ranges and changes nothing. It is proposed without the node's check of its
/// work, as if the state had grown after that check. Only the log shows its result.
#[derive(Clone, Debug)]
pub(crate) struct UncheckedScan(Vec<KeyRange>);

impl UncheckedScan {
    pub(super) async fn run(&self, session: &Session) {
        let count = |KeyRange { key, end }: &KeyRange| {
            api::Request::Range(RangeRequest {
                key: key.to_vec().into(),
                range_end: end.to_vec().into(),
                count_only: true,
                ..RangeRequest::default()
            })
        };
        let delete = api::Request::DeleteRange(DeleteRangeRequest { key: "none".into(), ..Default::default() });
        let success = self.0.iter().map(count).chain([delete]).map(Into::into).collect();
        let command = KvCommand::Txn(TxnRequest { success, ..TxnRequest::default() });
        drop(SimRuntime::timeout(PROPOSAL_TIMEOUT, session.server.node.write(command.encode())).await);
    }
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The client has put all keys below this number.
    loaded: u64,
    /// The highest revision seen, and that of the client's last compaction.
    newest: i64,
    compacted: i64,
}

impl Memory {
    pub(super) fn remember(&mut self, call: &Call) {
        match (&call.request, call.response()) {
            (Request::Kv(KvRequest::Txn(txn)), Some(Response::Kv(KvResponse::Txn { revision, .. }))) => {
                let is_next = matches!(txn.success.first(), Some(TxnOp::Put(put)) if put.key == key(self.loaded));
                self.loaded += if is_next { BATCH_KEYS } else { 0 };
                self.newest = self.newest.max(*revision);
            }
            (_, Some(Response::Kv(KvResponse::Put { revision, .. }))) => self.newest = self.newest.max(*revision),
            (Request::Kv(KvRequest::Compact { revision, .. }), Some(_)) => self.compacted = *revision,
            _ => {}
        }
    }
}

/// Shortens the plan's workload and, for some seeds, removes its faults.
pub(super) fn adapt(plan: &mut RunPlan) {
    // A sweep of hundreds of keys in tiny steps would outlast the run. The small budget shortens the steps anyway.
    plan.knobs.remove("apply.sweep_keys_max");
    if let Some(bytes) = plan.knobs.get_mut(PATCH_BYTES) {
        *bytes = PATCH_BYTES_MIN.max(*bytes);
    }
    let mut rng = SplitMix::labelled(plan.seed, "cost");
    if rng.chance(FAULT_FREE_PER_MILLE) {
        let NodeSetup { snapshot_every_entries, keep_entries, .. } = plan.setup;
        plan.setup = NodeSetup::default();
        plan.setup.snapshot_every_entries = snapshot_every_entries;
        plan.setup.keep_entries = keep_entries;
        plan.nodes = 3;
        plan.spares = 0;
        plan.heal_ms = 5_000;
        plan.faults = Vec::new();
        plan.core = Core::default();
        plan.workload.bursts_ms = vec![1_500, 3_000];
        plan.workload.crash_per_mille = 0;
    }
    let drawn = std::mem::take(&mut plan.workload);
    let clients = drawn.clients.min(CLIENTS_MAX);
    // Released versions do not bound their work.
    let words: Vec<_> = drawn.api.split(' ').filter(|word| !word.starts_with("version=")).collect();
    plan.workload = Workload {
        clients,
        burst_ops: (OPERATIONS / (clients * drawn.bursts_ms.len() as u32).max(1)).max(1),
        pause_ms_max: drawn.pause_ms_max.min(20),
        crash_per_mille: drawn.crash_per_mille.min(50),
        read_per_mille: rng.between(50, 250) as u32,
        revalidate_per_mille: rng.between(200, 600) as u32,
        delete_per_mille: rng.between(0, 200) as u32,
        conditional_per_mille: rng.between(100, 500) as u32,
        history_s: rng.chance(400).into(),
        // No value is padded. These scale the timeouts for slow disks and links to the sizes of a load and the state.
        padding_bytes: 8 << 10,
        keys: 40,
        api: words.join(" "),
        ..drawn
    };
}

/// Each client first sets the work budget, and the first client then loads all keys.
pub(super) fn prepare(draw: &mut Draw<'_>) -> Option<Task> {
    let task = if !draw.has(Feature::Bulk) {
        return None;
    } else if draw.memory.settings.limits.txn_rows_max != BUDGET.rows {
        let retention = SettingsRequest::SetRetention { keep_seconds: None, keep_bytes: Some(HISTORY_BYTES) };
        let retention = (draw.workload.history_s > 0).then(|| settings::send(retention));
        Task::Sequence(retention.into_iter().chain([settings::set_quota(draw, 0)]).collect())
    } else if draw.id.0 % CLIENT_ID_STRIDE == 1 && draw.memory.bulk.loaded < FIXED.end && draw.chance(850) {
        load(draw, draw.memory.bulk.loaded..FIXED.end, 0)
    } else {
        return None;
    };
    Some(auth::as_root(draw, task))
}

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    let workload = draw.workload;
    let task = match draw.rng.below(100) {
        _ if draw.chance(workload.read_per_mille) => {
            if draw.chance(workload.revalidate_per_mille) {
                herd(draw)
            } else {
                read(draw)
            }
        }
        _ if draw.chance(workload.delete_per_mille) => delete(draw),
        _ if draw.chance(workload.conditional_per_mille) => scan(draw),
        0..45 => {
            let keys = batches(draw, 2);
            load(draw, keys, 0)
        }
        45..70 => lease(draw),
        70..78 => send(KvRequest::Compact { revision: recent_revision(draw), physical: false }),
        78..88 => Task::Send(Request::Cluster(ClusterRequest::Defragment)),
        _ => send(KvRequest::Put(own_put(draw))),
    };
    Some(auth::as_root(draw, task))
}

fn load(draw: &mut Draw<'_>, keys: Numbers<u64>, lease: i64) -> Task {
    let value = draw.value_of(VALUE_BYTES);
    let put = |number| TxnOp::Put(Put { key: key(number), value: value.clone(), lease, ..Put::default() });
    let batch = |first| send(KvRequest::Txn(Txn::of((first..first + BATCH_KEYS).map(put))));
    Task::Sequence(keys.step_by(BATCH_KEYS as usize).map(batch).collect())
}

/// The sweep of a delete spans several of the requests that follow it.
fn delete(draw: &mut Draw<'_>) -> Task {
    let keys = if draw.chance(600) { DATA } else { batches(draw, 4) };
    let revision = if draw.chance(600) { draw.memory.bulk.newest } else { 0 };
    let list = Range { limit: draw.one_of(&[0, 20, 40]), revision, ..Range::of(range(DATA.start..FIXED.end)) };
    let delete = |keys| send(KvRequest::Delete(Delete { range: range(keys), prev_kv: false }));
    // A compaction keeps the rows of its own revision, so a put comes first.
    let compact = Task::Settings(settings::Flow::CompactAfter(KvRequest::Put(own_put(draw))));
    let last = keys.end - BATCH_KEYS..keys.end;
    let unswept = History { key: key(keys.end - 1), limit: None, before: None, stale: true };
    let mut tasks = vec![delete(keys.clone()), send(KvRequest::Range(list)), compact, load(draw, keys, 0)];
    match draw.rng.below(5) {
        0 | 1 => {}
        2 | 3 => tasks[1..].rotate_right(1),
        _ => drop(tasks.splice(1..1, [load(draw, last.clone(), 0), delete(last)])),
    }
    // Watchers must receive the delete before the compaction, while it is swept or afterwards.
    if draw.chance(500) {
        let first = draw.rng.below(DATA.end);
        tasks.insert(1, watch::herd(draw, vec![range(DATA), range(DATA), range(first..first + 10)], 2));
    }
    if draw.has(Feature::History) {
        tasks.insert(1, send(KvRequest::History(unswept)));
    }
    Task::Sequence(tasks)
}

/// Attaches many keys to a lease, which is revoked or left to expire.
fn lease(draw: &mut Draw<'_>) -> Task {
    let id = (1 << 62 | draw.id.0 << 32 | draw.id.1).cast_signed();
    let is_revoked = draw.chance(700);
    let grant = LeaseRequest::Grant { id, ttl_s: if is_revoked { 600 } else { 1 } };
    let first = draw.rng.below(450);
    let mut tasks = vec![Task::Send(Request::Lease(grant)), load(draw, first..first + BATCH_KEYS, id)];
    if draw.has(Feature::Locks) {
        tasks.push(Task::Send(Request::Lock(LockRequest::Get { name: LOCK.into() })));
    }
    if is_revoked {
        let list = KvRequest::Range(Range { limit: 20, ..Range::of(range(DATA)) });
        tasks.extend([Task::Send(Request::Lease(LeaseRequest::Revoke { id })), send(list)]);
    }
    Task::Sequence(tasks)
}

/// A transaction that scans the fixed keys, with a work of about the budget or far beyond it.
fn scan(draw: &mut Draw<'_>) -> Task {
    let near = draw.rng.between(BUDGET.rows / 2, 2 * BUDGET.rows);
    let rows = draw.one_of(&[BUDGET.rows, BUDGET.rows, BUDGET.rows + 1, near, 12 * BUDGET.rows]);
    if draw.chance(300) {
        return Task::UncheckedScan(UncheckedScan(ranges_of(rows - 1, RANGE_ROWS)));
    }
    let put = own_put(draw);
    let nesting = u64::from(draw.chance(300));
    let mut ranges = ranges_of(rows - PUT_ROWS - RANGE_ROWS - 2 * nesting, RANGE_ROWS + nesting);
    // A put into this empty range may overtake the transaction after the node has checked its work.
    let late = Put { key: [&put.key, &b"/late"[..]].concat().into(), ..put.clone() };
    ranges.push(KeyRange::prefix(late.key.clone()));
    let all_exist = |range| Compare { range, result: CompareResult::Greater, operand: Operand::Version(-1) };
    let mode = draw.rng.below(4);
    let revision = recent_revision(draw);
    let read = |range| match mode {
        1 => TxnOp::Range(Range { count_only: true, ..Range::of(range) }),
        2 => TxnOp::Range(Range { limit: 1, ..Range::of(range) }),
        _ => TxnOp::Range(Range { limit: 1, revision, ..Range::of(range) }),
    };
    let scans = match mode {
        0 => Txn { compare: ranges.into_iter().map(all_exist).collect(), ..Txn::default() },
        _ => Txn::of(ranges.into_iter().map(read)),
    };
    let mut txn = if nesting > 0 { Txn::of([TxnOp::Txn(scans)]) } else { scans };
    txn.success.push(TxnOp::Put(put));
    let late = draw.chance(300).then(|| send(KvRequest::Put(late)));
    Task::Concurrent(late.into_iter().chain([send(KvRequest::Txn(txn))]).collect())
}

/// The fewest ranges of fixed keys that together count exactly `rows`, with `overhead` rows for each.
fn ranges_of(rows: u64, overhead: u64) -> Vec<KeyRange> {
    let count = rows.div_ceil(overhead + FIXED.end - FIXED.start);
    let keys = rows - count * overhead;
    (0..count).map(|number| range(FIXED.start..FIXED.start + (keys + number) / count)).collect()
}

/// Reads all keys, once or several times. A request's memory limit holds two copies.
fn read(draw: &mut Draw<'_>) -> Task {
    let revision = if draw.chance(250) { recent_revision(draw) } else { 0 };
    let all = Range { revision, ..Range::of(range(DATA.start..FIXED.end)) };
    match draw.one_of(&[1, 1, 2, 3, 16, 32]) {
        1 => send(KvRequest::Range(all)),
        times => send(KvRequest::Txn(Txn::of(vec![TxnOp::Range(all); times]))),
    }
}

/// The first watcher covers all data keys, the others a few each.
fn herd(draw: &mut Draw<'_>) -> Task {
    let mut ranges = vec![range(DATA)];
    for _ in 1..draw.rng.between(WATCHERS_MAX / 2, WATCHERS_MAX) {
        let first = draw.rng.below(DATA.end);
        ranges.push(range(first..first + draw.rng.skewed(1, 60)));
    }
    let lag_max = draw.one_of(&[LAG_MAX / 3, LAG_MAX]);
    watch::herd(draw, ranges, lag_max)
}

fn batches(draw: &mut Draw<'_>, count_max: u64) -> Numbers<u64> {
    let count = draw.rng.between(1, count_max);
    let first = draw.rng.below(DATA.end / BATCH_KEYS - count + 1);
    first * BATCH_KEYS..(first + count) * BATCH_KEYS
}

fn recent_revision(draw: &mut Draw<'_>) -> i64 {
    (draw.memory.bulk.newest - draw.rng.below(LAG_MAX).cast_signed()).max(draw.memory.bulk.compacted).max(1)
}

/// A put of a key that no other operation has.
fn own_put(draw: &mut Draw<'_>) -> Put {
    Put { key: format!("x/own/{}", draw.unique_name()).into(), value: draw.value_of(VALUE_BYTES), ..Put::default() }
}

fn key(number: u64) -> ByteString {
    format!("x/{number:04}").into()
}

fn range(keys: Numbers<u64>) -> KeyRange {
    KeyRange { key: key(keys.start), end: key(keys.end) }
}

fn send(request: KvRequest) -> Task {
    Task::Send(request.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Preset;

    #[test]
    fn a_lost_block_is_repaired_in_a_few_rewrites() {
        let drawn = (0..100).filter_map(|seed| Preset::Cost.draw(seed).knobs.remove(PATCH_BYTES));
        assert_eq!(drawn.min(), Some(PATCH_BYTES_MIN));
    }
}
