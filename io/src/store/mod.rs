//! The state machine store: holds the key-value pairs of the state.
//!
//! ```text
//!             apply                     freeze                     commit
//!   entries ────────► active layer ───────────────► frozen layer ──────────► base
//!                     (memory)     (D, X] is fixed  (memory)     durable, at D := X
//!                          └───────────────┬────────────┴──────────────────────┘
//!                                   one StoreView
//! ```
//!
//! The log makes a write durable. Applying only changes memory; at a snapshot the layers are committed to the
//! base. The invariants, with D the last entry that is in the base, and X the last applied one:
//!
//! 1. purged ≤ snapshot = D ≤ min(committed, locally durable log): the builder waits for the log before it commits.
//! 2. One active layer, at most one frozen layer, one base. A deleted key is a tombstone in a layer.
//! 3. A freeze takes exactly (D, X]; its commit writes pairs, membership and X in one durable transaction.
//! 4. A [`StoreView`] is immutable and has all three; a new one is published after the commit has taken place.
//! 5. A commit names the epoch and the D it started from, and is refused when either is no longer so. Installing
//!    a snapshot makes a new generation and a new epoch: new files, a pointer switched atomically, the old index fenced off.
//! 6. A row refers only to tails that are durable, and a value file is removed only after a durable commit without it.
//! 7. A rewrite makes a new generation with the same pairs, the same D and the same epoch.
//!
//! The base is a map in memory, or on disk an *index* and *value files*. The index is a redb database in a file of checksummed blocks. It has the
//! keys, short values, and the heads of long ones; their tails are appended to value files, once. Where a value lies, the counts, and the
//! reclaiming of space are local to a node: digests, snapshots and backups have only the pairs.
//!
//! | what | where |
//! |---|---|
//! | reading and changing the state in memory | `view`, `batch`, `layer`, `filter`, `layers`, `tail` |
//! | the files | `directory`, `open`, `removal`; the index: `blocks`, `redb`, `index`, `counts`; `values` |
//! | commits, installs, rewrites | `writer`, then `transaction`, `building`, `rewrite`; how fast to commit: `pacer`; when to rewrite: `garbage` |
//!
//! # What holds on a disk
//!
//! *Power loss and kill*, at any instant, with unsynced writes lost, kept, reordered or torn: the store opens at the
//! last commit that was reported, or at the one under way. A snapshot that was being received is gone; one that was
//! being installed is in force wholly or not at all. Opening reads the checksums, one block for each 4 MiB of the index,
//! the counts, and of the data only a few pages.
//!
//! *A failed write or sync*: nothing is written to that file any more, by this process; the failure is remembered,
//! and the node stops. Opening writes and syncs again what an earlier process may have left in the page cache only
//! (`CURRENT`, both copies of the header) before it relies on it. The transfer of a snapshot and a rewrite are no
//! commits: if one fails, it is given up, and its files are removed.
//!
//! *A full disk* fails nothing. A commit that finds no space stays in memory and is tried again until there is space;
//! D does not move and nothing is purged meanwhile; reads and applies go on. A snapshot is refused while it is received.
//! Switching to it, and marking damage, use the reserve.
//!
//! *Rot, lost and misdirected writes* of any single block are found when it is read: see `blocks` and `values`. What
//! is damaged is never served, and never applied to: the read fails, the failure is remembered, and every reader
//! checks for it ([`StoreView::check`]) before using what was read. One good copy of the header is enough; a bad
//! one is written again. Damage in blocks that no commit refers to is harmless. What is *not* found: a disk that
//! lies about syncs and then loses several writes at once, to the state of an earlier commit. If the log was purged
//! meanwhile, the store is then behind it, which is found when the log is opened.
//!
//! *A damaged store* is rebuilt under the same identity, since the log and the vote are in other files and intact. Damage that
//! is found at run time is marked, durably, and the node stops with exit code 6. The next start looks for
//! it again, and rebuilds the store before consensus starts, from the log if nothing was purged, else from a peer's
//! snapshot (`crate::node::rebuild`). After a crash during that, the next start does it. One wrong read is no damage:
//! a store is given up only if a second read, from the disk, confirms it.

mod base;
mod batch;
mod blocks;
mod bloom;
mod bounds;
mod builder;
mod counts;
pub(crate) mod directory;
mod error;
mod fault;
mod gc;
mod index;
mod key;
mod layer;
mod layers;
mod memory;
pub(crate) mod open;
mod pacer;
mod read_cache;
mod redb;
mod removal;
mod rewrite;
mod scan;
mod system_state;
mod tail;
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
pub use directory::{StoreDirectory, store_name};
pub(crate) use error::Result;
pub use error::StoreError;
pub(crate) use fault::StoreFault;
pub(crate) use gc::RowSizeEstimate;
pub(crate) use layer::MemLayer;
pub(crate) use layers::{FrozenLayer, Layers};
pub(crate) use memory::MemoryBase;
pub(crate) use pacer::PacerSchedule;
pub(crate) use scan::BaseScan;
pub(crate) use tail::ReadHooks;
pub use thresholds::Thresholds;
pub(crate) use view::StoreSetup;
pub use view::StoreView;
pub(crate) use writer::{CommitResult, RewriteGoal, RewriteResult, StoreWriter};

/// From this [feature level](quorate_core::FEATURE_LEVEL) on, all members can read store format 2. No node goes back to an older program then.
pub(crate) const FORMAT_2: u32 = 4;
