//! The simulator through its public API: the simulated platform, and example state machines.

mod bank;
mod compat;
mod cost;
mod leases;
mod platform;
