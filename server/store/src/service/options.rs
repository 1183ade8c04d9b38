//! The store's options, which come from flags.

use std::time::Duration;

use quorate::Work;
use quorate_kv::Retention;

/// The settings of one node. They may differ between the nodes of a cluster.
///
/// Public only for the simulator, which names every field so that it draws each new one. It may change in any release.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreOptions {
    /// The maximum size of a write.
    pub request_bytes_max: usize,
    /// How often an idle watcher gets a progress notification, if it requested them.
    pub progress_interval: Duration,
    /// How many learners `MemberAdd` allows.
    pub learners_max: usize,
    /// Whether membership changes that endanger the quorum are rejected.
    pub strict_reconfig: bool,
    /// While leading, this node compacts all but this many revisions periodically.
    pub revision_retention: Option<u64>,
    /// The period of that compaction.
    pub compaction_interval: Duration,
    /// A token expires at a node once it is this old, unless its use extends it.
    pub token_ttl: Duration,
    /// Whether a token stays valid at a node that sees it at least once per TTL. In etcd, a JWT does not.
    pub use_extends_tokens: bool,
    /// What the flags ask for: the settings for a cluster that has none yet, and a change if they differ from the
    /// member's last start.
    pub initial: Option<InitialSettings>,
    pub budgets: Budgets,
}

/// Resource budgets for a node's requests. The simulator lowers them so that small states exceed them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Budgets {
    /// The node's memory limit.
    pub memory_bytes: u64,
    /// How much a task reads before it yields.
    pub step: Work,
}

impl Default for Budgets {
    fn default() -> Self {
        Self { memory_bytes: 16 << 30, step: Work { rows: 512, bytes: 256 << 10 } }
    }
}

impl Budgets {
    /// A read charged with this much work skips the attempt in its caller's task.
    pub(super) fn skip_inline(self) -> Work {
        Work::rows(self.step.rows + 1)
    }

    /// The work for one watch response. A transaction with more work is heavy.
    pub(super) fn batch(self) -> Work {
        Work { rows: 8 * self.step.rows, bytes: 4 * self.step.bytes }
    }

    /// How much the watch hub reads before it yields. It runs once per hundreds of writes, and must match all of them.
    /// An event takes three rows. Most of the bytes are in memory, and are not copied.
    pub(super) fn matching(self) -> Work {
        Work { rows: 3 * self.step.rows, bytes: 32 * self.step.bytes }
    }

    /// A larger response to etcd's `Range` is sent while it is read.
    pub(super) fn unchunked_range_bytes(self) -> usize {
        2 * self.short_scan().bytes as usize
    }

    /// The work that a read may do without queueing behind long reads.
    pub(super) fn short_scan(self) -> Work {
        Work { rows: 32 * self.step.rows, bytes: 16 * self.step.bytes }
    }
}

/// Settings that are replicated. Public only for the simulator.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitialSettings {
    pub retention: Retention,
    /// 0 means no quota.
    pub quota_bytes: u64,
    pub txn_ops_max: u32,
}

impl Default for StoreOptions {
    /// etcd's defaults.
    fn default() -> Self {
        Self {
            request_bytes_max: 1536 << 10,
            progress_interval: Duration::from_secs(600),
            learners_max: 1,
            strict_reconfig: true,
            revision_retention: None,
            compaction_interval: Duration::from_secs(300),
            token_ttl: Duration::from_secs(300),
            use_extends_tokens: true,
            initial: None,
            budgets: Budgets::default(),
        }
    }
}
