//! Runs the production bindings through the same conformance suites as the simulated ones, so that the two cannot drift
//! apart.

#[path = "../../../sim/engine/src/conformance/disk.rs"]
mod disk;
#[path = "../../../sim/engine/src/conformance/net.rs"]
mod net;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::inside::tokio::{RealDisk, TcpNet};

#[test]
fn real_disk_passes_the_conformance_suite() {
    let dir = tempfile::tempdir().unwrap();
    Runtime::run(disk::suite(RealDisk, dir.path().to_owned()));
}

#[test]
fn tcp_passes_the_conformance_suite() {
    Runtime::run(net::suite::<_, Runtime>(TcpNet::default(), TcpNet::default(), "127.0.0.1:0"));
}
