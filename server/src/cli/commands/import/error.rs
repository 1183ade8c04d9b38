//! The errors of an import, and their exit codes.

use std::io;
use std::path::{Path, PathBuf};

use quorate_kv::NotImported;
use quorate_kv::etcd::EtcdError;
use quorate_store::inside::util::address::Address;

use crate::cli::common::{AdminError, code};

/// Each message is one line and names the remedy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    #[error("{}: {}", .0.display(), .1)]
    File(PathBuf, io::Error),
    #[error("cannot write a temporary file: {0}; an import needs space for twice the size of etcd's database")]
    Scratch(io::Error),
    #[error("cannot connect to {0}: {1}; set --from to the client address of a running etcd")]
    Connect(Address, io::Error),
    #[error(
        "no etcd response from {0}: {1}; check that etcd serves clients there. If it requires TLS, add --cacert, and \
         perhaps --cert and --key"
    )]
    NoResponse(Address, String),
    #[error("{0} requires a user and a password: {1}; check --user and --password-file")]
    Unauthenticated(Address, String),
    #[error("{0} does not let this user read all keys and leases; set --user to one with the role root")]
    Forbidden(Address),
    #[error("{0}")]
    Tls(String),
    #[error("{0}")]
    Credentials(String),
    #[error("{0} rejected the request: {1}; set --from to a voting member of a healthy cluster")]
    Rejected(Address, String),
    #[error("{0} lacks a method of etcd's API: {1}; set --from to the client address of an etcd")]
    Unsupported(Address, String),
    #[error("the source has compacted the revision that was being read; stop its clients, and try again")]
    Compacted,
    #[error("a response of the source is too large: {0}")]
    TooLarge(String),
    #[error("the responses of the source are inconsistent: {0}; set --from to another member")]
    Inconsistent(&'static str),
    #[error("{0}; change that in the source, and try again")]
    NotImported(#[from] NotImported),
    #[error("the source's data cannot be imported: {0}")]
    Data(EtcdError),
}

impl From<EtcdError> for ImportError {
    fn from(error: EtcdError) -> Self {
        match error {
            EtcdError::Io(error) | EtcdError::Scratch(error) => Self::Scratch(error),
            error => Self::Data(error),
        }
    }
}

impl From<ImportError> for AdminError {
    fn from(error: ImportError) -> Self {
        Self::new(&error).with_code(match error {
            ImportError::Unauthenticated(..) => code::UNAUTHENTICATED,
            ImportError::Forbidden(_) => code::FORBIDDEN,
            ImportError::Tls(_) => code::TLS,
            ImportError::Credentials(_) => code::USAGE,
            _ => code::FAILED,
        })
    }
}

impl ImportError {
    pub(super) fn file(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::File(path.to_owned(), error)
    }
}
