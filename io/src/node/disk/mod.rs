//! Disk space management: log compaction, garbage collection of the store, behaviour on a full disk, the scrubber.

mod compaction;
mod durable;
mod full;
mod reclaim;
mod scrubber;
mod slow_followers;

pub(crate) use compaction::LogCompactor;
pub(crate) use durable::durable_state;
pub(crate) use full::SpaceTracker;
pub(crate) use reclaim::reclaim;
pub use scrubber::ScrubProgress;
pub(crate) use scrubber::Scrubber;
