//! The committed log, in the model's terms.

use std::time::Duration;

use crate::api::{ByteString, KeyRange, Rejection, Request};

/// An applied entry. An entry that batches several requests appears once for each.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    /// 0 for a write of an earlier cluster, whose data this one starts with. No call has sent it.
    pub index: u64,
    pub term: u64,
    /// The cluster time.
    pub time: Duration,
    /// The machine version.
    pub version: u32,
    /// When the first replica applied it, in nanoseconds of the simulation.
    pub applied_ns: u64,
    pub command: ModelCommand,
    pub observed: Observed,
}

#[derive(Clone, Debug, Default)]
pub enum ModelCommand {
    /// A write, and the state machine's error, if any.
    Request(Request, Option<Rejection>),
    /// Binds the store to a cluster, and starts its history if no write has.
    Init { cluster: u64 },
    /// A backup of the entries so far is restored. The later entries and all calls are those of the new cluster.
    Restore,
    /// Replaces the member registry.
    SetMembers(crate::state::cluster::Cluster),
    /// Time has passed: leases expire.
    Tick,
    /// It changes nothing that the model has: bookkeeping, a retry that got its cached response, or a write without
    /// permission. The rules for calls decide whether its client's response is correct.
    #[default]
    Nothing,
}

/// What the state machine under test reports after an entry. The model takes from it the decisions that the contract
/// leaves to the store, such as when to compact, and checks their bounds.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    pub revision: i64,
    pub compacted: i64,
    /// The size limit of the history.
    pub keep_bytes: u64,
    /// The leases that exist after a tick.
    pub leases: Vec<i64>,
    /// What counts against the quota, if the store knows it.
    pub used_bytes: Option<u64>,
    /// Whether a compaction has steps left, and how many rows of the history those must remove.
    pub is_compacting: bool,
    pub compacted_rows: u64,
    /// Whether some of those rows must stay for the watchers of a large delete.
    pub is_removal_delayed: bool,
    /// The large deletes that are being swept: the revision, and a range that has the remaining keys.
    pub pending_deletes: Vec<(i64, KeyRange)>,
    /// How many keys of those deletes are not swept yet.
    pub unswept_keys: u64,
    /// A row that belongs to a lease that does not exist.
    pub orphaned_lease_row: Option<ByteString>,
}
