//! The network between the nodes. Peers connect through a proxy, which forwards bytes unless the link is cut.
//!
//! A node does not identify itself before its first byte, so the proxy looks up in `/proc` which process owns the other
//! end of a connection.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

/// The maximum delay on a cut link, in steps of 5 ms: longer than any fault of this test.
const STEPS_MAX: usize = 12_000;

/// A directed link between two nodes.
#[derive(Debug, Default)]
struct ProxyLink {
    is_cut: AtomicBool,
}

/// All nodes, and the links between them.
#[derive(Debug)]
pub struct ProxyNetwork {
    /// The pid of each node, or 0.
    processes: Vec<AtomicU32>,
    /// Indexed by sender, then by receiver.
    links: Vec<Vec<ProxyLink>>,
    ports: OnceLock<Vec<u16>>,
}

impl ProxyNetwork {
    /// Opens a proxy for each node's peer port.
    pub fn open(peer_ports: &[u16]) -> Arc<Self> {
        let count = peer_ports.len();
        let links = (0..count).map(|_| (0..count).map(|_| ProxyLink::default()).collect()).collect();
        let processes = (0..count).map(|_| AtomicU32::new(0)).collect();
        let network = Arc::new(Self { processes, links, ports: OnceLock::new() });
        let ports = peer_ports.iter().enumerate().map(|(node, peer_port)| {
            let port = e2e::free_port();
            let listener = TcpListener::bind(("127.0.0.1", port)).expect("the port is free");
            let network = network.clone();
            let peer_port = *peer_port;
            // The thread runs until the test process exits.
            thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    network.connect(node, stream, peer_port);
                }
            });
            port
        });
        network.ports.set(ports.collect()).expect("it is set once");
        network
    }

    /// The proxy port at which the other nodes reach `node`.
    pub fn port(&self, node: usize) -> u16 {
        self.ports.get().expect("set in `open`")[node]
    }

    /// Records a node's current pid.
    pub fn set_pid(&self, node: usize, process: u32) {
        self.processes[node].store(process, Ordering::SeqCst);
    }

    /// Holds back all traffic from `from` to `to`.
    pub fn cut(&self, from: usize, to: usize) {
        self.links[from][to].is_cut.store(true, Ordering::SeqCst);
    }

    /// Holds back all traffic to and from `node`.
    pub fn isolate(&self, node: usize) {
        for other in 0..self.links.len() {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Restores all links, and delivers the delayed bytes.
    pub fn heal(&self) {
        for link in self.links.iter().flatten() {
            link.is_cut.store(false, Ordering::SeqCst);
        }
    }

    /// Proxies a connection to the peer port of `node`. When a node exits, its connections close too.
    fn connect(self: &Arc<Self>, node: usize, near: TcpStream, peer_port: u16) {
        let Some(peer) = near.peer_addr().ok().and_then(|address| self.owner(address.port())) else { return };
        let Ok(far) = TcpStream::connect(("127.0.0.1", peer_port)) else { return };
        let copies = (near.try_clone(), far.try_clone());
        let (Ok(near_copy), Ok(far_copy)) = copies else { return };
        for (from, to, input, output) in [(peer, node, near, far), (node, peer, far_copy, near_copy)] {
            let network = self.clone();
            thread::spawn(move || network.forward(from, to, input, output));
        }
    }

    /// The node whose process owns the connection from `port`.
    fn owner(&self, port: u16) -> Option<usize> {
        let table = fs::read_to_string("/proc/net/tcp").ok()?;
        let local = format!("0100007F:{port:04X}");
        let line = table.lines().find(|line| line.split_whitespace().nth(1) == Some(&local))?;
        let socket = format!("socket:[{}]", line.split_whitespace().nth(9)?);
        self.processes.iter().position(|process| {
            let files = fs::read_dir(format!("/proc/{}/fd", process.load(Ordering::SeqCst)));
            let mut links = files.into_iter().flatten().flatten().filter_map(|file| fs::read_link(file.path()).ok());
            links.any(|link| link.as_os_str() == socket.as_str())
        })
    }

    /// Forwards bytes until the connection closes.
    fn forward(&self, from: usize, to: usize, mut input: TcpStream, mut output: TcpStream) {
        let _ = (input.set_nodelay(true), output.set_nodelay(true));
        let mut buffer = vec![0; 64 << 10];
        loop {
            let read = input.read(&mut buffer).unwrap_or(0);
            for _ in 0..STEPS_MAX {
                if !self.links[from][to].is_cut.load(Ordering::SeqCst) {
                    break;
                }
                e2e::pause(Duration::from_millis(5));
            }
            if read == 0 || output.write_all(&buffer[..read]).is_err() {
                break;
            }
        }
        // Either direction closes the whole connection, which may already be closed.
        let _ = (input.shutdown(Shutdown::Both), output.shutdown(Shutdown::Both));
    }
}
