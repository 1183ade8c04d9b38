//! What flags set about the store.

use std::time::Duration;

use quorate::Work;
use quorate_kv::Retention;

/// The settings of one node. Nodes of a cluster may have different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoreOptions {
    /// The longest write.
    pub(crate) request_bytes_max: usize,
    /// A watcher that asks for it is told after so long that nothing has happened.
    pub(crate) progress_interval: Duration,
    /// How many learners `MemberAdd` allows.
    pub(crate) learners_max: usize,
    /// Whether changes of the members are refused that endanger the quorum.
    pub(crate) strict_reconfig: bool,
    /// While this node leads, it compacts all but so many revisions, every five minutes.
    pub(crate) revision_retention: Option<u64>,
    /// A token ends at a node that has not seen it for so long, once it is as old.
    pub(crate) token_ttl: Duration,
    /// What a cluster gets that has no such settings yet.
    pub(crate) initial: Option<InitialSettings>,
    pub(crate) budgets: Budgets,
}

/// What a node's requests may take. The simulator makes them so small that small states exceed them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Budgets {
    /// The node's memory limit.
    pub memory_bytes: u64,
    /// What a task reads before it lets other tasks run.
    pub step: Work,
}

impl Default for Budgets {
    fn default() -> Self {
        Self { memory_bytes: 16 << 30, step: Work { rows: 512, bytes: 256 << 10 } }
    }
}

impl Budgets {
    /// A read that is charged this much makes no attempt in its caller's task.
    pub(super) fn skip_inline(self) -> Work {
        Work::rows(self.step.rows + 1)
    }

    /// What is read for one response of a watch. A transaction with more work is a heavy one.
    pub(super) fn batch(self) -> Work {
        Work { rows: 8 * self.step.rows, bytes: 4 * self.step.bytes }
    }

    /// What the watch hub reads before it lets other tasks run. It gets one turn while hundreds of writes get theirs, and must match all of them.
    /// An event takes three rows. Most of the bytes are in memory, and are not copied.
    pub(super) fn matching(self) -> Work {
        Work { rows: 3 * self.step.rows, bytes: 32 * self.step.bytes }
    }

    /// A response of etcd's `Range` with more bytes is sent as it is read.
    pub(super) fn unchunked_range_bytes(self) -> usize {
        2 * self.short_scan().bytes as usize
    }

    /// What a read may take without waiting for long ones, and without reserving memory.
    pub(super) fn short_scan(self) -> Work {
        Work { rows: 32 * self.step.rows, bytes: 16 * self.step.bytes }
    }
}

/// Settings that are replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InitialSettings {
    pub(crate) retention: Retention,
    /// 0: no quota.
    pub(crate) quota_bytes: u64,
    pub(crate) txn_ops_max: u32,
}

impl Default for StoreOptions {
    /// As etcd has them.
    fn default() -> Self {
        Self {
            request_bytes_max: 1536 << 10,
            progress_interval: Duration::from_secs(600),
            learners_max: 1,
            strict_reconfig: true,
            revision_retention: None,
            token_ttl: Duration::from_secs(300),
            initial: None,
            budgets: Budgets::default(),
        }
    }
}
