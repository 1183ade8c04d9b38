//! The reads and writes of every run, in the proportions of the plan's workload.

use model::api::kv::{KvRequest, Range};

use super::flow::Flow;
use super::{invalid, txn};
use crate::workload::features::Feature;
use crate::workload::tasks::{Draw, Task, cluster};

pub(crate) fn draw_plain(draw: &mut Draw<'_>) -> Task {
    // There are dozens of invalid requests, so they get a larger share than elsewhere.
    let is_invalid = draw.has(Feature::Invalid) && draw.chance(120);
    match (is_invalid, draw.chance(draw.workload.read_per_mille), draw.is_rest()) {
        (true, ..) => invalid::draw(draw).into(),
        (_, true, true) => rest_read(draw),
        // The client gives up, mostly before the response.
        (_, false, true) if draw.chance(20) => Task::SendFor(rest_write(draw).into(), draw.rng.below(5)),
        (_, false, true) => rest_write(draw).into(),
        (_, true, false) => {
            let range = draw.any_range();
            draw.read_range(range)
        }
        (_, false, false) => etcd_write(draw),
    }
}

fn rest_read(draw: &mut Draw<'_>) -> Task {
    if draw.chance(250) {
        let is_backup = draw.has(Feature::Backups) && draw.chance(draw.workload.backup_per_mille);
        let backup = is_backup.then(|| cluster::draw_backup(draw)).flatten();
        return backup.unwrap_or_else(|| Task::Kv(Flow::Pages(KvRequest::List(draw.list()))));
    }
    match draw.get() {
        get if !get.stale && draw.chance(draw.workload.revalidate_per_mille) => Task::Kv(Flow::Revalidate(get.key)),
        get => KvRequest::Get(get).into(),
    }
}

fn rest_write(draw: &mut Draw<'_>) -> KvRequest {
    if !draw.chance(draw.workload.delete_per_mille) {
        return KvRequest::Set(draw.set());
    }
    let key = draw.key();
    let delete = draw.delete();
    if !delete.range.is_single_key() && draw.allows_history() {
        return KvRequest::Delete(delete);
    }
    let condition = draw.chance(draw.workload.conditional_per_mille).then(|| draw.condition(&key));
    KvRequest::Remove { key, condition }
}

fn etcd_write(draw: &mut Draw<'_>) -> Task {
    let write = if draw.chance(draw.workload.conditional_per_mille) {
        KvRequest::Txn(txn::as_kubernetes(draw))
    } else if draw.chance(draw.workload.delete_per_mille) {
        KvRequest::Delete(draw.delete())
    } else {
        KvRequest::Put(draw.put())
    };
    if !draw.is_stale() {
        return write.into();
    }
    // Even a serializable read sees a write that its node has acknowledged.
    let read = KvRequest::Range(Range { serializable: true, ..Range::of(draw.range()) });
    Task::Sequence(vec![write.into(), read.into()])
}
