//! The errors of reading and writing etcd's files.

use std::fmt::Display;
use std::io;

use crate::NotImported;

/// The way out of most refusals of a data directory. etcd then applies its WAL, and its database needs no replay.
pub(super) const RESTART_ETCD: &str = "stop Quorate on all members and start etcd again; stop its clients, write one \
                                       key, wait a second, stop etcd, and start Quorate again";

/// Why etcd's data cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    /// A file cannot be read.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A temporary file cannot be used.
    #[error("cannot use a temporary file for sorting the keys: {0}")]
    Scratch(io::Error),
    /// The data is incomplete or corrupt.
    #[error("{0}")]
    Corrupt(String),
    /// The data is intact, but cannot be used as it is. The text says what to do.
    #[error("{0}")]
    Unsupported(String),
}

/// The result of reading or writing etcd's data.
pub type EtcdResult<T> = Result<T, EtcdError>;

impl From<NotImported> for EtcdError {
    fn from(error: NotImported) -> Self {
        match error {
            NotImported::KeyLength(_) => Self::Unsupported(format!(
                "{error}; in etcd, delete the key, write another key, and compact to the new revision"
            )),
            _ => corrupt(error),
        }
    }
}

impl From<EtcdError> for io::Error {
    fn from(error: EtcdError) -> Self {
        match error {
            EtcdError::Io(error) => error,
            EtcdError::Corrupt(_) => Self::new(io::ErrorKind::InvalidData, error),
            EtcdError::Unsupported(_) => Self::new(io::ErrorKind::Unsupported, error),
            EtcdError::Scratch(_) => Self::other(error),
        }
    }
}

pub(super) fn corrupt(why: impl Display) -> EtcdError {
    EtcdError::Corrupt(why.to_string())
}
