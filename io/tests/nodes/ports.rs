//! Ports for nodes that must know their addresses before they start. The unit tests of the library use this file too.

use std::net::TcpStream;
use std::sync::atomic::{AtomicU32, Ordering};

/// Free addresses that no other test in this process gets. The ports are below the ephemeral range, so they stay free
/// while their node is stopped.
pub fn addrs(count: usize) -> Vec<String> {
    const PORTS: u32 = 20_000;
    static TRIED: AtomicU32 = AtomicU32::new(0);
    // Two test processes start far from each other.
    let first = std::process::id() % PORTS * 7919;
    let candidates = (0..PORTS).map(|_| 12_000 + (first + TRIED.fetch_add(1, Ordering::Relaxed)) % PORTS);
    let addrs = candidates.map(|port| format!("127.0.0.1:{port}"));
    addrs.filter(|addr| TcpStream::connect(addr).is_err()).take(count).collect()
}
