//! The budgets of a server with [bulk data](super::features::Feature::Bulk), and the limits that follow from them for
//! the work of each step. The simulator [meters](quorate_sim::cost) that work.

use std::time::Duration;

use bytes::Bytes;
use quorate::Work;
use quorate_kv::api::{Request, TxnRequest};
use quorate_kv::auth::Caller;
use quorate_kv::{IdempotentCommand, KvCommand};
use quorate_sim::cost::{ApplyCall, Costs};

/// The replicated work budget of a transaction. Its bytes exceed [`REQUEST_BYTES`], so a read of the current keys
/// reaches the memory limit first.
pub(super) const BUDGET: Work = Work { rows: 600, bytes: 512 << 10 };
pub(super) const STEP: Work = Work { rows: 16, bytes: 4 << 10 };
pub(super) const MEMORY_BYTES: u64 = 4 << 20;
/// The first byte of every history row.
pub(super) const HISTORY_ROW: u8 = 0xff;

/// About 100 times the real cost, since the state is that much smaller.
const ROW_PRICE: Duration = Duration::from_micros(20);
/// The maximum size of a row with its key, so that every row limit implies a byte limit.
const ROW_BYTES_MAX: u64 = 256;

/// A node publishes up to 512 rows at once.
const CONSENSUS_POLL_ROWS: u64 = 512 + 32;
/// A request may make a few reads of one step each, and looks up revisions and permissions.
const HOST_POLL_ROWS: u64 = 4 * STEP.rows + 64;
/// A reservation gets 6/16 of the 5/8 of the memory that the node leaves. A result gets 2/5 of that, its encoding the
/// rest.
const REQUEST_BYTES: u64 = MEMORY_BYTES / 8 * 5 / 16 * 6 / 5 * 2;

/// Every command: counters, permissions, the marks of the history, and a short step of compaction.
const COMMAND_ROWS: u64 = 128;
/// Each condition and operation of a transaction that has no budget.
const PART_ROWS: u64 = 16;
/// Each deleted key, with its history and the compaction that keeps pace with it.
const DELETED_KEY_ROWS: u64 = 16;
/// How many keys a command or a sweep step deletes.
const SWEPT_KEYS: u64 = BUDGET.rows / 32;
/// How many more keys a write may sweep to keep pace.
const PACED_KEYS: u64 = BUDGET.rows / 4;
/// A transaction reads its ranges to count, to validate and to respond, and compaction keeps pace with its puts.
const TXN_ROWS: u64 = 5 * BUDGET.rows;
/// No store has more keys. A delete that returns them reads a row for each.
const KEYS_MAX: u64 = 1_000;
/// A tick removes an eighth of the budget from the history, with two or three rows for each.
const TICK_ROWS: u64 = BUDGET.rows / 2;

pub(super) fn costs() -> Costs {
    let mut costs = Costs::default().with_row_price(ROW_PRICE);
    costs.consensus_poll_max = rows(CONSENSUS_POLL_ROWS);
    costs.host_poll_max = rows(HOST_POLL_ROWS);
    costs.request_bytes_max = Some(REQUEST_BYTES);
    // A known gap: no budget counts deleted keys that a scan skips before the next commit. Compaction must
    // skip none.
    costs.exempts_removed = |key| key.first() != Some(&HISTORY_ROW);
    costs
}

pub(super) fn work_max(call: &ApplyCall<'_>) -> Work {
    let own = match call.command.map(|command| KvCommand::decode(&unwrapped(command))) {
        None => TICK_ROWS,
        Some(Ok(KvCommand::Put(_))) => PART_ROWS,
        Some(Ok(KvCommand::LeaseRenew { ids })) => PART_ROWS * ids.len() as u64,
        Some(Ok(KvCommand::Txn(txn))) if txn.is_small() => {
            PART_ROWS * txn.size().rows + u64::from(returns_range(&txn)) * KEYS_MAX
        }
        Some(Ok(KvCommand::Txn(_))) => TXN_ROWS,
        Some(_) => 0,
    };
    let deleted_keys = call.deleted.iter().filter(|row| quorate_kv::is_row_of_key(row)).count() as u64;
    rows(COMMAND_ROWS + own + DELETED_KEY_ROWS * deleted_keys.min(SWEPT_KEYS + PACED_KEYS))
}

/// Whether a delete returns the previous values of a range. Only the size limit of a response bounds those.
fn returns_range(txn: &TxnRequest) -> bool {
    let mut requests = txn.success.iter().chain(&txn.failure).map(|op| &op.request);
    requests.any(|it| matches!(it, Some(Request::DeleteRange(it)) if it.prev_kv && !it.range_end.is_empty()))
}

/// A command without its caller and its idempotency key.
fn unwrapped(command: &Bytes) -> Bytes {
    let command = Caller::of(command).map_or_else(|_| command.clone(), |(_, command)| command);
    IdempotentCommand::from_command(&command).map_or(command, |idempotent| idempotent.write)
}

fn rows(rows: u64) -> Work {
    Work { rows, bytes: rows * ROW_BYTES_MAX }
}
