//! The errors of etcd's API. Clients compare both the code and the text.

use model::api::Rejection;
use model::call::Outcome;

use crate::workload::client::exchange::Exchange;
use crate::workload::options::has_full_disks;

const UNKNOWN: u64 = 2;
const INVALID_ARGUMENT: u64 = 3;
const NOT_FOUND: u64 = 5;
const PERMISSION_DENIED: u64 = 7;
const RESOURCE_EXHAUSTED: u64 = 8;
const FAILED_PRECONDITION: u64 = 9;
const OUT_OF_RANGE: u64 = 11;
const UNIMPLEMENTED: u64 = 12;
const UNAVAILABLE: u64 = 14;
const DATA_LOSS: u64 = 15;
const UNAUTHENTICATED: u64 = 16;

/// The code, and the start of the text after `etcdserver: `.
const REJECTIONS: &[(u64, &str, Rejection)] = &[
    // Keys and transactions.
    (INVALID_ARGUMENT, "key is not provided", Rejection::EmptyKey),
    (INVALID_ARGUMENT, "key not found", Rejection::KeyNotFound),
    (INVALID_ARGUMENT, "key is too long", Rejection::KeyTooLong),
    (INVALID_ARGUMENT, "value is provided", Rejection::ValueProvided),
    (INVALID_ARGUMENT, "lease is provided", Rejection::LeaseProvided),
    (INVALID_ARGUMENT, "duplicate key given in txn request", Rejection::DuplicateKey),
    (OUT_OF_RANGE, "mvcc: required revision has been compacted", Rejection::Compacted),
    (OUT_OF_RANGE, "mvcc: required revision is a future revision", Rejection::FutureRevision),
    (INVALID_ARGUMENT, "invalid sort option", Rejection::Malformed),
    (UNIMPLEMENTED, "RangeStream does not support", Rejection::UnsupportedRange),
    // Watches.
    (RESOURCE_EXHAUSTED, "too many watchers", Rejection::TooManyWatchers),
    // Leases.
    (NOT_FOUND, "requested lease not found", Rejection::LeaseNotFound),
    (FAILED_PRECONDITION, "lease already exists", Rejection::LeaseExists),
    (OUT_OF_RANGE, "too large lease TTL", Rejection::TtlTooLarge),
    // Locks and elections.
    (UNKNOWN, "mutex: session is expired", Rejection::NotInQueue),
    (UNKNOWN, "election: not leader", Rejection::NotInQueue),
    (UNKNOWN, "election: no leader", Rejection::NoElectionLeader),
    (UNKNOWN, "\"leader\" field must be provided", Rejection::NoLeaderKey),
    // Limits and alarms.
    (INVALID_ARGUMENT, "too many operations in txn request", Rejection::TooManyOps),
    (INVALID_ARGUMENT, "request is too large", Rejection::TooLarge),
    (INVALID_ARGUMENT, "transaction not applied: it exceeds the work budget", Rejection::TooMuchWork),
    (RESOURCE_EXHAUSTED, "the response exceeds", Rejection::ResponseTooLarge),
    (RESOURCE_EXHAUSTED, "request not applied: decoding it takes", Rejection::RequestTooComplex),
    (DATA_LOSS, "corrupt cluster", Rejection::Corrupt),
    // Authentication and permissions.
    (INVALID_ARGUMENT, "user name is empty", Rejection::Unauthenticated),
    (INVALID_ARGUMENT, "authentication failed, invalid user ID or password", Rejection::Unauthenticated),
    (UNAUTHENTICATED, "invalid auth token", Rejection::Unauthenticated),
    (UNAVAILABLE, "user name is empty; authenticate again", Rejection::Unauthenticated),
    (UNAVAILABLE, "invalid auth token; authenticate again", Rejection::Unauthenticated),
    (PERMISSION_DENIED, "permission denied", Rejection::PermissionDenied),
    (FAILED_PRECONDITION, "authentication is not enabled", Rejection::AuthNotEnabled),
    (INVALID_ARGUMENT, "invalid auth management", Rejection::InvalidAuthChange),
    (INVALID_ARGUMENT, "permission not given", Rejection::NoPermissionGiven),
    (INVALID_ARGUMENT, "role name is empty", Rejection::BadName),
    (INVALID_ARGUMENT, "a name may have 255 bytes at most", Rejection::BadName),
    (INVALID_ARGUMENT, "a hash must be a PHC string", Rejection::BadHash),
    (FAILED_PRECONDITION, "root user does not exist", Rejection::NoRootUser),
    (FAILED_PRECONDITION, "root user does not have root role", Rejection::NoRootRole),
    (FAILED_PRECONDITION, "user name already exists", Rejection::UserExists),
    (FAILED_PRECONDITION, "user name not found", Rejection::UserNotFound),
    (FAILED_PRECONDITION, "role name already exists", Rejection::RoleExists),
    (FAILED_PRECONDITION, "role name not found", Rejection::RoleNotFound),
    (FAILED_PRECONDITION, "role is not granted to the user", Rejection::RoleNotGranted),
    (FAILED_PRECONDITION, "permission is not granted to the role", Rejection::PermissionNotGranted),
    // Members.
    (INVALID_ARGUMENT, "given member URLs are invalid", Rejection::BadUrls),
    (FAILED_PRECONDITION, "Peer URLs already exists", Rejection::PeerUrlExists),
    (NOT_FOUND, "member not found", Rejection::MemberNotFound),
    (FAILED_PRECONDITION, "too many learner members in cluster", Rejection::TooManyLearners),
    (FAILED_PRECONDITION, "can only promote a learner member which is in sync", Rejection::LearnerNotReady),
    (FAILED_PRECONDITION, "can only promote a learner member", Rejection::NotLearner),
    (FAILED_PRECONDITION, "re-configuration failed due to not enough started members", Rejection::WouldLoseQuorum),
    (UNAVAILABLE, "unhealthy cluster", Rejection::WouldLoseQuorum),
    (FAILED_PRECONDITION, "not leader", Rejection::NotLeader),
    (FAILED_PRECONDITION, "bad leader transferee", Rejection::BadTransferee),
    (UNIMPLEMENTED, "Quorate has no downgrade", Rejection::NoDowngrade),
];

/// The text for the quota, and for a full disk too.
const NO_SPACE: &str = "mvcc: database space exceeded";
/// After these errors a write was not applied, and never will be.
const NOT_APPLIED: [&str; 3] = ["no leader", "leader changed", "server stopped"];

pub(super) fn outcome_of(exchange: &Exchange, code: u64, text: &str) -> Outcome {
    let text = text.strip_prefix("etcdserver: ").unwrap_or(text);
    if let Some((_, _, rejection)) =
        REJECTIONS.iter().find(|(known, start, _)| *known == code && text.starts_with(start))
    {
        return Outcome::Rejected(*rejection);
    }
    match (code, text) {
        (RESOURCE_EXHAUSTED, NO_SPACE) if may_have_full_disk(exchange) => Outcome::DiskFull,
        (RESOURCE_EXHAUSTED, NO_SPACE) => Outcome::Rejected(Rejection::NoSpace),
        (RESOURCE_EXHAUSTED, "too many requests") => Outcome::NotApplied,
        (UNAVAILABLE, _) if text.contains("runs an older version") => Outcome::Rejected(Rejection::UnsupportedVersion),
        (RESOURCE_EXHAUSTED, _) if text.starts_with("too many logins") => Outcome::NotApplied,
        (UNAVAILABLE, _) if text.starts_with("this node does not accept the credentials") => Outcome::NotApplied,
        (UNAVAILABLE, _) if NOT_APPLIED.contains(&text) => Outcome::NotApplied,
        (UNAVAILABLE, _) => Outcome::Unknown,
        _ => Outcome::Unexpected(format!("code {code}: {text}")),
    }
}

/// A cluster has recovered only when no node reports a full disk. From then on, the model must justify the error.
fn may_have_full_disk(exchange: &Exchange) -> bool {
    has_full_disks(&exchange.server.setup.plan) && !exchange.call().is_after_faults
}
