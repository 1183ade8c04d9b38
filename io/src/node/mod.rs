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
//! [`Node::start`] opens the data directory, recovers, and returns. [`Node::health`] and [`Node::leadership`] say whether
//! a leader is known yet. A node never exits or aborts its process: [`Node::stopped`] returns what goes wrong later.

mod cluster;
mod config;
mod disk;
mod error;
mod leadership;
mod lifecycle;
mod members;
mod on_tokio;
mod peers;
mod reads;
mod retry;
mod service;
mod start;
mod status;
mod tasks;
mod writes;

use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use quorate_core::{ClusterId, NodeId, StateMachine};

#[doc(hidden)]
pub use cluster::bootstrap::read_bootstrap;
pub use config::{InitialState, NodeConfig, Storage};
pub use disk::backup::{RestoreError, Restored};
pub use error::{StartError, StopError, exit_code};
pub use leadership::Fence;
pub use members::{MemberError, NewMember};
pub(crate) use on_tokio::RealDisk;
pub use on_tokio::restore;
pub use peers::MissingPeer;
pub use reads::Applied;
pub(crate) use start::directory::HALF_RESTORED;
pub use status::{ClusterStatus, Health, Leadership, LeadershipWatch};

use cluster::OwnCluster;
use disk::LogLimit;
use leadership::Leaders;
use lifecycle::Lifecycle;
use members::Origin;
use on_tokio::TokioPlatform;
use peers::Tracker;
use reads::Reads;
use start::directory::DirLock;
use writes::Writes;

use crate::jobs::{Jobs, lock};
use crate::platform::{Moment, Platform};
use crate::raft::consensus::{Consensus, Raft};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;
use crate::reserve::Reserve;
use crate::transport::{Identity, Peers, Server};

/// What a node's tasks share. Each part has a file of its own.
pub(crate) struct Inner<P: Platform> {
    config: NodeConfig,
    platform: P,
    identity: Identity,
    consensus: Consensus<P>,
    log: LogStore<P>,
    store: StateMachineStore<P>,
    dir: Directory<P>,
    /// Sends requests to other nodes.
    peers: Peers<P>,
    /// Takes theirs.
    server: Mutex<Option<Server>>,
    tracker: Tracker<Moment<P>>,
    cluster: OwnCluster,
    writes: Writes<Moment<P>>,
    reads: Reads,
    leaders: Leaders<Moment<P>>,
    /// What asked for the membership change that is under way at this leader.
    changing: Mutex<Option<Origin>>,
    log_limit: LogLimit<P>,
    life: Lifecycle<P>,
}

/// What a node holds of its data directory, besides the log and the store; nothing in memory mode.
struct Directory<P: Platform> {
    /// Writes the small files.
    jobs: Option<Jobs<P::Disk>>,
    /// Space for what must be written on a full disk.
    reserve: Option<Reserve<P::Disk>>,
    /// Held as long as the node uses the directory.
    lock: DirLock<P>,
    /// Whether the newest commands from the leader found no space on this node's disk.
    lacks_commands: AtomicBool,
}

/// A member of a cluster, or a node that is about to bootstrap or join one. Cheap to clone; all clones are the same node.
///
/// Dropping the last clone stops the node in the background; [`Node::stop`] also waits until it has stopped. A node that was
/// started on [another platform](Node::start_on) goes on.
///
/// This one works on bytes; [`typed::Node`](crate::typed::Node) on your own types.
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
pub struct Node<P: Platform = TokioPlatform> {
    inner: Arc<Inner<P>>,
    /// `None` in the node's own tasks: they would keep it running.
    owner: Option<Arc<Owner<P>>>,
}

impl<P: Platform> Clone for Node<P> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), owner: self.owner.clone() }
    }
}

/// Stops its node when it is dropped.
struct Owner<P: Platform>(Arc<Inner<P>>);

impl<P: Platform> Drop for Owner<P> {
    fn drop(&mut self) {
        let node = Node { inner: self.0.clone(), owner: None };
        if !node.is_stopping() {
            self.0.platform.spawn(async move { drop(node.stop().await) });
        }
    }
}

impl<P: Platform> fmt::Debug for Node<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({} {})", self.inner.config.name, self.inner.identity.get().node_id)
    }
}

impl<P: Platform> Node<P> {
    /// Like [`Node::start`], on another platform than tokio: on that of the simulator. Such a node is stopped by
    /// [`Node::stop`] only.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running.
    pub async fn start_on(platform: P, config: NodeConfig, machine: impl StateMachine) -> Result<Self, StartError> {
        start::start(platform.here(), config, Arc::new(machine)).await
    }

    /// The same node, with a handle that stops it when the last clone is dropped.
    fn owned(self) -> Self {
        let owner = Some(Arc::new(Owner(self.inner.clone())));
        Self { owner, ..self }
    }

    /// This node's identity.
    pub fn node_id(&self) -> NodeId {
        self.inner.identity.get().node_id
    }

    /// The cluster that this node belongs to; [`ClusterId::NONE`] if it is in none yet.
    pub fn cluster_id(&self) -> ClusterId {
        self.inner.identity.cluster()
    }

    /// The address at which this node listens for peers, with the port that was chosen if 0 was asked for.
    pub fn peer_addr(&self) -> String {
        lock(&self.inner.server).as_ref().map_or_else(String::new, |server| server.local_addr().to_owned())
    }

    /// For metrics and triggers of consensus that this interface does not cover.
    #[doc(hidden)]
    pub fn raft(&self) -> &Raft<P> {
        self.inner.consensus.raft()
    }

    /// The replicated log of this node.
    #[doc(hidden)]
    pub fn log(&self) -> &LogStore<P> {
        &self.inner.log
    }

    /// The state of this node.
    #[doc(hidden)]
    pub fn store(&self) -> &StateMachineStore<P> {
        &self.inner.store
    }

    /// The version of the state machine that commands are applied with now: the newest that every member has. It never
    /// decreases. Commands that only this version knows may be written from then on: see
    /// [`StateMachine::version`](quorate_core::StateMachine::version). A member that is away holds it back, until it comes back with a
    /// newer program or is removed.
    pub fn machine_version(&self) -> u32 {
        self.inner.store.view().membership().membership.machine_version()
    }
}
