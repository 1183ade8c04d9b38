//! Why an operation failed.

use quorate::{ReadError, Reason, WriteError};
use quorate_kv::Refusal;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    /// The store refused it. Nothing was changed, and nothing would be the next time.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It was not carried out: trying again is safe.
    #[error("{0}")]
    NotApplied(Reason),
    /// It may have been carried out.
    #[error("{0}")]
    Unknown(Reason),
    /// The cluster or this node cannot do it yet. It was not carried out.
    #[error("{0}")]
    NotReady(String),
    /// This program does not do that.
    #[error("{0}")]
    Unsupported(&'static str),
    /// An answer makes no sense.
    #[error("{0}")]
    Broken(String),
}

impl Error {
    pub(super) fn other_answer() -> Self {
        Self::Broken("an answer to another question".to_owned())
    }
}

impl From<ReadError> for Error {
    fn from(ReadError(reason): ReadError) -> Self {
        Self::NotApplied(reason)
    }
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NotApplied(reason) => Self::NotApplied(reason),
            WriteError::Unknown(reason) => Self::Unknown(reason),
        }
    }
}
