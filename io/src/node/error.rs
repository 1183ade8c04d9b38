//! Startup errors, fatal runtime errors, and their exit codes.

use std::io;
use std::path::PathBuf;

use quorate_core::bootstrap::{BootstrapError, RecordFileError};
use quorate_core::wire::Reason;
use quorate_core::{ClusterId, LogId};

use crate::raft::log_store::OpenError;
use crate::store::StoreError;

/// Exit codes for a process that runs a node. 0 is a clean stop, 2 is bad usage (from the command line parser).
pub mod exit_code {
    /// Any other failure.
    pub const FAILED: u8 = 1;
    /// Durable data is corrupt. A restart will not help; the message says what will.
    pub const DAMAGED: u8 = 3;
    /// The disk failed: repair or replace it, then restart.
    pub const DISK_FAILED: u8 = 4;
    /// This node is not a member of the cluster, or not with this identity or data: see the message.
    pub const NOT_A_MEMBER: u8 = 5;
    /// The state machine's store is corrupt; log and vote are intact. Restart the node, and it rebuilds its state.
    pub const STORE_DAMAGED: u8 = 6;
}

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The peer address cannot be bound.
    #[error("cannot listen for peers at {addr}: {error}")]
    Listen {
        /// As configured.
        addr: String,
        /// The operating system's error.
        error: io::Error,
    },
    /// Another process uses the data directory.
    #[error("{} is in use by another process; every node needs a data directory of its own", .0.display())]
    Locked(PathBuf),
    /// An I/O error.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// The store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store is lost, the log has been purged, and no other member is known that could send the state.
    #[error(
        "{damage}. The log of this node lacks entries up to {}, and no other member is known that could have the \
         state. Nothing was changed. If there are other members, configure this node to join one of them: \
         it gets the state from there. Else restore all of {} from a copy; or move it away, and bootstrap a new \
         cluster from a backup. `quorate repair` writes one from what is readable", snapshot.index, dir.display()
    )]
    StateLost {
        /// The data directory.
        dir: PathBuf,
        /// The corruption.
        damage: Box<StoreError>,
        /// The last entry of the lost snapshot. The log lacks some entries up to it.
        snapshot: LogId,
    },
    /// The bootstrap record, the admission record or the cluster's secret is corrupt.
    #[error("{}: {error}", path.display())]
    Record {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        error: RecordFileError,
    },
    /// The directory contains files of several nodes.
    #[error(
        "{}: the record of the cluster does not name the node that the log belongs to; files of different nodes are \
         mixed, or the log was removed. Move the directory away and join this node again with an empty one",
        .0.display()
    )]
    MixedUp(PathBuf),
    /// A restore into the directory was interrupted.
    #[error(
        "{}: restoring a backup into this directory was not completed. Restore it again: the directory need not be \
         emptied first", .0.display()
    )]
    HalfRestored(PathBuf),
    /// The data that the cluster starts with cannot be read.
    #[error("the data that the cluster starts with cannot be used: {0}")]
    InitialData(String),
    /// A new cluster was to be forced, but the directory has no cluster's data.
    #[error(
        "force a new cluster: {} has no data of a cluster. The setting is for a member that survived the loss of a \
         majority: start that node, with its data directory. Without the setting a node bootstraps or joins a cluster",
        .0.display()
    )]
    NothingToForce(PathBuf),
    /// Another survivor has already forced a new cluster.
    #[error(
        "force a new cluster: member {0:?} of the old cluster has forced one already. Two new clusters would have two \
         different states: move the data directory of this node away, and let it join"
    )]
    ForcedBefore(String),
    /// The initial cluster does not name this node.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// A setting is invalid.
    #[error("{0}")]
    Config(String),
    /// Consensus cannot start from the recovered state, it read corrupt data, or this node was removed from its
    /// cluster.
    #[error(transparent)]
    Consensus(StopError),
}

impl StartError {
    /// The suggested exit code for the process: see [`exit_code`].
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Log(OpenError::Damage { .. } | OpenError::Identity { .. } | OpenError::Mark { .. })
            | Self::Record { .. } => exit_code::DAMAGED,
            Self::Store(StoreError::Damaged { .. } | StoreError::UnknownVersion { .. })
            | Self::StateLost { .. }
            | Self::MixedUp(_)
            | Self::InitialData(_)
            | Self::HalfRestored(_) => exit_code::DAMAGED,
            Self::Log(OpenError::Io { .. }) | Self::Store(StoreError::Io { .. }) | Self::Io { .. } => {
                exit_code::DISK_FAILED
            }
            Self::Bootstrap(_) | Self::ForcedBefore(_) => exit_code::NOT_A_MEMBER,
            Self::Consensus(error) => error.exit_code(),
            Self::Listen { .. } | Self::Locked(_) | Self::Store(_) | Self::Config(_) | Self::NothingToForce(_) => {
                exit_code::FAILED
            }
        }
    }
}

/// Why a running node has stopped by itself. It no longer serves requests or votes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StopError {
    /// The storage failed, so the node can no longer write. Acknowledged data is safe.
    #[error("storage failed: {0}")]
    Storage(String),
    /// A durable log entry is corrupt. It was not sent or applied.
    #[error(
        "{}: {what}. Do not start this node with this directory again: remove the node from the cluster, move the \
         directory away, and join it again with an empty one. If no other node has the data, `quorate repair` salvages \
         what is readable", dir.display()
    )]
    LogDamaged {
        /// The data directory.
        dir: PathBuf,
        /// The file, the offset, and the corruption.
        what: String,
    },
    /// The data directory was deleted, moved or replaced at runtime. Detection takes a few seconds; writes that the
    /// node acknowledged in that time exist only on the other members.
    #[error(
        "{} is no longer the directory that this node was started with: it was deleted, moved or replaced, and a \
         restart would not find what is written now. If it was moved, move it back and start this node again; if it is \
         lost, remove the node from the cluster and join it again with an empty one", .0.display()
    )]
    DirectoryGone(PathBuf),
    /// Another process has locked the data directory. A network file system can lose a lock when its server restarts.
    #[error(
        "another process has locked {}: this node had the lock, and the file system has lost it, as network file \
         systems do when their server restarts. It writes nothing more there. Make sure that only one process is \
         started with this directory", .0.display()
    )]
    LockLost(PathBuf),
    /// The state machine's store is corrupt; log and vote are intact.
    #[error("{0}. The log is intact: start this node again, and it rebuilds its state under the same identity")]
    StoreDamaged(String),
    /// The node can neither bootstrap nor join a cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The node was removed from its cluster, or replaced.
    #[error(
        "this node was removed from cluster {0}: it no longer serves or votes. Its identity is never used again. To \
         add it again, start it with an empty data directory and let it join"
    )]
    Removed(ClusterId),
    /// Another process is running, or has since run, with this node's identity.
    #[error(
        "another process has the identity of this node, so one of the two runs on a copy of the other's data \
         directory: {0}. Never start copies of one data directory: stop the other process; or give this node an empty \
         directory, and let it join the cluster as a new member"
    )]
    Copied(String),
    /// The disk was rolled back: it lacks data that this node had acknowledged.
    #[error(
        "the data directory of this node is an older state of itself, from a copy or a snapshot of the disk: {0}. If \
         the newer state still exists, start this node with that. If not, remove this node from the cluster, move the \
         directory away, and start the node with an empty one"
    )]
    RolledBack(String),
    /// The leader lacks entries that this node has committed: too many members run on rolled-back disks.
    #[error(
        "{leader} leads this cluster, and {what}: while this node was down, other members were started with older \
         states of their data directories. Nothing was deleted here. To keep what this node has, stop the others, \
         force a new cluster from this one (\"The majority is lost\" in the manual), and let them join it with empty \
         directories. To keep what they have, remove this node from the cluster, move its directory away, and start it \
         with an empty one"
    )]
    Contradicted {
        /// The leader.
        leader: String,
        /// How the leader's log conflicts with this node's.
        what: String,
    },
    /// The cluster uses a [version](quorate_core::StateMachine::version) that this binary does not support.
    #[error("{}", StoreError::OldProgram { what, needed: *needed, has: *has })]
    OldProgram {
        /// The kind of version: state machine version or feature level.
        what: &'static str,
        /// The version that the cluster uses.
        needed: u32,
        /// The version that this binary supports.
        has: u32,
    },
    /// The state machine panicked, or could not apply a command. Acknowledged writes are in the log.
    #[error("{}", StoreError::Machine { at: *at, what: what.clone() })]
    Machine {
        /// The entry that was being applied.
        at: LogId,
        /// The state machine's message.
        what: String,
    },
    /// Consensus stopped.
    #[error("consensus stopped: {0}")]
    Raft(String),
    /// The node was stopped gracefully while the caller was waiting for it.
    #[error("the node was stopped")]
    Stopped,
    /// A thread of the log or the store panicked, for example because an assertion failed. This is a bug. The process
    /// and its other nodes continue.
    #[error("{}", StoreError::Internal(.0.clone()))]
    Internal(String),
    /// The store's handle is a connection to a cluster, and cannot do what was asked. No node has stopped.
    #[error("{0}")]
    Remote(String),
}

impl StopError {
    /// The suggested exit code for the process: see [`exit_code`].
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Storage(_) | Self::DirectoryGone(_) => exit_code::DISK_FAILED,
            Self::LogDamaged { .. } => exit_code::DAMAGED,
            Self::StoreDamaged(_) => exit_code::STORE_DAMAGED,
            Self::Bootstrap(_)
            | Self::Removed(_)
            | Self::Copied(_)
            | Self::RolledBack(_)
            | Self::Contradicted { .. } => exit_code::NOT_A_MEMBER,
            Self::LockLost(_)
            | Self::Machine { .. }
            | Self::OldProgram { .. }
            | Self::Raft(_)
            | Self::Stopped
            | Self::Internal(_)
            | Self::Remote(_) => exit_code::FAILED,
        }
    }
}

impl From<StopError> for Reason {
    /// Why a failed node did not serve a request.
    fn from(error: StopError) -> Self {
        match error {
            StopError::Removed(cluster) => Self::Removed(cluster),
            StopError::Bootstrap(_)
            | StopError::Copied(_)
            | StopError::RolledBack(_)
            | StopError::Contradicted { .. } => Self::NotAdmitted(error.to_string()),
            StopError::Storage(_)
            | StopError::LogDamaged { .. }
            | StopError::DirectoryGone(_)
            | StopError::LockLost(_)
            | StopError::StoreDamaged(_) => Self::Storage(error.to_string()),
            StopError::Machine { .. }
            | StopError::OldProgram { .. }
            | StopError::Raft(_)
            | StopError::Stopped
            | StopError::Internal(_)
            | StopError::Remote(_) => Self::Failed(error.to_string()),
        }
    }
}

impl From<&StoreError> for StopError {
    fn from(error: &StoreError) -> Self {
        match error {
            StoreError::Damaged { .. } => Self::StoreDamaged(error.to_string()),
            StoreError::Machine { at, what } => Self::Machine { at: *at, what: what.clone() },
            StoreError::OldProgram { what, needed, has } => Self::OldProgram { what, needed: *needed, has: *has },
            StoreError::Internal(what) => Self::Internal(what.clone()),
            _ => Self::Storage(error.to_string()),
        }
    }
}
