//! The harness of the end-to-end tests: real `quorate` processes on real sockets and real disks.
//!
//! ```text
//! Cluster ── Node ── Process      started, signalled, waited for, killed when dropped
//!    └─ kv::Client ── http::Client    one request, and whether it may have had its effect
//! ```
//!
//! No test sleeps to wait for an event: [`eventually`] polls until a deadline. Each test has one directory under the
//! target directory, which is removed on success. On failure, the last lines of each process's log are printed.

mod admin;
mod binary;
mod browser;
mod cluster;
mod directory;
mod eventually;
pub mod http;
pub mod http2;
pub mod kv;
mod ports;
mod process;
mod random;
mod skip;
mod slow_disk;
mod small_disk;
mod strace;
mod throttle;
mod walkthrough;

pub use admin::{cli_ok, run_cli, start_node, wait_voters};
pub use binary::quorate;
pub use browser::Browser;
pub use cluster::{Cluster, Member, Node, NodesResponse};
pub use directory::TestDir;
pub use eventually::{DEADLINE, POLL_INTERVAL, eventually, pause};
pub use ports::free_port;
pub use process::{Process, Signal, output};
pub use random::Random;
pub use skip::skip;
pub use slow_disk::SlowDisk;
pub use small_disk::{FileSystem, SmallDisk};
pub use strace::can_trace;
pub use throttle::Throttle;
pub use walkthrough::Walkthrough;
