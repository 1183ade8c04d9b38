//! A state that is built outside a node, in bounded memory, and then written as a backup.
//!
//! ```text
//! rows in any order ─► sorter ─► table ─► StagedState, with changes in memory ─► BackupParts
//! ```
//!
//! A row's value may end with an [`Extent`] of the source file, which is read only for the backup.

mod backup;
mod scratch;
mod sorter;
mod state;
mod table;

pub use self::backup::BackupParts;
pub use self::scratch::Scratch;
pub(super) use self::sorter::{ExternalSorter, MergedRuns};
pub(super) use self::state::Extent;
pub use self::state::{StagedState, StateBuilder};
