//! The handle of the program that embeds the store: a third API over the service, beside REST and gRPC.
//!
//! ```text
//! Store, Lease, Lock, Watch ─► Backend ─► service::Service
//! ```
//!
//! Applications also run in the simulator, so no file here may use tokio.

mod admin;
mod backend;
mod entry;
mod error;
mod kv;
mod lease;
mod lock;
mod tasks;
mod txn;
mod watch;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::{fmt, io};

use futures_util::future::BoxFuture;
use quorate::{Consistency, Node, StopError};

pub use self::admin::restore;
use self::backend::Backend;
pub use self::entry::{Entry, IntoValue, Json, LeaseId};
pub use self::error::Error;
pub use self::kv::{Listing, Scan};
pub use self::lease::Lease;
pub use self::lock::Lock;
pub use self::txn::{Compare, Op, Txn, TxnResult};
pub use self::watch::{Event, Watch};
use crate::service;

/// A running node of the store. Cheap to clone; all clones are the same node.
///
/// The handle has every permission, also when authentication is enabled. Its methods must be called within a tokio
/// runtime. A request waits for a leader for up to the node's [request timeout](crate::NodeConfig::request_timeout),
/// and a write is applied at most once, however often the node has to resend it.
///
/// [`stop`](Self::stop) shuts the node down gracefully. Dropping the last handle stops it in the background; every
/// [`Lease`], [`Lock`], stream and [task](Self::spawn) counts as one.
#[derive(Clone)]
pub struct Store {
    backend: Arc<Backend>,
    instance: Arc<dyn Instance>,
    consistency: Consistency,
    /// The number of dropped leases that are not revoked yet.
    releases: Arc<AtomicUsize>,
}

/// What differs between a real process and a simulated one.
pub trait Instance: Send + Sync {
    /// See [`Store::api_urls`].
    fn api_urls(&self) -> &[String];
    /// See [`Store::metrics`].
    fn metrics(&self) -> BoxFuture<'_, io::Result<String>>;
    /// See [`Store::stop`].
    fn stop(&self) -> BoxFuture<'_, Result<(), StopError>>;
    /// Completes when the tasks of [`Store::spawn`] must end.
    fn tasks_end(&self) -> BoxFuture<'_, ()>;
}

impl Store {
    pub(crate) fn new(service: &service::Service, instance: Arc<dyn Instance>) -> Self {
        Self {
            backend: Arc::new(Backend { service: service.as_application() }),
            instance,
            consistency: Consistency::Linearizable,
            releases: Arc::default(),
        }
    }

    /// The name that this node was started with.
    pub fn name(&self) -> &str {
        self.backend.name()
    }

    /// The URLs at which this node [serves clients](crate::Builder::serve), with the assigned ports.
    pub fn api_urls(&self) -> &[String] {
        self.instance.api_urls()
    }

    /// Waits until this node is a member, has a leader and has caught up. There is no timeout: the other nodes of a new
    /// cluster may start much later. [`health`](Self::health) says what the node waits for.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ready(&self) -> Result<(), StopError> {
        tasks::unless(self.stopped(), self.backend.ready()).await.map_err(|why| why.err().unwrap_or(StopError::Stopped))
    }

    /// Waits until the node stops. A program should [`stop`](Self::stop) the listeners then, and exit.
    ///
    /// # Errors
    /// The node has stopped by itself: its disk has failed, or it was removed from the cluster.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.backend.stopped().await
    }

    /// Stops accepting clients, transfers the leadership, drains the clients and stops the node, in at most 20 seconds.
    /// The data directory is then unlocked. Once begun, the shutdown continues even if this future is dropped. A
    /// request handler should spawn the call, or the shutdown waits for that handler.
    ///
    /// Leases and locks that this process still has expire with their TTL. Drop them first to hand them over sooner.
    ///
    /// # Errors
    /// The node had failed, or its disk does not respond. Acknowledged writes are durable in any case.
    pub async fn stop(&self) -> Result<(), StopError> {
        self.wait_for_releases().await;
        self.instance.stop().await
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({})", self.name())
    }
}

/// The handle of a node on any platform, whose state machine is [`quorate_kv::Kv`]. Also returns the store's background
/// tasks, which run until the node stops.
pub fn attach(node: Node, instance: Arc<dyn Instance>) -> (Store, BoxFuture<'static, ()>) {
    let service = service::Service::new(node);
    (Store::new(&service, instance), Box::pin(service.run_leader_tasks()))
}
