//! The simulator through its public API: the simulated platform, and two example state machines.

mod bank;
mod leases;
mod platform;
