//! The storage engine of the state machine: memtables (*layers*) over a durable key-value *base*.
//!
//! ```text
//!             apply                     freeze                     commit
//!   entries ────────► active layer ───────────────► frozen layer ──────────► base
//!                     (memory)     (D, X] is fixed  (memory)     durable, at D := X
//!                          └───────────────┬────────────┴──────────────────────┘
//!                                   one StoreView
//! ```
//!
//! The Raft log (WAL) makes a write durable. Applying only changes memory; a snapshot commits the layers to the base.
//! The invariants, where D is the last entry in the base and X the last applied entry:
//!
//! 1. purged ≤ snapshot = D ≤ min(committed, locally durable log): the builder waits for the log before it commits.
//! 2. There is one active layer, at most one frozen layer, and one base. A deleted key is a tombstone in a layer.
//! 3. A freeze takes exactly (D, X]; its commit writes the pairs, the membership and X in one durable transaction.
//! 4. A [`StoreView`] is immutable and spans all three; a new view is published after each commit.
//! 5. A commit carries the epoch and the D that it started from, and is rejected if either has changed. Installing a
//!    snapshot starts a new generation and epoch: new files, an atomic pointer switch, and a fenced old index.
//! 6. A row references only durable tails. A value file is removed only after a durable commit that does not use it.
//! 7. A rewrite (defragmentation) creates a new generation with the same pairs, D and epoch.
//!
//! The base is a map in memory, or an *index* and *value files* on disk (key-value separation). The index is a redb
//! database in a file of checksummed blocks. It holds keys, short values and the heads of long values, whose tails are
//! appended once to value files. Placement, counts and garbage collection are local to a node: digests, snapshots and
//! backups contain only the pairs.
//!
//! - In-memory reads and writes: `view`, `batch`, `layers`, `layer`, `memtable`, `overlay`, `tail`; `bloom`,
//!   `cached_rows`, `read_cache`.
//! - Files: `directory`, `open`, `removal`, `values`; the index: `blocks`, `redb`, `index`, `counts`.
//! - Commits, installs and rewrites: `writer`, `transaction`, `builder`, `rewrite`; their scheduling: `pacer`, `gc`.
//! - Corrupt values: `read_scope`, `tail_origin`, `scrub`, `corrupt_values`, `patches`; for a peer: `copy_search`.
//! - Reading the corrupt directory of a stopped node: `salvage`.
//!
//! # Guarantees under disk faults
//!
//! *Power loss or kill* at any instant, with unsynced writes lost, kept, reordered or torn: the store opens at the last
//! reported commit or at the one in flight. A partly received snapshot is discarded; an install is atomic. Opening
//! reads the checksums (one block per 4 MiB of index), the counts, and only a few data pages.
//!
//! *A failed write or sync*: this process never writes to that file again, the failure is recorded, and the node stops.
//! Opening rewrites and syncs what an earlier process may have left only in the page cache (`CURRENT`, both header
//! copies) before relying on it. A failed snapshot transfer or rewrite is only abandoned, and its files are removed.
//!
//! *A full disk* is not a failure. A commit that runs out of space stays in memory and is retried; meanwhile D does not
//! advance and nothing is purged, but reads and applies continue. An incoming snapshot is rejected during the transfer.
//! Switching to a snapshot and marking corruption use the reserve.
//!
//! *Bit rot, lost and misdirected writes* of any single block are detected on read: see `blocks` and `values`. Corrupt
//! data is never served or applied to: the read fails, and
//! [`StoreView::query`] discards the reader's results. One valid header copy suffices; an invalid one is rewritten.
//! Corruption in blocks that no commit references is harmless. *Not* detected here: a disk that lies about syncs and
//! then loses several writes, reverting to an earlier commit. If the log was purged meanwhile, opening the log detects
//! the gap.
//!
//! *A corrupt value* fails only its readers, until the node has a peer's copy (`crate::node::repair`).
//!
//! *A corrupt index* is rebuilt under the same identity, because the log and the vote are intact in other files.
//! Corruption found at run time is marked durably, and the node exits with code 6. The next start checks again and
//! rebuilds the store before consensus starts: from the log if nothing was purged, otherwise from a peer's snapshot
//! (`crate::node::start::rebuild`). A crash during the rebuild restarts it. A store is discarded only if a second read,
//! from the disk, confirms the corruption.

mod base;
mod batch;
mod blocks;
mod bloom;
mod bounds;
mod builder;
mod cached_rows;
mod copy_search;
mod corrupt_values;
mod counts;
pub(crate) mod directory;
mod error;
mod gc;
mod index;
mod key;
mod layer;
mod layers;
mod memory;
mod memtable;
pub(crate) mod open;
mod overlay;
mod pacer;
mod patches;
mod read_cache;
mod read_scope;
mod redb;
mod removal;
mod rewrite;
pub mod salvage;
mod scan;
mod scrub;
mod system_state;
mod tail;
mod tail_origin;
#[cfg(test)]
mod tests;
mod thresholds;
mod transaction;
mod values;
mod view;
mod writer;

pub(crate) use base::{ApplyState, BaseView};
pub(crate) use batch::ApplyBatch;
pub(crate) use builder::{BuiltGeneration, GenerationBuilder, layout_for};
pub(crate) use corrupt_values::{CorruptValues, RepairTask};
pub use directory::{StoreDirectory, store_name};
pub(crate) use error::EIO;
pub(crate) use error::Result;
pub use error::StoreError;
pub(crate) use gc::RowSizeEstimate;
pub(crate) use layer::MemLayer;
pub(crate) use layers::{FrozenLayer, Layers};
pub(crate) use memory::MemoryBase;
pub(crate) use pacer::PacerSchedule;
pub use read_scope::has_read_failed;
pub(crate) use scan::BaseScan;
pub(crate) use tail::ReadHooks;
pub use thresholds::Thresholds;
pub(crate) use view::StoreSetup;
pub use view::StoreView;
pub(crate) use writer::{CommitResult, RewriteGoal, RewriteResult, StoreWriter};

/// The first failure of a store. Readers check it after reading, because [`StateRef`](quorate_core::StateRef) cannot
/// return errors.
pub(crate) type StoreFault = crate::sync::first_error::FirstError<StoreError>;

/// From this [feature level](quorate_core::FEATURE_LEVEL) on, all members read store format 2 and none is downgraded.
pub(crate) const FORMAT_2: u32 = 4;
