//! The commands for keys, watches, leases and locks, as real processes against real nodes.

mod counter;
mod keys;
mod lock;
mod manners;
mod shell;
mod watch;
