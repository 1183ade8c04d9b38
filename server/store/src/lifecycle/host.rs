//! Host information for the health report: the clock, disk space and certificates.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;
use std::time::SystemTime;
use std::{fs, io};

use quorate::inside::lock;
use quorate::inside::tokio::RealDisk;
use quorate::{NodeConfig, PeerMode, Storage};
use quorate_kv::etcd::Scratch;

use crate::migration::peer_addresses;
use crate::service::{CertValidity, HostInfo, VolumeSpace};

/// The unit of `st_blocks`, whatever the file system's block size.
const BLOCK_BYTES: u64 = 512;
/// The log and the store have one directory each. Deeper files are not the node's.
const DEPTH_MAX: u32 = 2;

/// Reads the current certificates of the client listeners or of the peer port.
pub(super) type CertSource = Box<dyn Fn() -> Vec<CertValidity> + Send + Sync>;

/// The host that this node runs on.
pub(super) struct LocalHost {
    storage: Storage,
    has_peer_tls: bool,
    certificates: Vec<CertSource>,
    /// A request and the maintenance may replace that file at once, and would share its temporary name.
    peer_addresses: Mutex<()>,
}

impl LocalHost {
    pub(super) fn new(config: &NodeConfig, certificates: Vec<CertSource>) -> Self {
        let has_peer_tls = config.peer_tls.is_some() && config.peer_mode != PeerMode::Accept;
        Self { storage: config.storage.clone(), has_peer_tls, certificates, peer_addresses: Mutex::default() }
    }
}

impl HostInfo for LocalHost {
    fn now_s(&self) -> u64 {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
    }

    fn disk_space(&self) -> Option<VolumeSpace> {
        let Storage::Dir(dir) = &self.storage else { return None };
        // Some network file systems report zero blocks.
        let system = rustix::fs::statvfs(dir).ok().filter(|system| system.f_blocks > 0)?;
        Some(VolumeSpace {
            free_bytes: system.f_bavail.saturating_mul(system.f_frsize),
            total_bytes: system.f_blocks.saturating_mul(system.f_frsize),
            data_bytes: disk_usage(dir, DEPTH_MAX),
        })
    }

    fn scratch(&self) -> Scratch {
        let dir = if let Storage::Dir(dir) = &self.storage { dir.clone() } else { std::env::temp_dir() };
        Scratch::in_directory(RealDisk, dir, rand::random())
    }

    fn certificates(&self) -> Vec<CertValidity> {
        self.certificates.iter().flat_map(|source| source()).collect()
    }

    fn has_peer_tls(&self) -> bool {
        self.has_peer_tls
    }

    fn update_peer_addrs(&self, addrs: &[String]) -> io::Result<()> {
        let Storage::Dir(dir) = &self.storage else { return Ok(()) };
        let _writing = lock(&self.peer_addresses);
        peer_addresses::update(&RealDisk, dir, addrs)
    }
}

/// Files may disappear during the scan, so an unreadable one counts as empty.
fn disk_usage(dir: &Path, depth: u32) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() && depth > 0 => disk_usage(&entry.path(), depth - 1),
        Ok(found) => found.blocks() * BLOCK_BYTES,
        Err(_) => 0,
    });
    bytes.sum()
}
