//! MVCC: the current record of each key, the history of changes, and compaction.
//!
//! Unlike etcd, the store has no index of revisions in memory. A key's [`record`] links to the [`history`] row of the
//! change that wrote it, and that row contains the previous record. A read at an earlier revision follows these links.
//!
//! - Writing: [`write`](mod@write). A large delete leaves a [`range_tombstone`], which [`sweep`] removes in steps and
//!   [`visible`] applies to reads until then.
//! - Reading: [`range`], [`range_stream`], [`count`], [`listing`], [`versions`], and [`events`] for watches.
//! - Compaction: [`state`] has the compacted revision, [`retention`] advances it, and [`compaction`] removes the rows.

pub(crate) mod compaction;
pub(crate) mod count;
pub(crate) mod cursor;
pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod last_change;
pub(crate) mod layout;
pub(crate) mod listing;
pub(crate) mod range;
pub(crate) mod range_stream;
pub(crate) mod range_tombstone;
pub(crate) mod record;
pub(crate) mod removal_delay;
pub(crate) mod retention;
pub(crate) mod state;
pub(crate) mod sweep;
pub(crate) mod versions;
pub(crate) mod visible;
pub(crate) mod write;
