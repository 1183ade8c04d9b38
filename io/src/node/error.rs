//! Why a node does not start, and why it stopped.

use std::io;
use std::path::PathBuf;

use quorate_core::bootstrap::{BootstrapError, RecordFileError};
use quorate_core::wire::Reason;
use quorate_core::{ClusterId, LogId};

use crate::raft::log_store::OpenError;
use crate::store::StoreError;

/// Exit codes for a process that runs a node. 0 is a clean stop, 2 is bad usage (from the command line parser).
pub mod exit_code {
    /// Anything that is not listed.
    pub const FAILED: u8 = 1;
    /// Durable data is damaged: starting again will not help, see the message for what will.
    pub const DAMAGED: u8 = 3;
    /// The disk failed while the node ran or started: repair or replace the disk, then start again.
    pub const DISK_FAILED: u8 = 4;
    /// This node is not a member of the cluster, or not with this identity or data: see the message.
    pub const NOT_A_MEMBER: u8 = 5;
    /// The state machine's store is damaged; log and vote are intact. Start the node again: it rebuilds its state.
    pub const STORE_DAMAGED: u8 = 6;
}

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The peer address cannot be listened at.
    #[error("cannot listen for peers at {addr}: {error}")]
    Listen {
        /// As configured.
        addr: String,
        /// What the operating system says.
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
        /// What the operating system says.
        error: io::Error,
    },
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// The store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The state is lost, the log does not reach back to its beginning, and no other member is known that could have the state.
    #[error(
        "{damage}. The log of this node lacks entries up to {}, and no other member is known that could have the \
         state. Nothing was changed. If there are other members, start this node with --join and the address of one: it gets the \
         state from there. Else restore all of {} from a copy; or move it away, and bootstrap a new cluster from a backup", snapshot.index, dir.display()
    )]
    StateLost {
        /// The data directory.
        dir: PathBuf,
        /// What is damaged.
        damage: Box<StoreError>,
        /// There was a snapshot up to here, and the log does not have all that was in it.
        snapshot: LogId,
    },
    /// The bootstrap record, or that of the admission, is damaged.
    #[error("{}: {error}", path.display())]
    Record {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        error: RecordFileError,
    },
    /// The directory holds files of several nodes.
    #[error(
        "{}: the record of the cluster does not name the node that the log belongs to; files of different nodes are mixed, \
         or the log was removed. Move the directory away and join this node again with an empty one", .0.display()
    )]
    MixedUp(PathBuf),
    /// Restoring a backup into the directory was not completed.
    #[error(
        "{}: restoring a backup into this directory was not completed. Restore it again: the directory need not be \
         emptied first", .0.display()
    )]
    HalfRestored(PathBuf),
    /// There is no cluster to go on from.
    #[error(
        "force a new cluster: {} has no data of a cluster. The setting is for a member that survived the loss of a majority: \
         start that node, with its data directory. Without the setting a node bootstraps or joins a cluster", .0.display()
    )]
    NothingToForce(PathBuf),
    /// Another survivor has forced a new cluster already.
    #[error(
        "force a new cluster: member {0:?} of the old cluster has forced one already. Two new clusters would have two \
         different states: move the data directory of this node away, and let it join"
    )]
    ForcedBefore(String),
    /// The list of the initial cluster does not name this node.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// A setting is invalid.
    #[error("{0}")]
    Config(String),
    /// Consensus does not start on what was recovered, what it reads as it starts is damaged, or this node was removed from
    /// its cluster.
    #[error(transparent)]
    Consensus(StopError),
}

impl StartError {
    /// The exit code for a process that cannot go on: see [`exit_code`].
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Log(OpenError::Damage { .. } | OpenError::Identity { .. }) | Self::Record { .. } => {
                exit_code::DAMAGED
            }
            Self::Store(StoreError::Damaged { .. } | StoreError::UnknownVersion { .. })
            | Self::StateLost { .. }
            | Self::MixedUp(_)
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

/// Why a running node has stopped by itself. It no longer answers requests, and no longer votes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StopError {
    /// Its storage failed. What it had acknowledged is safe. It must not go on, since it can no longer write.
    #[error("storage failed: {0}")]
    Storage(String),
    /// An entry of the log that had been durable is no longer what was written. It was not sent or applied.
    #[error(
        "{}: {what}. Do not start this node with this directory again: remove the node from the cluster, move the \
         directory away, and join it again with an empty one", dir.display()
    )]
    LogDamaged {
        /// The data directory.
        dir: PathBuf,
        /// File, offset, and what is wrong there.
        what: String,
    },
    /// Its data directory was deleted, moved away or replaced while it ran. The node notices within some seconds: what it
    /// acknowledged in between is on the other members only.
    #[error(
        "{} is no longer the directory that this node was started with: it was deleted, moved or replaced, and a restart would \
         not find what is written now. If it was moved, move it back and start this node again; if it is lost, remove \
         the node from the cluster and join it again with an empty one", .0.display()
    )]
    DirectoryGone(PathBuf),
    /// Another process has locked its data directory. A network file system can lose a lock, say when its server restarts.
    #[error(
        "another process has locked {}: this node had the lock, and the file system has lost it, as network file systems do when \
         their server restarts. It writes nothing more there. Make sure that only one process is started with this directory", .0.display()
    )]
    LockLost(PathBuf),
    /// The state machine's store is damaged; log and vote are intact.
    #[error("{0}. The log is intact: start this node again, and it rebuilds its state under the same identity")]
    StoreDamaged(String),
    /// It can neither bootstrap nor join a cluster.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// It was removed from its cluster, or replaced.
    #[error(
        "this node was removed from cluster {0}: it no longer serves or votes. Its identity is never used again. To add \
         it again, start it with an empty data directory and let it join"
    )]
    Removed(ClusterId),
    /// Another process runs, or has run since, with the identity of this node.
    #[error(
        "another process has the identity of this node, so one of the two runs on a copy of the other's data directory: {0}. \
         Never start copies of one data directory: stop the other process; or give this node an empty directory, and let it \
         join the cluster as a new member"
    )]
    Copied(String),
    /// The disk lacks something that this node had acknowledged.
    #[error(
        "the data directory of this node is an older state of itself, from a copy or a snapshot of the disk: {0}. If the newer \
         state still exists, start this node with that. If not, remove this node from the cluster, move the directory away, and \
         start the node with an empty one"
    )]
    RolledBack(String),
    /// Its leader lacks what this node has committed: too many members run on older states of their disks.
    #[error(
        "{leader} leads this cluster, and {what}: while this node was down, other members were started with older states of their \
         data directories. Nothing was deleted here. To keep what this node has, stop the \
         others, start this one with --force-new-cluster, and let them join it with empty directories. To keep what they have, \
         remove this node from the cluster, move its directory away, and start it with an empty one"
    )]
    Contradicted {
        /// Who leads.
        leader: String,
        /// What that one has or does, and what this node remembers instead.
        what: String,
    },
    /// The members agree on something that this program lacks: see [`StateMachine::version`](quorate_core::StateMachine::version).
    #[error("{}", StoreError::OldProgram { what, needed: *needed, has: *has })]
    OldProgram {
        /// What it is: a version of the state machine, or a feature level.
        what: &'static str,
        /// What the cluster uses.
        needed: u32,
        /// What this program has.
        has: u32,
    },
    /// The state machine panicked, or gave up on a command. What was acknowledged is in the log.
    #[error("{}", StoreError::Machine { at: *at, what: what.clone() })]
    Machine {
        /// The entry that it was given.
        at: LogId,
        /// What it said.
        what: String,
    },
    /// Consensus stopped.
    #[error("consensus stopped: {0}")]
    Raft(String),
    /// It was stopped in good order, while a caller waited for something that only a running node does.
    #[error("the node was stopped")]
    Stopped,
}

impl StopError {
    /// The exit code for a process that cannot go on: see [`exit_code`].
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
            Self::LockLost(_) | Self::Machine { .. } | Self::OldProgram { .. } | Self::Raft(_) | Self::Stopped => {
                exit_code::FAILED
            }
        }
    }
}

impl From<StopError> for Reason {
    /// Why a request was not served by a node that has stopped by itself.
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
            StopError::Machine { .. } | StopError::OldProgram { .. } | StopError::Raft(_) | StopError::Stopped => {
                Self::Failed(error.to_string())
            }
        }
    }
}

impl From<&StoreError> for StopError {
    fn from(error: &StoreError) -> Self {
        match error {
            StoreError::Damaged { .. } => Self::StoreDamaged(error.to_string()),
            StoreError::Machine { at, what } => Self::Machine { at: *at, what: what.clone() },
            StoreError::OldProgram { what, needed, has } => Self::OldProgram { what, needed: *needed, has: *has },
            _ => Self::Storage(error.to_string()),
        }
    }
}
