//! The service's errors. The REST API maps them to problem types, and etcd's API to gRPC statuses.

use quorate::{MemberError, ReadError, Reason, WriteError};
use quorate_kv::auth::{AuthAdminError, PermissionError};
use quorate_kv::{KvError, Malformed};

use super::memory::MemoryTimeout;

/// The result of a service operation.
pub(super) type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed, and whether it may have been applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    /// The state machine rejected the request. Nothing changed, and a retry would fail too.
    #[error(transparent)]
    Kv(#[from] KvError),
    /// The revision of a read is older than the MVCC history.
    #[error("{}", KvError::Compacted)]
    Compacted { oldest: u64 },
    /// The idempotency key belongs to another write, or the write's response was dropped. A retry does not help.
    #[error(transparent)]
    Idempotency(#[from] IdempotencyError),
    /// The caller lacks a permission. Nothing changed.
    #[error(transparent)]
    Permission(#[from] PermissionError),
    /// The request conflicts with the existing users or roles. Nothing changed.
    #[error(transparent)]
    AuthAdmin(#[from] AuthAdminError),
    /// The service rejected the request.
    #[error(transparent)]
    Service(#[from] ServiceError),
    /// The response to a read exceeds the largest memory reservation.
    #[error(
        "the response exceeds {} MiB, the most that this node's memory limit allows; read in pages, or raise the \
         node's --memory-limit-mib",
        bytes_max >> 20
    )]
    ResponseTooLarge { bytes_max: usize },
    /// The response to a write would exceed the largest memory reservation. Nothing changed.
    #[error(
        "request not applied: its response would exceed {} MiB, the most that this node's memory limit allows; return \
         fewer keys or previous values, or raise the node's --memory-limit-mib",
        bytes_max >> 20
    )]
    WriteResponseTooLarge { bytes_max: usize },
    /// The decoded request exceeds the largest memory reservation. Nothing changed.
    #[error(
        "request not applied: decoding it takes {} MiB, and this node's memory limit allows {} MiB; send fewer \
         operations at once, or raise the node's --memory-limit-mib",
        bytes.div_ceil(1 << 20), bytes_max >> 20
    )]
    RequestTooComplex { bytes: usize, bytes_max: usize },
    /// The request was not applied: a retry is safe.
    #[error("{0}")]
    NotApplied(Reason),
    /// The request may have been applied.
    #[error("{0}")]
    Unknown(Reason),
    /// The cluster or this node cannot serve the request yet. It was not applied.
    #[error("{0}")]
    NotReady(String),
    /// This binary does not support the request.
    #[error("{0}")]
    Unsupported(&'static str),
    /// An internal failure, such as a response of the wrong type.
    #[error("{0}")]
    Internal(String),
}

/// See [`Error::Idempotency`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IdempotencyError {
    #[error("this Idempotency-Key was used for another method, URL, condition or body; give each request a new key")]
    KeyReused,
    /// Also occurs without an idempotency key, if a transaction's response cannot be read from the history.
    #[error(
        "the write was applied at revision {revision}{}, but its response is too large; do not retry it, read the keys \
         at that revision",
        branch(*succeeded)
    )]
    ResponseDropped { revision: u64, succeeded: Option<bool> },
}

/// A gRPC error can report the branch only in its text.
fn branch(succeeded: Option<bool>) -> &'static str {
    if succeeded == Some(false) { " (a comparison failed, so the other branch ran)" } else { "" }
}

/// Why the service rejects a request. etcd's clients compare most of these texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ServiceError {
    #[error("etcdserver: given member URLs are invalid")]
    BadUrls,
    #[error("etcdserver: Peer URLs already exists")]
    PeerUrlExists,
    #[error("etcdserver: member not found")]
    MemberNotFound,
    #[error("etcdserver: too many learner members in cluster")]
    TooManyLearners,
    #[error("etcdserver: can only promote a learner member")]
    NotLearner,
    #[error("etcdserver: can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    #[error("etcdserver: re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    #[error("etcdserver: unhealthy cluster")]
    Unhealthy,
    #[error("etcdserver: not leader")]
    NotLeader,
    #[error("etcdserver: bad leader transferee")]
    BadTransferee,
    #[error("etcdserver: rpc not supported for learner")]
    Learner,
    #[error("etcdserver: authentication is not enabled")]
    AuthNotEnabled,
    #[error("etcdserver: authentication failed, invalid user ID or password")]
    WrongPassword,
    #[error("too many logins from this address have failed or are in flight; try again in a few seconds")]
    TooManyLogins,
    #[error(
        "root has no password, and could not authenticate; give root one, or send this with a certificate whose \
         common name is root"
    )]
    RootCannotLogIn,
    #[error(
        "this node has --root-password-file, so it never serves anonymous clients; restart all nodes without that \
         flag before you disable authentication"
    )]
    AuthIsMandatory,
    #[error("a hash must be a PHC string of argon2id with m up to 65536 and t up to 10; or send the password itself")]
    BadHash,
    #[error("mutex: session is expired")]
    SessionExpired,
    #[error("election: not leader")]
    ElectionNotLeader,
    #[error("election: no leader")]
    ElectionNoLeader,
    #[error("\"leader\" field must be provided")]
    NoLeaderKey,
    #[error(
        "too many watchers for this node's memory limit; cancel some, use another node, or raise its \
         --memory-limit-mib"
    )]
    TooManyWatchers,
    #[error("unknown service")]
    UnknownService,
}

impl Error {
    /// Converts the error of a preparatory write: the request itself was not applied.
    pub(super) fn before_write(self) -> Self {
        if let Self::Unknown(reason) = self { Self::NotApplied(reason) } else { self }
    }

    /// Converts the error of a step that follows a write: the request may have been applied.
    pub(crate) fn after_write(self) -> Self {
        match self {
            Self::NotApplied(reason) => Self::Unknown(reason),
            // Authentication was enabled meanwhile, and no leader had confirmed the caller's credentials.
            Self::NotReady(_) => Self::Unknown(Reason::NoLeader),
            other => other,
        }
    }

    pub(crate) fn no_data() -> Self {
        let why =
            "this node is in no cluster yet, or has received no data from it; try another node, or try again later";
        Self::NotReady(why.to_owned())
    }

    pub(crate) fn unexpected_response() -> Self {
        Self::Internal("the state machine returned a response of the wrong type".to_owned())
    }
}

impl From<Malformed> for Error {
    fn from(error: Malformed) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<MemoryTimeout> for Error {
    fn from(MemoryTimeout: MemoryTimeout) -> Self {
        Self::NotApplied(Reason::Overloaded)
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

impl From<MemberError> for Error {
    fn from(error: MemberError) -> Self {
        match error {
            MemberError::NotFound(_) => ServiceError::MemberNotFound.into(),
            MemberError::WouldLoseQuorum(_) => ServiceError::NotEnoughStarted.into(),
            MemberError::NotApplied(reason) => Self::NotApplied(reason),
            MemberError::Unknown(reason) => Self::Unknown(reason),
            other => Self::NotReady(other.to_string()),
        }
    }
}

#[test]
fn no_retryable_error_after_a_write_says_that_it_was_not_applied() {
    for error in [Error::NotApplied(Reason::Timeout), Error::NotReady(String::new())] {
        assert!(matches!(error.after_write(), Error::Unknown(_)));
    }
}
