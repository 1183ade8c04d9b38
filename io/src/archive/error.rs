//! The errors of reading an archive.

use std::io;

use quorate_core::archive::PlanError;

use crate::node::{RestoreError, exit_code};
use crate::store::StoreError;

/// Why an archive cannot be listed, verified or restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The URL, an identity or a directory is invalid.
    #[error("{0}")]
    Config(String),
    /// The bucket cannot be reached, or denies a request; or no identity opens an object. The error names the object.
    #[error(transparent)]
    Bucket(io::Error),
    /// The archive does not have the target.
    #[error("{url}: {error}")]
    Unavailable {
        /// The URL of the archive.
        url: String,
        /// What it has instead.
        error: PlanError,
    },
    /// An object is truncated, renamed or altered, has disappeared, or needs a newer version.
    #[error("{url}: {object}: {why}")]
    Object {
        /// The URL of the archive.
        url: String,
        /// The object's name.
        object: String,
        /// What is wrong with it.
        why: String,
    },
    /// The replay does not lead to the state that the cluster had.
    #[error(
        "{url}: after log entry {index}, the state differs from the one that {object} records: either this binary \
         applies an entry differently than the cluster did, or an object is from another history"
    )]
    Diverged {
        /// The URL of the archive.
        url: String,
        /// The object with the digest.
        object: String,
        /// The first entry at which a difference is known.
        index: u64,
    },
    /// What follows the target cannot be read, so a restore could open a protected store. See
    /// [`Archive::allow_open`](super::Archive::allow_open).
    #[error("the state has authentication disabled, and whether it was enabled later is unknown: {0}")]
    AuthenticationUnknown(Box<ArchiveError>),
    /// The replay has failed on the local disk, or in the state machine.
    #[error("the log cannot be replayed: {}", .0.cause())]
    Replay(#[from] StoreError),
    /// The data directory cannot be used.
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

impl ArchiveError {
    /// The exit code for a process that only restores: see [`exit_code`].
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Object { .. } | Self::Diverged { .. } => exit_code::DAMAGED,
            Self::Unavailable {
                error: PlanError::Missing(_) | PlanError::NoBase(_) | PlanError::UnknownObject(_),
                ..
            } => exit_code::DAMAGED,
            Self::AuthenticationUnknown(error) => error.exit_code(),
            Self::Restore(error) => error.exit_code(),
            Self::Config(_) | Self::Bucket(_) | Self::Unavailable { .. } | Self::Replay(_) => exit_code::FAILED,
        }
    }
}
