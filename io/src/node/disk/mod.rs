//! The space on a node's disk: keeps the log short, reclaims the store's garbage, and says what a full disk still takes.

mod compaction;
mod full;
mod reclaim;
mod slow_followers;

pub(crate) use compaction::LogCompactor;
pub(crate) use full::SpaceTracker;
pub(crate) use reclaim::reclaim;
