//! What can go wrong with a store.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::snapshot::SnapshotError;
use quorate_core::store_file::FORMAT_VERSION;
use quorate_core::{LogId, newer_format, store_index};

use crate::jobs::JobsStopped;
use crate::reserve::is_full;

/// A result whose error is a [`StoreError`] by default.
pub(crate) type Result<T, E = StoreError> = std::result::Result<T, E>;

/// Why the state machine store cannot go on. None of these is worth a retry by the same process.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The disk failed. What was being written may be there or not; the node has to stop, and its next start finds
    /// out.
    #[error("{}: {source}; the node stops: repair or replace the disk, and start the node again", file.display())]
    Io {
        /// Where.
        file: PathBuf,
        /// What the operating system said.
        source: Arc<io::Error>,
    },
    /// Data that was durable is no longer what was written.
    #[error("{} is damaged: {what}", file.display())]
    Damaged {
        /// Where.
        file: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// Written by a program that is newer than this one.
    #[error("{}: {}", file.display(), newer_format(version, newest_before(*version)))]
    UnknownVersion {
        /// Where.
        file: PathBuf,
        /// The version in the file.
        version: u64,
    },
    /// What a peer sent is not a snapshot.
    #[error("not a snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The state machine panicked, or gave up on the command.
    #[error(
        "the state machine failed at entry {at}: {what}. Every node stops at this entry, and again at each start, until it is \
         started with a program that can apply it"
    )]
    Machine {
        /// The entry that it was given.
        at: LogId,
        /// What it said.
        what: String,
    },
    /// The members agree on something that this program lacks.
    #[error("the cluster now uses {what} {needed}, but this program has {has}: start this node with a newer program")]
    OldProgram {
        /// What it is: a version of the state machine, or a feature level.
        what: &'static str,
        /// What the cluster uses.
        needed: u32,
        /// What this program has.
        has: u32,
    },
    /// openraft asked for something that would break an invariant of the store.
    #[error("refused: {0}")]
    Refused(String),
    /// The disk worker or the log has stopped: the node is stopping, or it has failed and reports the reason elsewhere.
    #[error("the store's disk worker or the log has stopped")]
    Stopped,
}

/// The index has a second version. The other parts of a store have only their first.
fn newest_before(version: u64) -> u16 {
    if version > store_index::FORMAT_VERSION.into() { store_index::FORMAT_VERSION } else { FORMAT_VERSION }
}

impl StoreError {
    pub(crate) fn io(file: &Path, source: io::Error) -> Self {
        Self::Io { file: file.to_owned(), source: Arc::new(source) }
    }

    /// The error without advice, for one that does not stop the node.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::Io { file, source } => format!("{}: {source}", file.display()),
            other => other.to_string(),
        }
    }

    /// Whether the error is a lack of disk space.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }

    pub(crate) fn corrupt(file: &Path, what: impl Into<String>) -> Self {
        Self::Damaged { file: file.to_owned(), what: what.into() }
    }

    /// A part of `file` that does not decode.
    pub(crate) fn undecodable(file: &Path, error: SnapshotError) -> Self {
        match error {
            SnapshotError::UnknownVersion { version, .. } => {
                Self::UnknownVersion { file: file.to_owned(), version: version.into() }
            }
            other => Self::corrupt(file, other.to_string()),
        }
    }
}

impl From<JobsStopped> for StoreError {
    fn from(_: JobsStopped) -> Self {
        Self::Stopped
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        let kind = match &error {
            StoreError::Io { source, .. } => source.kind(),
            StoreError::Damaged { .. } | StoreError::UnknownVersion { .. } | StoreError::Snapshot(_) => {
                io::ErrorKind::InvalidData
            }
            StoreError::Refused(_) => io::ErrorKind::InvalidInput,
            StoreError::Stopped => io::ErrorKind::Interrupted,
            StoreError::Machine { .. } | StoreError::OldProgram { .. } => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}
