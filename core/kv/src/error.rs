//! Why a request changes nothing.

/// The request cannot be carried out, and nothing was changed. The texts are those of etcd, without the `etcdserver: ` before them, since
/// its clients compare them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error, prost::Enumeration)]
#[non_exhaustive]
pub enum KvError {
    /// There is no key in it.
    #[error("key is not provided")]
    EmptyKey = 0,
    /// It keeps a value or a lease of a key that is not there.
    #[error("key not found")]
    KeyNotFound = 1,
    /// It has a value, and is to keep the old one.
    #[error("value is provided")]
    ValueProvided = 2,
    /// It has a lease, and is to keep the old one.
    #[error("lease is provided")]
    LeaseProvided = 3,
    /// A transaction has too many operations.
    #[error("too many operations in txn request")]
    TooManyOps = 4,
    /// A transaction would change one key twice.
    #[error("duplicate key given in txn request")]
    DuplicateKey = 5,
    /// There is no such order.
    #[error("invalid sort option")]
    InvalidSort = 6,
    /// The history of that revision was dropped.
    #[error("mvcc: required revision has been compacted")]
    Compacted = 7,
    /// There is no such revision yet.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision = 8,
    /// There is no such lease.
    #[error("requested lease not found")]
    LeaseNotFound = 9,
    /// There is a lease with this id.
    #[error("lease already exists")]
    LeaseExists = 10,
    /// No lease lives that long.
    #[error("too large lease TTL")]
    TtlTooLarge = 11,
    /// A key is longer than [`KEY_BYTES_MAX`](crate::KEY_BYTES_MAX).
    #[error("key is too long")]
    KeyTooLong = 12,
    /// A transaction that writes would also read too much: every replica has to do that, one after the other.
    #[error("request is too large")]
    TooLarge = 13,
    /// The store has reached its quota, or an alarm says so.
    #[error("mvcc: database space exceeded")]
    NoSpace = 14,
    /// An alarm says that the store is corrupt.
    #[error("corrupt cluster")]
    Corrupt = 15,
    /// The [`MemberRegistry`](crate::MemberRegistry) was changed since it was read.
    #[error("the members or alarms were changed at the same time; try again")]
    Outdated = 16,
    /// A transaction exceeds the [work budget](crate::Settings::work_max).
    #[error(
        "transaction not applied: it exceeds the work budget (txn_rows_max or txn_bytes_max of /cluster/limits); \
         use smaller ranges, split it, or raise the limit"
    )]
    TooMuchWork = 17,
    /// The command is malformed or unknown to this machine version, or the stored revision is corrupt.
    #[error("the state machine cannot apply the command")]
    InvalidCommand = 18,
}

/// The result of a read or a write of the store.
pub type KvResult<T> = Result<T, KvError>;

impl KvError {
    /// The error's number in a response: its discriminant plus one. It never changes.
    pub(crate) fn code(self) -> u32 {
        self as u32 + 1
    }

    pub(crate) fn from_code(code: u32) -> Option<Self> {
        Self::try_from(i32::try_from(code).ok()? - 1).ok()
    }
}
