//! etcd's files: reads its snapshots and data directories, and writes its snapshots. For the server, not public API.
//!
//! ```text
//! snapshot, member/snap/db ─► bolt ─► convert ─┐
//! member/wal ─► member::wal ─► member::replay ─┴─► staging ─► a backup, which a node restores
//!
//! a view of the state ─► export ─► bolt ─► snapshot
//! ```
//!
//! etcd orders its records by revision, and this store orders them by key. So each direction sorts, on disk if
//! necessary. Only keys, positions and short values are sorted; a long value is read once, when it is written
//! out.

mod bolt;
mod convert;
mod error;
mod export;
mod extras;
mod member;
mod member_record;
mod schema;
#[cfg_attr(not(feature = "ring"), path = "without_ring.rs")]
mod sha256;
mod snapshot;
mod staging;
mod value_files;

pub use self::convert::{Revisions, Summary};
pub use self::error::{EtcdError, EtcdResult};
pub use self::export::SnapshotWriter;
pub use self::member::{
    CommittedState, Comparison, EtcdDirectory, EtcdSetup, MemberChange, MemberData, MigratedState, MigrationMode,
    OwnData, Survey, WalPosition, is_marker, is_migration_file,
};
pub use self::member_record::EtcdMember;
pub use self::snapshot::{EtcdSnapshot, SnapshotHash, is_etcd_snapshot};
pub use self::staging::{BackupParts, Scratch, StagedState, StateBuilder};
