//! A clustered service in your own process: bring a deterministic state machine, and get replication, durability,
//! membership, leadership and linearizable reads.
//!
//! ```
//! use quorate::typed::{Cell, Node, State, StateMachine};
//! use quorate::{Context, NodeConfig};
//!
//! const SUM: Cell<i64> = Cell::new("sum");
//!
//! /// Every command is a number to add; the response is the new sum.
//! struct Counter;
//!
//! impl StateMachine for Counter {
//!     type Command = i64;
//!     type Response = i64;
//!
//!     fn apply(&self, _: &Context, step: i64, state: &mut State<'_>) -> i64 {
//!         SUM.update(state, |sum| sum.unwrap_or(0).saturating_add(step))
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let mut nodes = Vec::new();
//!     for config in NodeConfig::local_cluster(3)? {
//!         nodes.push(Node::start(config, Counter).await?);
//!     }
//!     for node in &nodes {
//!         println!("{}", node.write(&1).await?);
//!     }
//!     Ok(())
//! }
//! ```
//!
//! Three nodes count to three: any node accepts writes. [`typed`] describes how commands and state are encoded, and how
//! their types may evolve. To work on raw bytes, implement [`StateMachine`] and use [`Node`].
//!
//! ```text
//!  your program ── write(command) ──► Node ──► the logs of a quorum, synced ──► apply(command, state) ──► response
//!               ── read ────────────► Node ──► a quorum confirms the leader ──► a view of the state
//! ```
//!
//! # A durable node
//!
//! [`NodeConfig::durable`] stores the data in a directory. Every member of a cluster gets the same list. The members
//! start in any order, and a node that starts late joins:
//!
//! ```no_run
//! # async fn start() -> Result<(), Box<dyn std::error::Error>> {
//! # use quorate::{Bytes, Context, Node, NodeConfig, StateMachine, StateMut};
//! # struct Counter;
//! # impl StateMachine for Counter {
//! #     fn apply(&self, _: &Context, _: &Bytes, _: &mut dyn StateMut) -> Bytes { Bytes::new() }
//! # }
//! let list = [("n1", "10.0.0.1:2380"), ("n2", "10.0.0.2:2380"), ("n3", "10.0.0.3:2380")];
//! let node = Node::start(NodeConfig::durable("n1", "data/n1").bootstrap(list), Counter).await?;
//! node.ready().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! - [`Node::write`] returns `Ok` when the command is synced to the logs of a majority and applied on the leader. After
//!   [`WriteError::NotApplied`] a retry is safe; after [`WriteError::Unknown`] the command may have been applied, or
//!   may still be.
//! - [`Node::read`] returns an immutable view. [`Consistency::Linearizable`] sees every write that was acknowledged
//!   before the read began; [`Consistency::Stale`] contacts no other node, and may see an outdated state. Unreadable
//!   data is an error, and never appears absent.
//! - [`Node::while_leader`] runs a task on one node of the cluster: the leader.
//! - A node never exits its process. A failure at startup is a [`StartError`], a later one a [`StopError`] from
//!   [`Node::stopped`]; both suggest an exit code. A failed sync is not retried: like corruption, it stops the node.
//! - Dropping the last handle of a node stops it. [`Node::stop`] also waits, for a bounded time, until it has stopped.
//!
//! # Where it runs
//!
//! In production, on Linux. For development, the crate also compiles for macOS, with a portable Unix implementation of
//! its disk access. That implementation syncs fully (`F_FULLFSYNC`), but is slower, and cannot reserve disk space
//! against other processes. It is tested on Linux and type-checked for macOS; no test has run on macOS. Windows is not
//! supported.
//!
//! The same code, with your state machine, runs in the simulator `quorate-sim` under thousands of seeded faults.
//!
//! # Cargo features
//!
//! `tls`, a default feature, enables [`NodeConfig::peer_tls`]. Without it, a node with that setting does not start.
//! `backup` enables [continuous backup](archive) in the same way. It is not a default feature.

// There are three seams: tasks, time and randomness (`runtime`), files (`quorate_core::disk::Disk`) and byte streams
// between peers (`platform::net::Net`). The `runtime` and `tokio` modules bind them for production; the simulator has
// its own bindings. No other module uses tokio, `select!`, hash order or statics, or reaches a clock, file, socket,
// thread or random number except through a seam. There is no `unsafe`.
// `clippy.toml` and `tests/e2e/tests/absences` enforce this.

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        clippy::disallowed_types,
        clippy::disallowed_macros,
        reason = "unit tests may use real files and tokio; clippy also checks the crate without them"
    )
)]
// On other systems the crate is empty, so that no missing import buries this message. Only an attribute before the
// `cfg` is still expanded.
#![cfg_attr(not(unix), doc = compile_error!("quorate needs Linux or another Unix system. On Windows, use WSL 2"))]
#![cfg(unix)]

pub mod archive;
mod compat;
mod disk;
mod node;
mod platform;
mod raft;
mod request;
mod reserve;
mod runtime;
mod snapshot;
mod store;
mod sync;
mod tokio;
mod transport;
mod tuning;
pub mod typed;

pub use bytes::Bytes;
pub use quorate_core::bootstrap::{BootstrapError, InitialCluster};
pub use quorate_core::config::{Timing, TimingError};
pub use quorate_core::log::writer::LogOptions;
pub use quorate_core::wire::{CorruptValue, Reason, WriteError};
pub use quorate_core::{
    ClusterId, Context, Layout, LogId, Member, MemberStatus, MeteredState, NodeId, NodeStatus, StateMachine, StateMut,
    StateRef, Value, Work,
};

pub use node::inspect::{Inspection, inspect};
pub use node::{
    Applied, BackupConfig, BackupStatus, ClusterStatus, DefragmentError, DiskLatency, Fence, Health, InitialState,
    Leadership, LeadershipWatch, MemberError, Metrics, MissingPeer, NewMember, Node, NodeConfig, PeerMetrics,
    RestoreError, Restored, ScrubProgress, StartError, StopError, Storage, exit_code, restore, restore_with_layout,
};
pub use platform::security::{PeerMode, PeerToken, TlsFiles};
pub use raft::config::CompactionConfig;
pub use raft::log_store::{LogConfig, OpenError};
pub use raft::state_machine::StoreConfig;
pub use request::view::View;
pub use request::{Consistency, ReadError, Written};
pub use snapshot::SnapshotParts;
pub use store::StoreError;
pub use sync::timings::Timings;
pub use transport::TransportConfig;

/// Internals for the server and the simulator. They are not public API, and change without notice.
#[doc(hidden)]
#[allow(missing_docs, reason = "each item is documented at its definition")]
pub mod inside {
    pub use crate::disk::jobs::{Jobs, JobsStopped};
    pub use crate::node::inspect::{discard_data_on, has_data, has_data_on, inspect_on, is_node_file};
    pub use crate::node::{
        BackupPieces, FanoutError, InitialCopy, InitialData, SlowForwarded, Stopwatch, UnrepairedValue, WriteTimes,
        check_peer_security, is_removed, read_bootstrap, read_pieces, restore_copy_on, restore_on, was_removed,
    };
    pub use crate::platform::bucket::{Bucket, ListedObject, ListingPage, ObjectBody};
    pub use crate::platform::{DynDisk, DynNet, DynPlatform, DynWake, Moment, Platform, RowMeter, Runtime, Spawner};
    pub use crate::sync::lock;
    pub use crate::sync::timings::Histogram;
    pub use crate::tuning::knobs;

    pub mod net {
        pub use crate::platform::net::*;
    }
    pub mod raft {
        pub use crate::raft::*;
    }
    pub mod reserve {
        pub use crate::reserve::*;
    }
    pub mod runtime {
        pub use crate::runtime::*;
    }
    pub mod store {
        pub use crate::store::*;
    }
    #[cfg(feature = "tls")]
    pub mod tls {
        pub use crate::tokio::tls::*;
    }
    pub mod tokio {
        pub use crate::tokio::*;
    }
    pub mod transport {
        pub use crate::transport::*;
    }
    pub mod watch {
        pub use crate::sync::watch::*;
    }
}
