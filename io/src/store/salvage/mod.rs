//! Salvage: reads whatever is intact in the data directory of a stopped node, for `quorate repair`.
//!
//! ```text
//!   index (tree) ─► rows ───┐
//!   value files ────────────┼─► SalvagedState ─► the state machine gives up what is lost ─► BackupWriter
//!   WAL (wal) ─► replay ────┘
//! ```
//!
//! Files are opened only for reading. The rows stay on the disk; memory holds the changes of the replayed entries, as
//! it did in the node. The result differs from the replicas, so it is a backup, which only a new cluster can use.

mod backup;
mod replay;
mod rows;
mod sectors;
mod state;
mod tree;
mod wal;

pub use self::backup::BackupWriter;
pub use self::replay::{LostEntry, ReplayRules, Replayed, replay};
pub use self::state::{RowRange, SalvagedState};
pub use self::wal::SalvagedWal;
