//! A node: the entry point of the library.
//!
//! ```text
//!   write / read ──► leader? ──yes─► consensus ──► log store ──► disk worker
//!        ▲             │ no             │  ▲
//!        │             ▼                ▼  │
//!        │          transport ◄──► peers' nodes
//!        └── response ◄── state machine store ◄── committed entries
//! ```
//!
//! [`Node::start`] opens the data directory, recovers, and returns. [`Node::health`] and [`Node::leadership`] report
//! whether a leader is known yet. A node never exits or aborts its process: [`Node::stopped`] returns later failures.
//!
//! An `async fn` is compiled again in every crate that awaits it, with all that it awaits. So the methods of [`Node`]
//! reach large futures through functions that return a `BoxFuture`.
//!
//! [`inner`] lists a node's components, and [`tasks`] its background tasks.

mod archiver;
mod backup;
mod backup_config;
mod cluster;
mod config;
mod context;
mod defragment;
mod disk;
mod disk_monitor;
mod error;
mod fanout;
mod import;
mod initial_data;
mod inner;
pub(crate) mod inspect;
mod leadership;
mod lifecycle;
mod members;
mod metrics;
mod on_tokio;
mod pauses;
mod peer_handler;
mod peers;
mod reads;
mod repair;
mod requests;
mod siblings;
mod start;
mod status;
mod stop;
mod tasks;
mod tracker;
mod writes;

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::wire::FanoutQuery;
use quorate_core::{ClusterId, NodeId, StateMachine};

pub use archiver::BackupStatus;
pub use backup::{RestoreError, Restored, restore_copy_on, restore_on};
pub(crate) use backup::{in_empty_dir, restore_into};
pub use backup_config::BackupConfig;
#[doc(hidden)]
pub use cluster::bootstrap::read_bootstrap;
pub use config::{InitialState, NodeConfig, Storage};
pub use defragment::DefragmentError;
pub use disk::ScrubProgress;
pub use error::{StartError, StopError, exit_code};
pub use fanout::FanoutError;
pub(crate) use import::{ImportError, receive_backup};
pub(crate) use initial_data::RESTORED_BACKUP;
pub use initial_data::{BackupPieces, InitialCopy, InitialData, read_pieces};
pub use leadership::Fence;
pub use members::{MemberError, NewMember};
pub use metrics::{Metrics, PeerMetrics};
pub(crate) use on_tokio::{Keys, RealDisk, open_bucket, read_text};
pub use on_tokio::{check_peer_security, restore, restore_with_layout, was_removed};
pub use reads::Applied;
pub use repair::UnrepairedValue;
pub(crate) use start::directory::RESTORE_MARKER;
pub use status::{ClusterStatus, Health, Leadership, LeadershipWatch};
pub use stop::is_removed;
pub use tracker::{DiskLatency, MissingPeer};
pub use writes::{SlowForwarded, Stopwatch, WriteTimes};

use crate::platform::{DynPlatform, Platform};
use crate::raft::consensus::Raft;
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;
use inner::NodeInner;
use on_tokio::TokioPlatform;

/// A member of a cluster, or a node that is about to bootstrap or join one. Cheap to clone; all clones are the same
/// node.
///
/// Dropping the last clone stops the node in the background; [`Node::stop`] also waits until it has stopped. A node on
/// [another platform](Node::start_on) keeps running.
///
/// This type works on bytes; [`typed::Node`](crate::typed::Node) works on your own types.
///
/// ```
/// use quorate::{Bytes, Consistency, Context, Node, NodeConfig, StateMachine, StateMut};
///
/// /// Keeps the last command.
/// struct Last;
///
/// impl StateMachine for Last {
///     fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
///         state.put("last".into(), command.clone());
///         Bytes::new()
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::start(NodeConfig::in_memory("n1"), Last).await?;
/// node.write("hello".into()).await?;
/// let view = node.read(Consistency::Linearizable).await?;
/// assert_eq!(view.get(b"last")?, Some("hello".into()));
/// node.stop().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Node<P: Platform = TokioPlatform> {
    inner: Arc<NodeInner>,
    /// `None` in the node's own tasks, which must not keep it alive.
    owner: Option<Arc<NodeOwner>>,
    /// Released programs name the parameter. It only records where the node was started, and no code depends on it.
    platform: PhantomData<fn() -> P>,
}

/// Stops its node when dropped, unless the node was taken out.
struct NodeOwner(Option<Node>);

impl Drop for NodeOwner {
    fn drop(&mut self) {
        if let Some(node) = self.0.take().filter(|node| !node.inner.life.is_stopping()) {
            node.inner.ctx.platform.clone().spawn(async move { drop(node.stop().await) });
        }
    }
}

impl<P: Platform> fmt::Debug for Node<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({} {})", self.name(), self.node_id())
    }
}

impl<P: Platform> Node<P> {
    /// Like [`Node::start`], on a platform other than tokio, such as the simulator. Only [`Node::stop`] stops such a
    /// node.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running.
    pub async fn start_on(platform: P, config: NodeConfig, machine: impl StateMachine) -> Result<Self, StartError> {
        let no_thread = |error| StartError::Config(format!("no thread for consensus: {error}"));
        let platform = DynPlatform::start(platform).map_err(no_thread)?;
        let node = start::start(platform, config, Arc::new(machine)).await?;
        Ok(Self::new(node.inner))
    }

    /// The same handle without the type of its platform, for code that is compiled once.
    #[doc(hidden)]
    pub fn erase(self) -> Node {
        Node { inner: self.inner, owner: self.owner, platform: PhantomData }
    }

    /// A handle that does not stop the node when it is dropped.
    fn new(inner: Arc<NodeInner>) -> Self {
        Self { inner, owner: None, platform: PhantomData }
    }

    /// A handle that stops the node when its last clone is dropped.
    fn owned(self) -> Self {
        let owner = NodeOwner(Some(Node::new(self.inner.clone())));
        Self { owner: Some(Arc::new(owner)), ..self }
    }

    /// This node's identity.
    pub fn node_id(&self) -> NodeId {
        self.inner.ctx.node_id()
    }

    /// The name that this node was started with.
    pub fn name(&self) -> &str {
        &self.inner.ctx.config.name
    }

    /// The cluster that this node belongs to; [`ClusterId::NONE`] if it has none yet.
    pub fn cluster_id(&self) -> ClusterId {
        self.inner.ctx.identity.cluster()
    }

    /// The address on which this node listens for peers, with the actual port if 0 was requested. It is empty for a
    /// [lone node](NodeConfig::peer_listen).
    pub fn peer_addr(&self) -> String {
        self.inner.ctx.peer_addr()
    }

    /// Also tries these addresses for a member that does not respond at its own.
    #[doc(hidden)]
    pub fn add_peer_hint(&self, member: NodeId, addrs: &[String]) {
        self.inner.ctx.transport.add_hint(Some(member), addrs);
    }

    /// Sets or replaces the handler for fanout queries on `topic`. Its error is returned to the sender. The handler
    /// must not hold a handle of this node, which would then never be dropped.
    #[doc(hidden)]
    pub fn register_fanout<F>(&self, topic: &str, handler: impl Fn(Bytes) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        self.inner.fanout.register(topic, handler);
    }

    /// Queries all members concurrently, and this node even if it is not a member. Needs no leader.
    #[doc(hidden)]
    pub async fn fanout_query(
        &self,
        topic: &str,
        body: Bytes,
        timeout: Duration,
    ) -> BTreeMap<NodeId, Result<Bytes, FanoutError>> {
        self.inner.fanout.query_all(FanoutQuery { topic: topic.to_owned(), body }, timeout).await
    }

    /// The openraft handle, for metrics and triggers that this API does not cover.
    #[doc(hidden)]
    pub fn raft(&self) -> &Raft {
        self.inner.ctx.consensus.raft()
    }

    /// The replicated log of this node.
    #[doc(hidden)]
    pub fn log(&self) -> &LogStore {
        &self.inner.ctx.log
    }

    /// The state of this node.
    #[doc(hidden)]
    pub fn store(&self) -> &StateMachineStore {
        &self.inner.ctx.store
    }

    /// Starts a commit of this node's store, after which scans no longer have to skip earlier tombstones.
    #[doc(hidden)]
    pub async fn start_commit(&self) {
        // An error only means that consensus has stopped.
        let _ = self.inner.ctx.consensus.trigger_snapshot().await;
    }

    /// The active state machine version: the newest that every member supports. It never decreases. Commands that need
    /// this version may be written from now on: see [`StateMachine::version`](quorate_core::StateMachine::version). A
    /// member that is down holds the version back until it returns with a newer binary or is removed.
    pub fn machine_version(&self) -> u32 {
        self.inner.ctx.store.view().membership().membership.machine_version()
    }
}
