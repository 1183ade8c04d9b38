//! What a node does about its disk while it runs: keeps the log short, makes room, hands over while the disk hangs, and stops when it has lost its
//! directory.

pub(crate) mod backup;
mod compaction;
mod full;
mod slow_followers;
mod watch;

pub(crate) use compaction::LogLimit;
