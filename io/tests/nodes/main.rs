//! Nodes on real disks and sockets, in this process.
#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    reason = "tests on real files, real sockets, real time"
)]

#[cfg(feature = "backup")]
mod archive;
mod backup;
mod bootstrap;
mod common;
mod conformance;
mod copies;
mod deadlines;
mod defragment;
mod fanout;
mod file_modes;
mod first_node;
mod force;
mod host;
mod isolation;
mod logged;
mod lone;
mod lost_volume;
mod members;
mod other_clusters;
mod ports;
mod ready;
mod rebuild;
mod repair;
mod requests;
#[cfg(feature = "tls")]
mod security;
mod slow_commands;
mod slow_follower;
mod typed;
mod versions;
#[cfg(not(feature = "tls"))]
mod without_tls;
