//! Changes of the limits and the retention, requests at those limits, and what clients do when the store is full.

use model::api::kv::{Delete, KvRequest, KvResponse, Put, Range, Set, Txn, TxnOp};
use model::api::settings::{Limits, SettingsRequest, SettingsResponse};
use model::api::{KeyRange, Rejection, Request, Response};
use model::call::{Call, Outcome};

use super::{Draw, Task, auth};
use crate::workload::budgets::BUDGET;
use crate::workload::client::Session;
use crate::workload::features::Feature;
use crate::workload::options::{draw_quota, request_bytes_max, value_bytes_max};

#[derive(Clone, Debug)]
pub(crate) enum Flow {
    /// Makes a put or a delete, and compacts to its revision.
    CompactAfter(KvRequest),
    /// Sets the quota to this many bytes above the store's size.
    QuotaAboveUsage(u64),
}

impl Flow {
    pub(super) async fn run(&self, session: &Session) {
        let next = match self {
            Self::CompactAfter(write) => match session.send(write.clone().into()).await {
                Outcome::Ok(Response::Kv(KvResponse::Put { revision, .. } | KvResponse::Delete { revision, .. })) => {
                    KvRequest::Compact { revision, physical: false }.into()
                }
                _ => return,
            },
            Self::QuotaAboveUsage(bytes) => match session.send(Request::Settings(SettingsRequest::GetLimits)).await {
                Outcome::Ok(Response::Settings(SettingsResponse::Limits { limits, used_bytes: Some(used) })) => {
                    Request::Settings(Limits { quota_bytes: used + bytes, ..limits }.into())
                }
                _ => return,
            },
        };
        session.send(next).await;
    }
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    pub(super) limits: Limits,
    /// Whether the last operation was rejected for want of space.
    is_full: bool,
}

impl Memory {
    pub(super) fn remember(&mut self, call: &Call) {
        self.is_full = matches!(call.outcome, Outcome::Rejected(Rejection::NoSpace) | Outcome::DiskFull);
        if let Some(Response::Settings(SettingsResponse::Limits { limits, .. })) = call.response() {
            self.limits = *limits;
        }
    }
}

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    let default = Limits::default();
    let has_bulk = draw.has(Feature::Bulk);
    let padding = draw.workload.padding_bytes as u64;
    let task = match draw.rng.below(10) {
        _ if draw.is_invalid() => {
            let (ops, rows, bytes) = draw.one_of(&[(0, 99, 9_999), (1 << 32, 99, 9_999), (9, 0, 9_999), (9, 99, 0)]);
            send(Limits { quota_bytes: 0, txn_ops_max: ops, txn_rows_max: rows, txn_bytes_max: bytes })
        }
        0 => send(SettingsRequest::GetLimits),
        1 | 2 => return Some(txn_at_limit(draw)),
        3 | 4 if !has_bulk => {
            let quota = Task::Settings(Flow::QuotaAboveUsage(draw.rng.below(2)));
            Task::Sequence(vec![quota, put(draw, 0)])
        }
        5 if !has_bulk => concurrent_limits(draw),
        // The lowest limits still allow the transactions of locks. A small budget also makes small deletes large.
        5..8 if !has_bulk => send(SettingsRequest::SetLimits {
            quota_bytes: None,
            txn_ops_max: draw.one_of(&[None, Some(4), Some(7), Some(default.txn_ops_max), Some(200)]),
            txn_rows_max: draw.one_of(&[None, Some(90), Some(90), Some(150), Some(default.txn_rows_max)]),
            txn_bytes_max: draw.one_of(&[None, Some(4_000 + 12 * padding), Some(default.txn_bytes_max)]),
        }),
        _ => {
            let quota_bytes = draw_quota(draw.workload, draw.rng);
            set_quota(draw, quota_bytes)
        }
    };
    Some(as_administrator(draw, task))
}

/// Changes two limits at once, each with its own request.
fn concurrent_limits(draw: &mut Draw<'_>) -> Task {
    let change = |txn_ops_max, txn_rows_max| {
        send(SettingsRequest::SetLimits { quota_bytes: None, txn_ops_max, txn_rows_max, txn_bytes_max: None })
    };
    let txn_ops_max = draw.rng.between(7, 200);
    let txn_rows_max = draw.one_of(&[90, 150, Limits::default().txn_rows_max]);
    Task::Concurrent(vec![change(Some(txn_ops_max), None), change(None, Some(txn_rows_max))])
}

/// With `history_s`, clients limit the history to at most that many seconds.
pub(super) fn draw_retention(draw: &mut Draw<'_>) -> Option<Task> {
    let task = if draw.workload.history_s > 0 && draw.chance(700) {
        let seconds = draw.rng.between(1, draw.workload.history_s.into());
        let bytes = draw_quota(draw.workload, draw.rng);
        let keep_seconds = draw.one_of(&[Some(seconds), Some(seconds), Some(seconds), Some(0), None]);
        let keep_bytes = draw.one_of(&[Some(bytes), Some(0), None]);
        if seconds.is_multiple_of(2) {
            Task::Concurrent(vec![
                send(SettingsRequest::SetRetention { keep_seconds, keep_bytes: None }),
                send(SettingsRequest::SetRetention { keep_seconds: None, keep_bytes }),
            ])
        } else {
            send(SettingsRequest::SetRetention { keep_seconds, keep_bytes })
        }
    } else {
        send(SettingsRequest::GetHistory)
    };
    Some(as_administrator(draw, task))
}

/// A put whose size is about the small limit that some nodes have.
pub(super) fn draw_large(draw: &mut Draw<'_>) -> Option<Task> {
    let bytes = if draw.is_rest() {
        value_bytes_max(draw.workload) + draw.rng.below(2) as usize
    } else {
        request_bytes_max(draw.workload) - draw.one_of(&[0, 20, 150])
    };
    // The meter allows only short rows.
    (!draw.has(Feature::Bulk)).then(|| put(draw, bytes))
}

/// A client that has found the store full usually makes room, so that the run goes on.
pub(super) fn free_space(draw: &mut Draw<'_>) -> Option<Task> {
    if !(draw.memory.settings.is_full && draw.has(Feature::Quota) && draw.chance(500)) {
        return None;
    }
    let task = match draw.rng.below(3) {
        0 => set_quota(draw, 0),
        _ => {
            let delete = Delete { range: KeyRange::prefix(draw.prefix()), prev_kv: false };
            Task::Settings(Flow::CompactAfter(KvRequest::Delete(delete)))
        }
    };
    Some(auth::as_root(draw, task))
}

/// Lets a final task make progress.
pub(super) fn without_quota(draw: &mut Draw<'_>, task: Task) -> Task {
    if draw.has(Feature::Quota) { Task::Sequence(vec![set_quota(draw, 0), task]) } else { task }
}

/// On an earlier release, a change can undo a concurrent one. So with bulk data every change names the work budget.
pub(super) fn set_quota(draw: &Draw<'_>, bytes: u64) -> Task {
    let budget = draw.has(Feature::Bulk).then_some(BUDGET);
    let txn_rows_max = budget.map(|it| it.rows);
    let txn_bytes_max = budget.map(|it| it.bytes);
    send(SettingsRequest::SetLimits { quota_bytes: Some(bytes), txn_ops_max: None, txn_rows_max, txn_bytes_max })
}

pub(super) fn send(request: impl Into<SettingsRequest>) -> Task {
    Task::Send(Request::Settings(request.into()))
}

/// Usually root changes the settings.
fn as_administrator(draw: &mut Draw<'_>, task: Task) -> Task {
    if draw.chance(800) { auth::as_root(draw, task) } else { task }
}

/// A transaction with the most operations that are allowed, or one more. Some of them may be nested.
fn txn_at_limit(draw: &mut Draw<'_>) -> Task {
    let count = (draw.memory.settings.limits.txn_ops_max + draw.rng.below(2)) as usize;
    let read = TxnOp::Range(Range { count_only: !draw.is_rest(), ..Range::of(KeyRange::key("none")) });
    let mut ops = vec![read; count];
    match draw.rng.below(3) {
        0 => ops[0] = TxnOp::Delete(Delete { range: KeyRange::key(draw.key()), prev_kv: false }),
        1 if !draw.is_rest() => {
            let nested = Txn::of(ops.split_off(count / 2));
            ops[0] = TxnOp::Txn(nested);
        }
        _ => {}
    }
    Task::Send(KvRequest::Txn(Txn::of(ops)).into())
}

/// A put of a unique document with at least this many bytes.
fn put(draw: &mut Draw<'_>, bytes: usize) -> Task {
    let key = draw.key();
    let value = draw.value_of(bytes);
    Task::Send(Request::Kv(if draw.is_rest() {
        KvRequest::Set(Set { key, value, ..Set::default() })
    } else {
        KvRequest::Put(Put { key, value, ..Put::default() })
    }))
}
