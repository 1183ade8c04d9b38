//! Why an operation failed.

use quorate::{MemberError, ReadError, Reason, WriteError};
use quorate_kv::auth::{AuthAdminError, PermissionError};
use quorate_kv::{KvError, Malformed};

/// The result of a service operation.
pub(super) type Result<T, E = Error> = std::result::Result<T, E>;

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    /// The store refused it. Nothing was changed, and nothing would be the next time.
    #[error(transparent)]
    Kv(#[from] KvError),
    /// The history does not go back to the revision of a read.
    #[error("{}", KvError::Compacted)]
    Compacted { oldest: u64 },
    /// Its idempotency key is that of another write, or it was applied and its response is too large. A retry is of no use.
    #[error(transparent)]
    Idempotency(#[from] IdempotencyError),
    /// The caller may not do it. Nothing was changed.
    #[error(transparent)]
    Permission(#[from] PermissionError),
    /// The users or roles are not as it needs them. Nothing was changed.
    #[error(transparent)]
    AuthAdmin(#[from] AuthAdminError),
    /// The service refused it.
    #[error(transparent)]
    Service(#[from] ServiceError),
    /// The response to a read does not fit into the memory for reads.
    #[error("the response exceeds {} MiB, the most that this node's memory limit allows; read in pages, or raise --memory-limit-mib", bytes_max >> 20)]
    ResponseTooLarge { bytes_max: usize },
    /// A request does not fit into the memory for decoding. Nothing was changed.
    #[error(
        "request not applied: decoding it takes {} MiB, and this node's memory limit allows {} MiB; send fewer operations at once, or raise --memory-limit-mib",
        bytes.div_ceil(1 << 20), bytes_max >> 20
    )]
    RequestTooComplex { bytes: usize, bytes_max: usize },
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
    Internal(String),
}

/// See [`Error::Repeat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IdempotencyError {
    #[error("this Idempotency-Key was used for another method, URL, condition or body; give each request a new key")]
    KeyReused,
    /// Also without an idempotency key, if the response of a transaction exceeds its limit.
    #[error(
        "the write was applied at revision {revision}{}, but its response is too large; do not retry it, read the keys at that revision",
        branch(*succeeded)
    )]
    ResponseDropped { revision: u64, succeeded: Option<bool> },
}

/// An error of gRPC has only its text to say this.
fn branch(succeeded: Option<bool>) -> &'static str {
    if succeeded == Some(false) { " (a comparison failed, so the other branch ran)" } else { "" }
}

/// Why the service refuses a request, in the words that etcd's clients compare.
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
    #[error("too many logins from this address have failed, or are under way; try again in some seconds")]
    TooManyLogins,
    #[error(
        "root has no password, and could not log in; give root one, or send this with a certificate whose common name is root"
    )]
    RootCannotLogIn,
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
        "too many watchers for this node's memory limit; cancel some, use another node, or raise --memory-limit-mib"
    )]
    TooManyWatchers,
    #[error("unknown service")]
    UnknownService,
}

impl Error {
    /// The error of a request, from that of a write that had to come before it.
    pub(super) fn before_write(self) -> Self {
        if let Self::Unknown(reason) = self { Self::NotApplied(reason) } else { self }
    }

    /// The error of a later step of a request that has written something.
    pub(crate) fn after_write(self) -> Self {
        if let Self::NotApplied(reason) = self { Self::Unknown(reason) } else { self }
    }

    pub(crate) fn unexpected_response() -> Self {
        Self::Internal("an answer to another question".to_owned())
    }
}

impl From<Malformed> for Error {
    fn from(error: Malformed) -> Self {
        Self::Internal(error.to_string())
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
