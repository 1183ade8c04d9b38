//! The preset `migration`: a cluster that starts on etcd's data directories, or with a backup on every member.
//!
//! ```text
//! history ─► prologue ─► the disks ─► the run, with a launcher ─► rules ─► epilogue
//!    └─────────────── the first entries of the model's log ─────────┘
//! ```
//!
//! The clients and the reference model are those of any run. The model begins with the writes of the earlier cluster,
//! so it finds one that is lost, or that has another revision.

mod backup;
mod epilogue;
mod etcd;
mod history;
mod launcher;
mod plan;
mod prologue;
mod rules;
mod spec;
mod unmonitored;

pub(super) use self::epilogue::epilogue;
pub(super) use self::launcher::MigrationRun;
pub(super) use self::plan::draw;
pub(super) use self::prologue::disks;
pub(super) use self::rules::GOALS;
pub(super) use self::spec::{MigrationSpec, Variant};
