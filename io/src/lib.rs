//! A clustered service in your own process: bring a deterministic state machine, and get replication, durability,
//! membership, leadership and linearizable reads.
//!
//! ```
//! use quorate::typed::{Cell, Node, State, StateMachine};
//! use quorate::{Context, NodeConfig};
//!
//! const SUM: Cell<i64> = Cell::new("sum");
//!
//! /// Every command is a number to add; the answer is the new sum.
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
//! Three nodes count to three: any node takes a write. [`typed`] describes how commands and state are encoded, and how their types
//! may change. A state machine may also work on bytes: then it is a [`StateMachine`], and its node a [`Node`].
//!
//! ```text
//!  your program ── write(command) ──► Node ──► the logs of a quorum, synced ──► apply(command, state) ──► response
//!               ── read ────────────► Node ──► a quorum confirms the leader ──► a view of the state
//! ```
//!
//! # A node that keeps its data
//!
//! [`NodeConfig::durable`] keeps the data in a directory. Each member of a cluster gets the same list. They start in any
//! order, and a node that comes later joins:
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
//! - [`Node::write`] returns `Ok` when the command is in the logs of a majority, synced, and applied on the leader. An
//!   error is one of two: after [`WriteError::NotApplied`] it is safe to try again; after [`WriteError::Unknown`] the
//!   command may have been applied, or may still be.
//! - [`Node::read`] gives an immutable view. [`Consistency::Linearizable`] sees every write that was acknowledged
//!   before the read began; [`Consistency::Stale`] asks no other node, and may see an earlier state. Data that cannot be read
//!   is an error, and never looks absent.
//! - [`Node::while_leader`] runs a task on one node of the cluster, the one that leads.
//! - A node never ends its process. What goes wrong at the start is a [`StartError`], later a [`StopError`] from
//!   [`Node::stopped`]; both suggest an exit code. A failed sync is not tried again: it stops the node, as damaged data does.
//! - Dropping the last handle of a node stops it; [`Node::stop`] also waits until it has stopped, and is bounded in time.
//!
//! # Where it runs
//!
//! On Linux. It reads with `preadv2`, and reserves disk space with `fallocate`.
//!
//! The same code runs in the simulator, `quorate-sim`, with thousands of seeded faults, and your state machine in it.

// How the crate is built: everything here is generic over `Platform`, which names three seams: tasks, time and randomness
// (openraft's `AsyncRuntime`), files (`quorate_core::disk::Disk`) and byte streams between peers (`net::Net`). Production
// binds them in `tokio` and nowhere else; the simulator binds them to its own world. Outside of `tokio` there is no tokio, no
// `std::time`, no file, socket, thread or random number but through a seam, no `select!`, no order that hashing decides, no
// statics; nowhere `unsafe`. `clippy.toml` and `tests/tests/absences` see to it.

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        clippy::disallowed_types,
        clippy::disallowed_macros,
        reason = "unit tests may use real files and tokio; clippy also checks the crate without them"
    )
)]

#[cfg(not(target_os = "linux"))]
compile_error!("quorate runs on Linux only: it reads with preadv2, and reserves disk space with fallocate");

mod compat;
mod error;
mod inspect;
mod jobs;
mod local_writes;
mod net;
mod node;
mod platform;
mod raft;
mod reread;
mod reserve;
mod security;
#[cfg(test)]
mod small_disk;
mod snapshot;
mod snapshot_transfer;
mod store;
mod sync;
mod timings;
mod tokio;
mod transport;
pub mod typed;
mod view;
mod watch;

pub use bytes::Bytes;
pub use quorate_core::bootstrap::{BootstrapError, InitialCluster};
pub use quorate_core::config::{Timing, TimingError};
pub use quorate_core::log::writer::LogOptions;
pub use quorate_core::wire::{Reason, WriteError};
pub use quorate_core::{
    ClusterId, Context, Layout, LogId, Member, MemberStatus, MeteredState, NodeId, NodeStatus, StateMachine, StateMut,
    StateRef, Value, Work,
};

pub use error::{Consistency, ReadError, Written};
pub use inspect::{Inspection, inspect};
pub use node::{
    Applied, ClusterStatus, DefragmentError, Fence, Health, InitialState, Leadership, LeadershipWatch, MemberError,
    Metrics, MissingPeer, NewMember, Node, NodeConfig, PeerMetrics, RestoreError, Restored, StartError, StopError,
    Storage, exit_code, restore, restore_with_layout,
};
pub use raft::config::CompactionConfig;
pub use raft::log_store::{LogConfig, OpenError};
pub use raft::state_machine::StoreConfig;
pub use security::{PeerMode, PeerToken, TlsFiles};
pub use snapshot::SnapshotParts;
pub use store::StoreError;
pub use timings::Timings;
pub use transport::TransportConfig;
pub use view::View;

/// Internals that the server and the simulator use. They are not part of the public interface, and change without notice.
#[doc(hidden)]
#[allow(missing_docs, reason = "each is described where it is")]
pub mod inside {
    pub use crate::inspect::{has_data, inspect_on};
    pub use crate::jobs::{Jobs, JobsStopped, lock};
    pub use crate::node::{FanoutError, SlowForwarded, Stopwatch, WriteTimes, read_bootstrap};
    pub use crate::platform::{Moment, Platform, RowMeter};
    pub use crate::timings::Histogram;

    pub mod net {
        pub use crate::net::*;
    }
    pub mod raft {
        pub use crate::raft::*;
    }
    pub mod reserve {
        pub use crate::reserve::*;
    }
    pub mod store {
        pub use crate::store::*;
    }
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
        pub use crate::watch::*;
    }
}
