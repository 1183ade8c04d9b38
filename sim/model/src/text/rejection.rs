//! Errors.

use std::fmt::{self, Display, Formatter};

use crate::api::Rejection;

impl Display for Rejection {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::EmptyKey => "the key is empty",
            Self::KeyNotFound => "key not found",
            Self::KeyTooLong => "the key is too long",
            Self::ValueProvided => "a value is provided",
            Self::LeaseProvided => "a lease is provided",
            Self::DuplicateKey => "a key is changed twice",
            Self::Compacted => "the revision is compacted",
            Self::FutureRevision => "the revision is in the future",
            Self::UnsupportedRange => "a stream cannot sort or filter",
            Self::Malformed => "the request is malformed",
            Self::NoHistory => "the store has no history",
            Self::EmptyWatchRange => "the watched range is empty",
            Self::DuplicateWatchId => "the watch id is in use",
            Self::TooManyWatchers => "too many watchers",
            Self::LeaseNotFound => "lease not found",
            Self::LeaseExists => "the lease exists",
            Self::TtlTooLarge => "the TTL is too large",
            Self::NotInQueue => "the entry has left the queue",
            Self::NoElectionLeader => "the election has no leader",
            Self::NoLeaderKey => "the leader key is missing",
            Self::TooManyOps => "too many operations",
            Self::TooLarge => "the request is too large",
            Self::TooMuchWork => "the work budget is exceeded",
            Self::RequestTooComplex => "the request is too complex to decode",
            Self::ResponseTooLarge => "the response is too large",
            Self::NoSpace => "the quota is exceeded",
            Self::Corrupt => "the alarm CORRUPT is raised",
            Self::Unauthenticated => "not authenticated",
            Self::PermissionDenied => "permission denied",
            Self::AuthNotEnabled => "authentication is not enabled",
            Self::InvalidAuthChange => "invalid change of users or roles",
            Self::NoPermissionGiven => "no permission is given",
            Self::BadName => "invalid name",
            Self::BadHash => "invalid password hash",
            Self::NoRootUser => "there is no user root",
            Self::NoRootRole => "the user root lacks the role root",
            Self::UserExists => "the user exists",
            Self::UserNotFound => "user not found",
            Self::RoleExists => "the role exists",
            Self::RoleNotFound => "role not found",
            Self::RoleNotGranted => "the role is not granted",
            Self::PermissionNotGranted => "the permission is not granted",
            Self::KeyReused => "the idempotency key belongs to another request",
            Self::ResponseDropped { revision, succeeded } => {
                let branch = if *succeeded { "succeeded" } else { "failed" };
                &format!("the comparison {branch} at revision {revision}, but the response was not kept")
            }
            Self::BadUrls => "invalid URLs",
            Self::PeerUrlExists => "the peer URL is in use",
            Self::MemberNotFound => "member not found",
            Self::TooManyLearners => "too many learners",
            Self::NotLearner => "the member is not a learner",
            Self::LearnerNotReady => "the learner has not caught up",
            Self::NotLeader => "the node is not the leader",
            Self::BadTransferee => "the member cannot become the leader",
            Self::WouldLoseQuorum => "the cluster would lose its quorum",
            Self::MemberConflict => "conflicting membership change",
            Self::NodeUnreachable => "the node is unreachable",
            Self::NoDowngrade => "there is no downgrade",
            Self::UnsupportedVersion => "a member runs an older version",
        };
        write!(f, "“{text}”")
    }
}
