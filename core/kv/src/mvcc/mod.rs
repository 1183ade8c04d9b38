//! MVCC: the current record of each key, the history of changes, and compaction.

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
pub(crate) mod retention;
pub(crate) mod state;
pub(crate) mod sweep;
pub(crate) mod versions;
pub(crate) mod visible;
pub(crate) mod write;
