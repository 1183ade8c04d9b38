//! The production implementation of the three seams: tokio, files and TCP.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is the one place that touches the real world; see clippy.toml"
)]

mod consensus_thread;
mod disk;
mod net;
mod protect;
mod runtime;
#[cfg(test)]
pub(crate) mod small_disk;
mod stream;
pub mod tls;
mod token_file;
mod worker;

use std::io;
use std::thread;

use ::tokio::runtime::Handle;
use ::tokio::task::JoinSet;

use self::consensus_thread::ConsensusThread;
use crate::platform::Platform;

pub(crate) use disk::warn_if_accessible;
pub use disk::{RealDisk, RealFile};
pub(crate) use net::BoundListener;
pub use net::{TcpListener, TcpNet, connect, listen};
pub(crate) use protect::Protection;
pub use runtime::TokioRuntime;
pub use stream::{PeerRead, PeerWrite};

/// The production platform: tokio, files and TCP.
#[derive(Clone, Debug, Default)]
pub struct TokioPlatform {
    disk: RealDisk,
    net: TcpNet,
    consensus: Option<ConsensusThread>,
}

impl TokioPlatform {
    /// A platform for a node whose listener may already be bound.
    pub(crate) fn listening(listener: Option<BoundListener>, protection: Protection) -> Self {
        Self { net: TcpNet::listening(listener, protection), ..Self::default() }
    }
}

impl Platform for TokioPlatform {
    type Runtime = TokioRuntime;
    type Disk = RealDisk;
    type Net = TcpNet;

    fn with_node_runtime(self) -> io::Result<Self> {
        Ok(Self { consensus: Handle::try_current().ok().map(ConsensusThread::start).transpose()?, ..self })
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match &self.consensus {
            Some(consensus) if !self.has_ended() => drop(consensus.runtime.spawn(task)),
            _ => {
                // Without a runtime no task can run, and none waits.
                if let Ok(here) = Handle::try_current() {
                    drop(here.spawn(task));
                }
            }
        }
    }

    async fn on_host<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let Some(consensus) = &self.consensus else { return Some(task.await) };
        // Dropping a `JoinSet` cancels its tasks.
        let mut tasks = JoinSet::new();
        tasks.spawn_on(task, &consensus.host);
        tasks.join_next().await?.ok()
    }

    async fn yield_now() {
        ::tokio::task::yield_now().await;
    }

    fn has_ended(&self) -> bool {
        self.consensus.as_ref().is_some_and(ConsensusThread::has_ended)
    }

    async fn ended(&self) {
        match &self.consensus {
            Some(consensus) => consensus.ended().await,
            None => std::future::pending().await,
        }
    }

    fn disk(&self) -> &RealDisk {
        &self.disk
    }

    fn net(&self) -> &TcpNet {
        &self.net
    }
}
