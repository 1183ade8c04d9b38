//! What a node runs on: a disk, a network, and the threads of its tasks.
//!
//! A [`Platform`] is erased when a node starts. All other code uses [`DynPlatform`] and [`Runtime`], and is compiled
//! once for production, the tests and the simulator.

pub(crate) mod bucket;
mod dyn_disk;
mod dyn_net;
pub(crate) mod net;
pub(crate) mod security;

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
pub use openraft_rt::watch::{Watch, WatchReceiver, WatchSender};
pub use openraft_rt::{AsyncRuntime, Instant, Select2, Select3};
use quorate_core::disk::Disk;
use sync_wrapper::SyncFuture;

pub use self::dyn_disk::{DynDisk, DynFile, DynLock, DynWake};
pub use self::dyn_net::{DynListener, DynNet, DynRead, DynWrite};
use self::net::Net;
pub use crate::runtime::{Moment, RowMeter, Runtime};
use crate::runtime::{TaskOutput, downcast};
pub use crate::sync::watch::OrderedWatch;

/// The sender of a watch channel.
pub type SenderOf<T> = crate::sync::watch::Sender<T>;

/// Files, sockets and threads in production, or their simulation.
pub trait Platform: Clone + Debug + Send + Sync + 'static {
    /// Files.
    type Disk: Disk;
    /// Streams between peers.
    type Net: Net;

    /// The disk that holds the data directory.
    fn disk(&self) -> &Self::Disk;

    /// The network that peers are on.
    fn net(&self) -> &Self::Net;

    /// Provides a runtime for a node's own tasks, which ends with the caller's runtime.
    ///
    /// # Errors
    /// The system is out of threads or file descriptors.
    fn start_spawner(&self) -> io::Result<Arc<dyn Spawner>> {
        Ok(Arc::new(CurrentRuntime))
    }
}

/// Places tasks on a node's own runtime, or on the *host*: the runtime in which the node was started.
pub trait Spawner: Debug + Send + Sync {
    /// Spawns a task on the node's runtime. The caller may be on another runtime, which could end earlier.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// Runs application code on the host. `None` if the host has ended, or the code panics.
    fn on_host(&self, task: BoxFuture<'static, TaskOutput>) -> BoxFuture<'_, Option<TaskOutput>>;

    /// Whether the host, and with it all of the node's tasks, has ended.
    fn has_ended(&self) -> bool {
        false
    }

    /// Returns once the host has ended.
    fn ended(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

/// Runs all tasks on the caller's runtime.
#[derive(Debug)]
struct CurrentRuntime;

impl Spawner for CurrentRuntime {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        drop(Runtime::spawn(task));
    }

    fn on_host(&self, task: BoxFuture<'static, TaskOutput>) -> BoxFuture<'_, Option<TaskOutput>> {
        Box::pin(task.map(Some))
    }
}

/// Any [`Platform`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DynPlatform {
    disk: DynDisk,
    net: DynNet,
    spawner: Arc<dyn Spawner>,
}

impl DynPlatform {
    /// A platform whose tasks run on the caller's runtime.
    pub fn new(disk: impl Disk, net: impl Net) -> Self {
        Self { disk: DynDisk::new(disk), net: DynNet::new(net), spawner: Arc::new(CurrentRuntime) }
    }

    /// The platform of a node, with [its own runtime](Platform::start_spawner).
    pub(crate) fn start(platform: impl Platform) -> io::Result<Self> {
        let disk = DynDisk::new(platform.disk().clone());
        let net = DynNet::new(platform.net().clone());
        Ok(Self { disk, net, spawner: platform.start_spawner()? })
    }

    pub(crate) fn disk(&self) -> &DynDisk {
        &self.disk
    }

    pub(crate) fn net(&self) -> &DynNet {
        &self.net
    }

    /// See [`Spawner::spawn`].
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawner.spawn(Box::pin(task));
    }

    /// See [`Spawner::on_host`].
    pub(crate) async fn on_host<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let task = task.map(|output| Box::new(output) as TaskOutput);
        self.spawner.on_host(Box::pin(task)).await.map(downcast)
    }

    /// See [`Spawner::has_ended`].
    pub(crate) fn has_ended(&self) -> bool {
        self.spawner.has_ended()
    }

    /// See [`Spawner::ended`].
    pub(crate) fn ended(&self) -> impl Future<Output = ()> + Sync {
        SyncFuture::new(self.spawner.ended())
    }
}
