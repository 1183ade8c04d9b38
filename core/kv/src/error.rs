//! The errors of reads and writes.

/// Why a request changed nothing. Clients compare the texts, which are etcd's without the `etcdserver: ` prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error, prost::Enumeration)]
#[non_exhaustive]
pub enum KvError {
    /// The key is empty.
    #[error("key is not provided")]
    EmptyKey = 0,
    /// `ignore_value` or `ignore_lease` is set, and the key does not exist.
    #[error("key not found")]
    KeyNotFound = 1,
    /// Both a value and `ignore_value` are set.
    #[error("value is provided")]
    ValueProvided = 2,
    /// Both a lease and `ignore_lease` are set.
    #[error("lease is provided")]
    LeaseProvided = 3,
    /// A transaction has too many operations.
    #[error("too many operations in txn request")]
    TooManyOps = 4,
    /// A transaction would change one key twice.
    #[error("duplicate key given in txn request")]
    DuplicateKey = 5,
    /// The sort order or target is unknown.
    #[error("invalid sort option")]
    InvalidSort = 6,
    /// The revision was compacted.
    #[error("mvcc: required revision has been compacted")]
    Compacted = 7,
    /// The revision does not exist yet.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision = 8,
    /// The lease does not exist.
    #[error("requested lease not found")]
    LeaseNotFound = 9,
    /// A lease with this id already exists.
    #[error("lease already exists")]
    LeaseExists = 10,
    /// The TTL exceeds [`TTL_S_MAX`](crate::TTL_S_MAX).
    #[error("too large lease TTL")]
    TtlTooLarge = 11,
    /// A key is longer than [`KEY_BYTES_MAX`](crate::KEY_BYTES_MAX).
    #[error("key is too long")]
    KeyTooLong = 12,
    /// A read exceeds its memory limit, or a writing transaction would make every replica read too much.
    #[error("request is too large")]
    TooLarge = 13,
    /// The store has reached its quota, or a `NOSPACE` alarm is raised.
    #[error("mvcc: database space exceeded")]
    NoSpace = 14,
    /// A `CORRUPT` alarm is raised.
    #[error("corrupt cluster")]
    Corrupt = 15,
    /// The [`MemberRegistry`](crate::MemberRegistry) was changed since it was read, or initial settings have come too
    /// late.
    #[error("the members or alarms were changed at the same time; try again")]
    Outdated = 16,
    /// A transaction exceeds the [work budget](crate::Settings::work_max).
    #[error(
        "transaction not applied: it exceeds the work budget (txn_rows_max or txn_bytes_max); use smaller ranges, \
         split it, or raise the limit with `quorate quota --txn-rows N` or `quorate quota --txn-bytes SIZE`"
    )]
    TooMuchWork = 17,
    /// The command is malformed or unknown to this machine version, or the stored revision is corrupt.
    #[error("the state machine cannot apply the command: the command is malformed, or the stored revision is corrupt")]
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
