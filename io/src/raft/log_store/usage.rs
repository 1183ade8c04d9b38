//! How much the log has, and how much of it waits for the disk or for the state machine.

use openraft_rt::AsyncRuntime;
use quorate_core::LogId;

use super::{LogStore, LogStoreState};
use crate::jobs::lock;
use crate::platform::Platform;

/// Some entries: how many, and about how many bytes they take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogSize {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

impl LogSize {
    /// This many times as many.
    pub(crate) fn times(self, times: usize) -> Self {
        Self { entries: self.entries.saturating_mul(times), bytes: self.bytes.saturating_mul(times) }
    }

    /// Whether these are more entries, or more bytes, than `most`.
    pub(crate) fn exceeds(self, limit: Self) -> bool {
        self.entries > limit.entries || self.bytes > limit.bytes
    }
}

/// What the log has at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogUsage {
    /// Bytes of all entries.
    pub(crate) bytes: usize,
    /// Bytes of those that are not durable yet.
    pub(crate) unflushed_bytes: usize,
    /// The entries that are not applied yet, committed or not.
    pub(crate) unapplied: LogSize,
}

impl<R: AsyncRuntime> LogStoreState<R> {
    /// The entries after `from`, up to `upto`.
    fn between(&self, from: Option<LogId>, up_to: Option<LogId>) -> LogSize {
        let first = self.first_index();
        let count = |up_to: Option<LogId>| {
            let count = up_to.map_or(0, |up_to| up_to.index.saturating_add(1).saturating_sub(first));
            usize::try_from(count).unwrap_or(usize::MAX).min(self.slots.len())
        };
        let (from, up_to) = (count(from), count(up_to));
        if from >= up_to {
            return LogSize { entries: 0, bytes: 0 };
        }
        let bytes = self.slots[up_to - 1].end - self.slots[from].start();
        LogSize { entries: up_to - from, bytes: usize::try_from(bytes).unwrap_or(usize::MAX) }
    }
}

impl<P: Platform> LogStore<P> {
    /// What the log has, if everything up to `applied` is applied.
    pub(crate) fn usage(&self, applied: Option<LogId>) -> LogUsage {
        let state = lock(&self.shared.state);
        let unapplied = state.between(applied, state.last());
        LogUsage { bytes: state.bytes, unflushed_bytes: state.unflushed_bytes, unapplied }
    }

    /// The entries that are known to be committed, and not applied.
    pub(crate) fn apply_backlog(&self, applied: Option<LogId>) -> LogSize {
        let state = lock(&self.shared.state);
        state.between(applied, state.committed)
    }
}
