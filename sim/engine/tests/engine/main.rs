//! The simulator through its public API: the simulated platform, and example state machines.

mod bank;
mod cost;
mod leases;
mod platform;
