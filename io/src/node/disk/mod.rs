//! Disk management: log compaction, commits and garbage collection of the store, a full disk, the scrubber.

mod compaction;
mod durable;
mod full;
mod idle_commit;
mod reclaim;
mod scrubber;
mod slow_followers;

pub(crate) use compaction::LogCompactor;
pub(crate) use durable::durable_state;
pub(crate) use full::SpaceTracker;
pub(crate) use idle_commit::commit_when_idle;
pub(crate) use reclaim::reclaim;
pub use scrubber::ScrubProgress;
pub(crate) use scrubber::Scrubber;
