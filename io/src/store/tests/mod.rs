//! Tests of the store: against a map model, and under crashes and disk faults.

mod blocks;
mod corrupt_values;
mod crash;
mod disk_full;
mod fixture;
mod format_2;
mod model;
mod pacing;
mod salvage;
mod store;
mod transfer;
