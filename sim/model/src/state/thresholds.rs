//! The thresholds of the state machine that a run may change. The defaults are those of the manual.

use std::time::Duration;

/// They are the same on all nodes, and throughout a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds {
    /// A transaction with this many comparisons and operations on the current values of single keys costs nothing.
    pub txn_small_parts: usize,
    /// The most bytes that the ranges of a writing transaction may read, or those of any REST transaction.
    pub txn_read_bytes_max: u64,
    /// How many revisions the store marks for automatic compaction, for each limit.
    pub retention_marks: u32,
    /// A compaction keeps the values that its revision replaced until they weigh this much, and drops the rest.
    pub compaction_kept_bytes: u64,
    /// The most lease deadlines and keys that one tick processes.
    pub expiry_due_max: usize,
    /// A store that has written at most this much counts its size at once when it gets its first limits.
    pub counted_at_once_bytes: u64,
    /// The record of an idempotency key certainly exists for this long.
    pub idempotency_lifetime: Duration,
    /// A retry certainly gets a response of up to this size.
    pub idempotency_response_bytes: usize,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            txn_small_parts: 8,
            txn_read_bytes_max: 16 << 20,
            retention_marks: 32,
            compaction_kept_bytes: 1 << 20,
            expiry_due_max: 1_000,
            counted_at_once_bytes: 256 << 10,
            idempotency_lifetime: Duration::from_secs(24 * 3_600),
            idempotency_response_bytes: 64 << 10,
        }
    }
}
