//! Disk access that the WAL and the store share.

pub(crate) mod jobs;
pub(crate) mod panic;
pub(crate) mod reread;
