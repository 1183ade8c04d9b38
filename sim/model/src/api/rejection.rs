//! The errors that follow from the state and the request. A retry in the same state gets the same error.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rejection {
    // Keys and transactions.
    EmptyKey,
    KeyNotFound,
    KeyTooLong,
    ValueProvided,
    LeaseProvided,
    DuplicateKey,
    Compacted,
    FutureRevision,
    /// A `RangeStream` that filters, or has a sort order other than ascending keys.
    UnsupportedRange,
    /// The error that a [`Malformed`](super::kv::Malformed) request names.
    Malformed,
    /// No client gets this error: the server starts the history before it executes a request that needs one.
    NoHistory,

    // Watches.
    EmptyWatchRange,
    DuplicateWatchId,
    TooManyWatchers,

    // Leases.
    LeaseNotFound,
    LeaseExists,
    TtlTooLarge,

    // Locks and elections.
    /// The entry has left the queue: it was deleted, or its lease has ended.
    NotInQueue,
    NoElectionLeader,
    NoLeaderKey,

    // Limits and alarms.
    TooManyOps,
    TooLarge,
    TooMuchWork,
    /// Decoding the request would exceed the node's memory limit.
    RequestTooComplex,
    ResponseTooLarge,
    NoSpace,
    Corrupt,

    // Authentication and permissions.
    /// The credential is missing, wrong, revoked or expired.
    Unauthenticated,
    PermissionDenied,
    AuthNotEnabled,
    /// It would remove root, or grant a permission for no key.
    InvalidAuthChange,
    NoPermissionGiven,
    BadName,
    BadHash,
    NoRootUser,
    NoRootRole,
    UserExists,
    UserNotFound,
    RoleExists,
    RoleNotFound,
    RoleNotGranted,
    PermissionNotGranted,

    // Idempotency keys.
    /// The key belongs to another request.
    KeyReused,
    /// The transaction was applied, but its response was too large to keep for a retry.
    ResponseDropped {
        revision: i64,
        succeeded: bool,
    },

    // Members.
    BadUrls,
    PeerUrlExists,
    MemberNotFound,
    TooManyLearners,
    NotLearner,
    LearnerNotReady,
    NotLeader,
    BadTransferee,
    WouldLoseQuorum,
    /// The change conflicts with the configuration, or with another change in progress.
    MemberConflict,
    /// The node that is to be added, or to lead, does not respond.
    NodeUnreachable,
    NoDowngrade,

    // A member runs a release that does not support the request.
    UnsupportedVersion,
}
