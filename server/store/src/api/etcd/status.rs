//! Maps service errors to gRPC statuses. etcd's clients compare both the codes and the texts.

use quorate::Reason;
use quorate_kv::KvError;
use quorate_kv::auth::{AuthAdminError, PermissionError};
use tonic::{Code, Status};

use crate::service::{Error, ServiceError};

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let (code, text) = match &error {
            Error::Kv(why) => (kv_code(*why), why.to_string()),
            Error::Compacted { .. } => (kv_code(KvError::Compacted), error.to_string()),
            // The write may have been applied, so this must be a code that no client retries.
            Error::Idempotency(cause) => (Code::FailedPrecondition, cause.to_string()),
            Error::Permission(why) => (permission_code(*why), why.to_string()),
            Error::AuthAdmin(why) => (auth_admin_code(*why), why.to_string()),
            Error::Service(cause) => return Self::new(service_code(*cause), cause.to_string()),
            // After these errors, the Go client retries a read, but a write only if it was never sent.
            Error::NotApplied(Reason::NoLeader) => return no_leader(),
            Error::NotApplied(Reason::LeaderChanged) => (Code::Unavailable, "leader changed".to_owned()),
            Error::NotApplied(Reason::Timeout) | Error::Unknown(Reason::Timeout) => {
                (Code::Unavailable, "request timed out".to_owned())
            }
            Error::NotApplied(Reason::DiskFull(_)) => (Code::ResourceExhausted, KvError::NoSpace.to_string()),
            Error::NotApplied(Reason::Overloaded) => (Code::ResourceExhausted, "too many requests".to_owned()),
            Error::NotApplied(Reason::TooLarge { .. }) => (Code::InvalidArgument, "request is too large".to_owned()),
            Error::NotApplied(Reason::Stopping) => (Code::Unavailable, "server stopped".to_owned()),
            Error::Unknown(_) => {
                (Code::Unavailable, "request timed out, possibly due to previous leader failure".to_owned())
            }
            Error::NotApplied(reason) => (Code::Unavailable, reason.to_string()),
            Error::ResponseTooLarge { .. } | Error::WriteResponseTooLarge { .. } | Error::RequestTooComplex { .. } => {
                (Code::ResourceExhausted, error.to_string())
            }
            Error::NotReady(why) => (Code::Unavailable, why.clone()),
            Error::Unsupported(why) => (Code::Unimplemented, (*why).to_owned()),
            Error::Internal(why) => (Code::Internal, why.clone()),
        };
        Self::new(code, format!("etcdserver: {text}"))
    }
}

/// The status of a call whose handler panicked.
pub(crate) fn panicked() -> Status {
    Status::internal(
        "etcdserver: the request failed with an internal error, and a write may have been applied; \
         the node's log has the cause",
    )
}

pub(super) fn no_leader() -> Status {
    Status::unavailable("etcdserver: no leader")
}

fn kv_code(error: KvError) -> Code {
    match error {
        KvError::Compacted | KvError::FutureRevision | KvError::TtlTooLarge => Code::OutOfRange,
        KvError::LeaseNotFound => Code::NotFound,
        KvError::LeaseExists => Code::FailedPrecondition,
        KvError::NoSpace => Code::ResourceExhausted,
        KvError::Corrupt => Code::DataLoss,
        KvError::InvalidCommand => Code::Internal,
        KvError::Outdated => Code::Unavailable,
        _ => Code::InvalidArgument,
    }
}

fn permission_code(why: PermissionError) -> Code {
    match why {
        PermissionError::Anonymous => Code::InvalidArgument,
        PermissionError::Revoked => Code::Unauthenticated,
        _ => Code::PermissionDenied,
    }
}

fn auth_admin_code(why: AuthAdminError) -> Code {
    use AuthAdminError::{BadName, BadPermission, EmptyRole, EmptyUser, NoPermission, RootIsNeeded};
    match why {
        RootIsNeeded | BadPermission | NoPermission | EmptyUser | EmptyRole | BadName => Code::InvalidArgument,
        _ => Code::FailedPrecondition,
    }
}

fn service_code(cause: ServiceError) -> Code {
    match cause {
        ServiceError::BadUrls | ServiceError::WrongPassword | ServiceError::BadHash => Code::InvalidArgument,
        ServiceError::TooManyLogins | ServiceError::TooManyWatchers => Code::ResourceExhausted,
        ServiceError::MemberNotFound | ServiceError::UnknownService => Code::NotFound,
        ServiceError::Unhealthy => Code::Unavailable,
        ServiceError::SessionExpired
        | ServiceError::ElectionNotLeader
        | ServiceError::ElectionNoLeader
        | ServiceError::NoLeaderKey => Code::Unknown,
        _ => Code::FailedPrecondition,
    }
}
