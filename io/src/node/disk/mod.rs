//! The space on a node's disk: keeps the log short, and says what a full disk still takes.

mod compaction;
mod full;
mod slow_followers;

pub(crate) use compaction::Compaction;
pub(crate) use full::Space;
