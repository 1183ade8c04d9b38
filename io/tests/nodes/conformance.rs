//! Runs the production bindings through the same conformance suites as the simulated ones, so that the two cannot drift
//! apart.

#[path = "../../../sim/engine/src/conformance/disk.rs"]
mod disk;
#[path = "../../../sim/engine/src/conformance/net.rs"]
mod net;

use openraft_rt::AsyncRuntime;
use quorate::inside::tokio::{RealDisk, TcpNet, TokioRuntime};

#[test]
fn real_disk_passes_the_conformance_suite() {
    let dir = std::env::temp_dir().join(format!("quorate-disk-{}", std::process::id()));
    TokioRuntime::run(disk::suite(RealDisk, dir.clone()));
    std::fs::remove_dir_all(dir).expect("it is ours");
}

#[test]
fn tcp_passes_the_conformance_suite() {
    TokioRuntime::run(net::suite::<_, TokioRuntime>(TcpNet::default(), TcpNet::default(), "127.0.0.1:0"));
}
