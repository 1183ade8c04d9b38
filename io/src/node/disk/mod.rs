//! Disk space management: log compaction, garbage collection of the store, and behaviour on a full disk.

mod compaction;
mod full;
mod reclaim;
mod scrubber;
mod slow_followers;

pub(crate) use compaction::LogCompactor;
pub(crate) use full::SpaceTracker;
pub(crate) use reclaim::reclaim;
pub(crate) use scrubber::{ScrubProgress, scrub, scrub_once};
