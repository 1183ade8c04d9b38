//! The size of the log and of its flush and apply backlogs, for backpressure.

use quorate_core::LogId;

use super::{LogStore, LogStoreState};
use crate::sync::lock;

/// The number and approximate size of some entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogSize {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

impl LogSize {
    pub(crate) fn times(self, times: usize) -> Self {
        Self { entries: self.entries.saturating_mul(times), bytes: self.bytes.saturating_mul(times) }
    }

    /// Whether the entries or the bytes exceed `limit`.
    pub(crate) fn exceeds(self, limit: Self) -> bool {
        self.entries > limit.entries || self.bytes > limit.bytes
    }
}

/// A snapshot of the log's size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogUsage {
    /// The size of all entries.
    pub(crate) bytes: usize,
    /// The size of the entries that are not durable yet.
    pub(crate) unflushed_bytes: usize,
    /// The entries that are not applied yet, committed or not.
    pub(crate) unapplied: LogSize,
}

impl LogStoreState {
    /// The size of the entries in (`from`, `up_to`].
    fn between(&self, from: Option<LogId>, up_to: Option<LogId>) -> LogSize {
        let first = self.first_index();
        let count = |up_to: Option<LogId>| {
            let count = up_to.map_or(0, |up_to| up_to.index.saturating_add(1).saturating_sub(first));
            usize::try_from(count).unwrap_or(usize::MAX).min(self.slots.len())
        };
        let from = count(from);
        let up_to = count(up_to);
        if from >= up_to {
            return LogSize { entries: 0, bytes: 0 };
        }
        let bytes = self.slots[up_to - 1].end - self.slots[from].start();
        LogSize { entries: up_to - from, bytes: usize::try_from(bytes).unwrap_or(usize::MAX) }
    }
}

impl LogStore {
    /// The log's size, given the last applied entry.
    pub(crate) fn usage(&self, applied: Option<LogId>) -> LogUsage {
        let state = lock(&self.shared.state);
        let unapplied = state.between(applied, state.last());
        LogUsage { bytes: state.bytes, unflushed_bytes: state.unflushed_bytes, unapplied }
    }

    /// The index of the first entry that is not purged.
    pub(crate) fn first_kept(&self) -> u64 {
        lock(&self.shared.state).purged.map_or(0, |purged| purged.index + 1)
    }

    /// The size of the entries from index `first` to `last`.
    pub(crate) fn bytes_within(&self, first: u64, last: u64) -> usize {
        let at = |index| LogId::new(0, index);
        lock(&self.shared.state).between(first.checked_sub(1).map(at), Some(at(last))).bytes
    }

    /// The entries that are committed but not applied.
    pub(crate) fn apply_backlog(&self, applied: Option<LogId>) -> LogSize {
        let state = lock(&self.shared.state);
        state.between(applied, state.applicable)
    }
}
