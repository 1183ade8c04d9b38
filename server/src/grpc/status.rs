//! Errors as etcd's clients know them: they compare texts and codes.

use quorate::Reason;
use quorate_kv::Refusal;
use quorate_kv::access::{Barred, Rejection};
use tonic::{Code, Status};

use crate::service::{Denial, Error};

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let (code, text) = match &error {
            Error::Refused(refusal) => (code(*refusal), refusal.to_string()),
            Error::Compacted { .. } => (code(Refusal::Compacted), error.to_string()),
            // The write may have been applied, so this must be a code that no client retries.
            Error::Repeat(repeat) => (Code::FailedPrecondition, repeat.to_string()),
            Error::Barred(why) => (code_of_barred(*why), why.to_string()),
            Error::Rejected(why) => (code_of_rejection(*why), why.to_string()),
            Error::Denied(denial) => return Self::new(code_of(*denial), denial.to_string()),
            // The Go client sends a read again after these, and a write only if it was never sent.
            Error::NotApplied(Reason::NoLeader) => return no_leader(),
            Error::NotApplied(Reason::LeaderChanged) => (Code::Unavailable, "leader changed".to_owned()),
            Error::NotApplied(Reason::Timeout) | Error::Unknown(Reason::Timeout) => {
                (Code::Unavailable, "request timed out".to_owned())
            }
            Error::NotApplied(Reason::DiskFull(_)) => {
                (Code::ResourceExhausted, "mvcc: database space exceeded".to_owned())
            }
            Error::NotApplied(Reason::Overloaded) => (Code::ResourceExhausted, "too many requests".to_owned()),
            Error::NotApplied(Reason::TooLarge { .. }) => (Code::InvalidArgument, "request is too large".to_owned()),
            Error::NotApplied(Reason::Stopping) => (Code::Unavailable, "server stopped".to_owned()),
            Error::Unknown(_) => {
                (Code::Unavailable, "request timed out, possibly due to previous leader failure".to_owned())
            }
            Error::NotApplied(reason) => (Code::Unavailable, reason.to_string()),
            Error::ResponseTooLarge { .. } | Error::RequestTooComplex { .. } => {
                (Code::ResourceExhausted, error.to_string())
            }
            Error::NotReady(why) => (Code::Unavailable, why.clone()),
            Error::Unsupported(why) => (Code::Unimplemented, (*why).to_owned()),
            Error::Broken(why) => (Code::Internal, why.clone()),
        };
        Self::new(code, format!("etcdserver: {text}"))
    }
}

/// A handler has panicked.
pub(crate) fn panicked() -> Status {
    Status::internal(
        "etcdserver: the request failed with an internal error, and a write may have been applied; the node's log has the cause",
    )
}

pub(super) fn no_leader() -> Status {
    Status::unavailable("etcdserver: no leader")
}

fn code(refusal: Refusal) -> Code {
    match refusal {
        Refusal::Compacted | Refusal::FutureRevision | Refusal::TtlTooLarge => Code::OutOfRange,
        Refusal::LeaseNotFound => Code::NotFound,
        Refusal::LeaseExists => Code::FailedPrecondition,
        Refusal::NoSpace => Code::ResourceExhausted,
        Refusal::Corrupt => Code::DataLoss,
        Refusal::Outdated => Code::Unavailable,
        _ => Code::InvalidArgument,
    }
}

fn code_of_barred(why: Barred) -> Code {
    match why {
        Barred::Anonymous => Code::InvalidArgument,
        Barred::Revoked => Code::Unauthenticated,
        _ => Code::PermissionDenied,
    }
}

fn code_of_rejection(why: Rejection) -> Code {
    use Rejection::{BadName, BadPermission, EmptyRole, EmptyUser, NoPermission, RootIsNeeded};
    match why {
        RootIsNeeded | BadPermission | NoPermission | EmptyUser | EmptyRole | BadName => Code::InvalidArgument,
        _ => Code::FailedPrecondition,
    }
}

fn code_of(denial: Denial) -> Code {
    match denial {
        Denial::BadUrls | Denial::WrongPassword | Denial::BadHash => Code::InvalidArgument,
        Denial::TooManyLogins | Denial::TooManyWatchers => Code::ResourceExhausted,
        Denial::MemberNotFound | Denial::UnknownService => Code::NotFound,
        Denial::Unhealthy => Code::Unavailable,
        Denial::SessionExpired | Denial::NotElected | Denial::NobodyElected | Denial::NoLeaderKey => Code::Unknown,
        _ => Code::FailedPrecondition,
    }
}
