//! Conformance suites for the platform's traits. Each uses only its trait and runs on every implementation, so that the
//! simulated one cannot drift from production's.

pub mod disk;
pub mod net;
