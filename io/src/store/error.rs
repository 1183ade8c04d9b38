//! The errors of the store.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::disk::is_full;
use quorate_core::snapshot::SnapshotError;
use quorate_core::store_file::FORMAT_VERSION;
use quorate_core::wire::CorruptValue;
use quorate_core::{LogId, newer_format, store_index};

use crate::disk::jobs::JobsStopped;

/// A result whose error is a [`StoreError`] by default.
pub(crate) type Result<T, E = StoreError> = std::result::Result<T, E>;

/// Why the state machine store cannot continue. The same process should retry only [`StoreError::CorruptValue`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The disk failed, and the outcome of the write is unknown. The node must stop; its next start recovers.
    #[error("{}: {source}; the node stops: repair or replace the disk, and start the node again", file.display())]
    Io {
        /// The affected file or directory.
        file: PathBuf,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// Durable data is corrupt.
    #[error("{} is corrupt: {what}", file.display())]
    Damaged {
        /// The corrupt file.
        file: PathBuf,
        /// A description of the corruption.
        what: String,
    },
    /// A newer binary wrote the file.
    #[error("{}: {}", file.display(), newer_format(version, newest_before(*version)))]
    UnknownVersion {
        /// The affected file.
        file: PathBuf,
        /// The format version in the file.
        version: u64,
    },
    /// A peer sent an invalid snapshot.
    #[error("not a snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The state machine panicked or failed the command.
    #[error(
        "the state machine failed at entry {at}: {what}. Every node stops at this entry, and at each restart, until \
         it is started with a binary that can apply it"
    )]
    Machine {
        /// The entry being applied.
        at: LogId,
        /// The panic message or the reported reason.
        what: String,
    },
    /// The cluster uses a version that this binary does not support.
    #[error("the cluster now uses {what} {needed}, but this binary has {has}: start this node with a newer binary")]
    OldProgram {
        /// The kind of version: state machine version or feature level.
        what: &'static str,
        /// The version that the cluster uses.
        needed: u32,
        /// The version that this binary supports.
        has: u32,
    },
    /// openraft requested an operation that would violate an invariant of the store.
    #[error("rejected: {0}")]
    Refused(String),
    /// The disk worker or the log has stopped. The node is stopping, or has failed and reports the cause elsewhere.
    #[error("the store's disk worker or the log has stopped")]
    Stopped,
    /// A worker thread panicked, for example because an assertion failed.
    #[error("internal error: {0}. Acknowledged writes are in the log: start this node again, and report this as a bug")]
    Internal(String),
    /// One value is corrupt. The store remains usable, and the node repairs the value with a peer's copy.
    #[error("{0} ({cause})", cause = .0.cause)]
    CorruptValue(Box<CorruptValue>),
}

/// The errno of a bad sector, and of a checksum mismatch on btrfs and ZFS.
pub(crate) const EIO: i32 = 5;

/// The newest supported format below `version`. Only the index has a second format version.
fn newest_before(version: u64) -> u16 {
    if version > store_index::FORMAT_VERSION.into() { store_index::FORMAT_VERSION } else { FORMAT_VERSION }
}

impl StoreError {
    pub(crate) fn io(file: &Path, source: io::Error) -> Self {
        Self::Io { file: file.to_owned(), source: Arc::new(source) }
    }

    /// The error text without advice, for errors that do not stop the node.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::Io { file, source } => format!("{}: {source}", file.display()),
            other => other.to_string(),
        }
    }

    /// Whether the disk is full.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }

    /// Whether this error of a read concerns only the bytes that were read.
    pub(super) fn is_bad_data(&self) -> bool {
        match self {
            Self::Damaged { .. } => true,
            Self::Io { source, .. } => source.raw_os_error() == Some(EIO),
            _ => false,
        }
    }

    pub(crate) fn corrupt(file: &Path, what: impl Into<String>) -> Self {
        Self::Damaged { file: file.to_owned(), what: what.into() }
    }

    /// Converts an error from decoding a part of `file`.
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
            StoreError::Damaged { .. }
            | StoreError::CorruptValue(_)
            | StoreError::UnknownVersion { .. }
            | StoreError::Snapshot(_) => io::ErrorKind::InvalidData,
            StoreError::Refused(_) => io::ErrorKind::InvalidInput,
            StoreError::Stopped => io::ErrorKind::Interrupted,
            StoreError::Machine { .. } | StoreError::OldProgram { .. } | StoreError::Internal(_) => {
                io::ErrorKind::Other
            }
        };
        io::Error::new(kind, error)
    }
}
