//! Tests of the checkers: with fixed histories, with random histories of a simulated store, and by brute force.

mod brute;
mod cluster_time;
mod compat;
mod linearizability;
mod log_order;
mod raft;
mod random;
mod revision_order;
mod store;
mod support;
