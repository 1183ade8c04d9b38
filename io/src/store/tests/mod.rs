//! The store against a map that is obviously right, and against crashes.

mod blocks;
mod crash;
mod disk_full;
mod fixture;
mod format_2;
mod model;
mod pacing;
mod store;
mod transfer;
