//! Why a request changes nothing.

/// The request cannot be carried out, and nothing was changed. The texts are those of etcd, without the `etcdserver: ` before them, since
/// its clients compare them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum KvError {
    /// There is no key in it.
    #[error("key is not provided")]
    EmptyKey,
    /// It keeps a value or a lease of a key that is not there.
    #[error("key not found")]
    KeyNotFound,
    /// It has a value, and is to keep the old one.
    #[error("value is provided")]
    ValueProvided,
    /// It has a lease, and is to keep the old one.
    #[error("lease is provided")]
    LeaseProvided,
    /// A transaction has too many operations.
    #[error("too many operations in txn request")]
    TooManyOps,
    /// A transaction would change one key twice.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// There is no such order.
    #[error("invalid sort option")]
    InvalidSort,
    /// The history of that revision was dropped.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// There is no such revision yet.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// There is no such lease.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// There is a lease with this id.
    #[error("lease already exists")]
    LeaseExists,
    /// No lease lives that long.
    #[error("too large lease TTL")]
    TtlTooLarge,
    /// A key is longer than [`KEY_BYTES_MAX`](crate::KEY_BYTES_MAX).
    #[error("key is too long")]
    KeyTooLong,
    /// A transaction that writes would also read too much: every replica has to do that, one after the other.
    #[error("request is too large")]
    TooLarge,
    /// The store has reached its quota, or an alarm says so.
    #[error("mvcc: database space exceeded")]
    NoSpace,
    /// An alarm says that the store is corrupt.
    #[error("corrupt cluster")]
    Corrupt,
    /// The [`MemberRegistry`](crate::MemberRegistry) was changed since it was read.
    #[error("the members or alarms were changed at the same time; try again")]
    Outdated,
    /// A transaction exceeds the [work budget](crate::Settings::work_max).
    #[error(
        "transaction not applied: it exceeds the work budget (txn_rows_max or txn_bytes_max of /cluster/limits); \
         use smaller ranges, split it, or raise the limit"
    )]
    TooMuchWork,
    /// The command is malformed or unknown to this machine version, or the stored revision is corrupt.
    #[error("the state machine cannot apply the command")]
    InvalidCommand,
}

impl KvError {
    /// All of them, each at the place of its code.
    const ALL: [Self; 19] = [
        Self::EmptyKey,
        Self::KeyNotFound,
        Self::ValueProvided,
        Self::LeaseProvided,
        Self::TooManyOps,
        Self::DuplicateKey,
        Self::InvalidSort,
        Self::Compacted,
        Self::FutureRevision,
        Self::LeaseNotFound,
        Self::LeaseExists,
        Self::TtlTooLarge,
        Self::KeyTooLong,
        Self::TooLarge,
        Self::NoSpace,
        Self::Corrupt,
        Self::Outdated,
        Self::TooMuchWork,
        Self::InvalidCommand,
    ];

    /// Its number in the machine's answers, from 1. It never changes.
    pub(crate) fn code(self) -> u32 {
        Self::ALL.iter().position(|one| *one == self).map_or(0, |at| at as u32 + 1)
    }

    /// The refusal of a number.
    pub(crate) fn from_code(code: u32) -> Option<Self> {
        Self::ALL.get((code as usize).checked_sub(1)?).copied()
    }
}
