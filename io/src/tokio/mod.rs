//! The production binding of the three seams: tokio, files, TCP.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is the one place that touches the real world; see clippy.toml"
)]

mod disk;
mod net;
mod protect;
mod runtime;
mod stream;
pub mod tls;
mod token_file;
mod worker;

pub use disk::{RealDisk, RealFile};
pub use net::{BoundListener, TcpListener, TcpNet, connect, listen};
pub use runtime::TokioRuntime;
pub use stream::{PeerRead, PeerWrite};

pub(crate) use disk::warn_if_open;
pub(crate) use protect::Protection;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use futures_channel::oneshot;
use futures_util::future::{FutureExt, Shared};

use crate::platform::Platform;

/// tokio, files, TCP.
#[derive(Clone, Debug, Default)]
pub struct TokioPlatform {
    disk: RealDisk,
    net: TcpNet,
    home: Option<HostRuntime>,
}

impl TokioPlatform {
    /// For a node whose listener may be open already.
    pub(crate) fn listening(listener: Option<BoundListener>, protection: Protection) -> Self {
        Self { net: TcpNet::listening(listener, protection), ..Self::default() }
    }
}

/// The runtime that a node was started in.
#[derive(Clone, Debug)]
struct HostRuntime {
    runtime: ::tokio::runtime::Handle,
    has_ended: Arc<AtomicBool>,
    /// Completes when the runtime has ended.
    ended: Shared<oneshot::Receiver<()>>,
    /// Ends the task that waits for the end of the runtime.
    _used: Arc<oneshot::Sender<()>>,
}

impl HostRuntime {
    fn of(runtime: ::tokio::runtime::Handle) -> Self {
        let has_ended = Arc::new(AtomicBool::new(false));
        let (used, unused) = oneshot::channel::<()>();
        let (alive, ended) = oneshot::channel();
        let dropped = Dropped { has_ended: Some(has_ended.clone()), _alive: alive };
        drop(runtime.spawn(async move {
            // Whole: a part of it would not be dropped with the task.
            let mut dropped = dropped;
            let _ = unused.await;
            dropped.has_ended = None;
        }));
        Self { runtime, has_ended, ended: ended.shared(), _used: Arc::new(used) }
    }
}

/// Says so when its task is dropped before it has ended, which only the end of a runtime does.
struct Dropped {
    has_ended: Option<Arc<AtomicBool>>,
    /// Dropped after it.
    _alive: oneshot::Sender<()>,
}

impl Drop for Dropped {
    fn drop(&mut self) {
        if let Some(has_ended) = &self.has_ended {
            has_ended.store(true, Ordering::Release);
        }
    }
}

impl Platform for TokioPlatform {
    type Runtime = TokioRuntime;
    type Disk = RealDisk;
    type Net = TcpNet;

    fn here(self) -> Self {
        Self { home: ::tokio::runtime::Handle::try_current().ok().map(HostRuntime::of), ..self }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match &self.home {
            Some(home) if !self.has_ended() => drop(home.runtime.spawn(task)),
            _ => {
                // Without a runtime no task can run, and none waits.
                if let Ok(here) = ::tokio::runtime::Handle::try_current() {
                    drop(here.spawn(task));
                }
            }
        }
    }

    fn has_ended(&self) -> bool {
        self.home.as_ref().is_some_and(|home| home.has_ended.load(Ordering::Acquire))
    }

    async fn ended(&self) {
        match &self.home {
            Some(home) => drop(home.ended.clone().await),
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
