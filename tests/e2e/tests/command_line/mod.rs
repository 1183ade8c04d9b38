//! The commands for keys, watches, leases, locks, certificates and users, as real processes against real nodes.

mod archive;
mod bytes;
mod conventions;
mod counter;
mod every_command;
mod keys;
mod lock;
mod maintenance;
mod no_data;
mod repair;
mod revert;
mod shell;
mod tls;
mod users;
mod watch;
