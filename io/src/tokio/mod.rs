//! The production implementation of the disk and network seams, and the threads of a node.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is the one place that touches the real world; see clippy.toml"
)]

mod bucket;
mod consensus_thread;
mod disk;
mod net;
mod protect;
mod quiet_openraft;
mod secret_file;
#[cfg(test)]
pub(crate) mod small_disk;
mod stream;
#[cfg(feature = "tls")]
pub mod tls;
mod worker;

use std::io;
use std::sync::Arc;
use std::thread;

use ::tokio::runtime::Handle;

use self::consensus_thread::ConsensusThread;
use crate::platform::{Platform, Spawner};

pub(crate) use bucket::{Keys, open_bucket};
pub(crate) use disk::warn_if_accessible;
pub use disk::{RealDisk, RealFile};
pub(crate) use net::BoundListener;
pub use net::{TcpListener, TcpNet, connect, listen};
pub(crate) use protect::Protection;
pub use stream::{PeerRead, PeerWrite};

/// The production platform: tokio, files and TCP.
#[derive(Clone, Debug, Default)]
pub struct TokioPlatform {
    disk: RealDisk,
    net: TcpNet,
}

impl TokioPlatform {
    /// A platform for a node whose listener may already be bound.
    pub(crate) fn listening(listener: Option<BoundListener>, protection: Protection) -> Self {
        Self { disk: RealDisk, net: TcpNet::listening(listener, protection) }
    }
}

impl Platform for TokioPlatform {
    type Disk = RealDisk;
    type Net = TcpNet;

    fn start_spawner(&self) -> io::Result<Arc<dyn Spawner>> {
        let host = Handle::try_current().map_err(|_| io::Error::other("start the node inside a tokio runtime"))?;
        let thread = ConsensusThread::start(host)
            .map_err(|error| io::Error::new(error.kind(), format!("{error}; raise the limits of this process")))?;
        Ok(Arc::new(thread))
    }

    fn disk(&self) -> &RealDisk {
        &self.disk
    }

    fn net(&self) -> &TcpNet {
        &self.net
    }
}

/// Reads a small text file, which may be a pipe.
pub(crate) fn read_text(path: &std::path::Path) -> io::Result<String> {
    const BYTES_MAX: u64 = 1 << 20;
    io::read_to_string(io::Read::take(std::fs::File::open(path)?, BYTES_MAX))
}
