//! Host information for the health report: the clock, disk space and certificates.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use quorate::inside::tls::{self, Certificate, TlsStatus};
use quorate::inside::tokio::RealDisk;
use quorate::{NodeConfig, PeerMode, Storage, TlsFiles};
use quorate_kv::etcd::Scratch;

use crate::http::AcceptorTls;
use crate::service::{CertValidity, HostInfo, VolumeSpace};

/// The unit of `st_blocks`, whatever the file system's block size.
const BLOCK_BYTES: u64 = 512;
/// The log and the store have one directory each. Deeper files are not the node's.
const DEPTH_MAX: u32 = 2;

/// The host that this node runs on.
pub(super) struct LocalHost {
    storage: Storage,
    peer_tls: Option<TlsFiles>,
    peer_mode: PeerMode,
    tls: Option<AcceptorTls>,
}

impl LocalHost {
    pub(super) fn new(config: &NodeConfig, tls: Option<AcceptorTls>) -> Self {
        Self { storage: config.storage.clone(), peer_tls: config.peer_tls.clone(), peer_mode: config.peer_mode, tls }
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
        let clients = self.tls.as_ref().map(|tls| ("client", tls.files.loaded()));
        let peers = self.peer_tls.as_ref().map(|files| {
            let read = |path| Certificate::read(path).unwrap_or_default();
            let certificate = read(&files.cert).into_iter().next();
            let trusted = files.trusted_ca.as_deref().map(read).unwrap_or_default();
            let problem = tls::check(files).err().map(|error| error.to_string());
            ("peer", TlsStatus { certificate, trusted, problem })
        });
        clients.into_iter().chain(peers).flat_map(|(kind, loaded)| validities(kind, loaded)).collect()
    }

    fn has_peer_tls(&self) -> bool {
        self.peer_tls.is_some() && self.peer_mode != PeerMode::Accept
    }
}

/// The validity of the node's certificate and of one CA: its issuer, or else the CA that expires last.
fn validities(kind: &str, status: TlsStatus) -> impl Iterator<Item = CertValidity> + use<> {
    let TlsStatus { certificate, trusted, problem } = status;
    let issuer = certificate.as_ref().map(|own| &own.issuer);
    let ca = trusted.iter().max_by_key(|ca| (Some(&ca.subject) == issuer, ca.not_after));
    let validity = |kind: String, certificate: &Certificate, problem| CertValidity {
        kind,
        subject: certificate.subject.clone(),
        from_s: u64::try_from(certificate.not_before).unwrap_or(0),
        until_s: u64::try_from(certificate.not_after).unwrap_or(0),
        problem,
    };
    let own = certificate.as_ref().map(|own| validity(kind.to_owned(), own, problem));
    own.into_iter().chain(ca.map(|ca| validity(format!("{kind}-ca"), ca, None)))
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
