//! The errors of the service as problems. They have an outcome only if it is unknown or applied: a write adds the other with [`Problem::of_write`].

use quorate::{ReadError, WriteError};
use quorate_kv::auth::{AuthAdminError, PermissionError};
use quorate_kv::{KEY_BYTES_MAX, KvError, TTL_S_MAX};

use super::item::lease_text;
use crate::api::problem::{Kind, Outcome, Problem, ProblemType};
use crate::service::{Error, IdempotencyError, ServiceError};

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::NotApplied(reason) => ReadError(reason).into(),
            Error::Unknown(reason) => WriteError::Unknown(reason).into(),
            Error::Kv(rejection) => rejection.into(),
            Error::Compacted { oldest } => Self::compacted(oldest),
            Error::Idempotency(cause @ IdempotencyError::KeyReused) => {
                Self::typed(ProblemType::KEY_REUSED, cause.to_string())
            }
            Error::Idempotency(cause @ IdempotencyError::ResponseDropped { revision, succeeded }) => {
                Self::response_dropped(cause.to_string(), revision, succeeded)
            }
            Error::Permission(why) => why.into(),
            Error::AuthAdmin(why) => why.into(),
            Error::Service(ServiceError::WrongPassword) => {
                Self::typed(ProblemType::UNAUTHENTICATED, "the name or the password is wrong")
            }
            Error::Service(why @ ServiceError::TooManyLogins) => {
                Self::typed(ProblemType::TOO_MANY_LOGINS, why.to_string())
            }
            Error::Service(why @ ServiceError::RootCannotLogIn) => Self::new(Kind::Conflict, why.to_string()),
            Error::Service(ServiceError::AuthNotEnabled) => Self::new(
                Kind::Conflict,
                "this cluster requires no login; send requests without one, or run `quorate auth enable`",
            ),
            Error::Service(cause) => Self::new(Kind::InvalidRequest, cause.to_string()),
            Error::ResponseTooLarge { .. } | Error::RequestTooComplex { .. } => {
                Self::new(Kind::TooLarge, error.to_string())
            }
            Error::NotReady(why) => Self::new(Kind::NotReady, why),
            Error::Unsupported(why) => Self::new(Kind::InvalidRequest, why),
            Error::Internal(why) => Self::new(Kind::Internal, why).with_outcome(Outcome::Unknown),
        }
    }
}

/// A refusal's own text is that of etcd, which names no way out.
impl From<KvError> for Problem {
    fn from(error: KvError) -> Self {
        let invalid = |detail: &str| Self::new(Kind::InvalidRequest, detail);
        match error {
            KvError::EmptyKey => Self::new(Kind::InvalidKey, "the key is empty"),
            KvError::KeyTooLong => Self::too_large("the key", KEY_BYTES_MAX),
            KvError::Compacted => Self::typed(
                ProblemType::COMPACTED,
                "the history does not go back to this revision; GET /cluster/history says where it begins",
            ),
            KvError::FutureRevision => Self::typed(
                ProblemType::FUTURE_REVISION,
                "the store has not reached this revision; quorate-revision in the answer to a read is the current one",
            ),
            KvError::LeaseNotFound => Self::typed(
                ProblemType::LEASE_NOT_FOUND,
                "the lease has expired, was revoked, or never existed; get a new one",
            ),
            KvError::NoSpace => Self::new(
                Kind::DiskFull,
                "the store has reached its quota, or has the alarm NOSPACE: delete keys and compact the history, raise the \
                 quota with PUT /cluster/limits, or end the alarm",
            ),
            KvError::Corrupt => {
                Self::new(Kind::Internal, "the store has the alarm CORRUPT, and refuses this until the alarm is ended")
            }
            KvError::TooLarge => Self::new(
                Kind::TooLarge,
                "the transaction reads more than 16 MiB; give its reads a limit, or read in another request",
            ),
            KvError::InvalidCommand => Self::new(Kind::Internal, error.to_string()),
            KvError::TooMuchWork => Self::new(Kind::TooLarge, error.to_string()),
            KvError::TooManyOps => invalid(
                "the transaction has too many conditions or operations; split it, or raise txn_ops_max with PUT /cluster/limits",
            ),
            KvError::DuplicateKey => invalid("the transaction would change one key twice; change each key once"),
            KvError::TtlTooLarge => invalid(&format!("a time to live can be {TTL_S_MAX} seconds at most")),
            KvError::LeaseExists | KvError::Outdated => Self::new(Kind::Conflict, error.to_string()),
            _ => invalid(&error.to_string()),
        }
    }
}

impl From<PermissionError> for Problem {
    fn from(why: PermissionError) -> Self {
        let unauthenticated = |detail| Self::typed(ProblemType::UNAUTHENTICATED, detail);
        match why {
            PermissionError::Anonymous => unauthenticated(
                "this cluster requires a login: send a name and a password (Basic), a token of POST /auth/login (Bearer), or a certificate",
            ),
            PermissionError::Revoked => {
                unauthenticated("the token is not valid, or the token or the password has ended; log in again")
            }
            _ => Self::new(
                Kind::Forbidden,
                "permission denied: the user lacks a permission for these keys or the role root, or the certificate names no user; \
                 GET /auth/me shows the user's roles",
            ),
        }
    }
}

impl From<AuthAdminError> for Problem {
    fn from(why: AuthAdminError) -> Self {
        let (kind, detail) = match why {
            AuthAdminError::RootIsNeeded => (
                Kind::Conflict,
                "while a login is required, the user root stays, with a password and with the role root",
            ),
            AuthAdminError::BadPermission => (Kind::InvalidRequest, "the range has no keys; from must be less than to"),
            AuthAdminError::NoRootUser => {
                (Kind::Conflict, "there is no user root; add root, and grant root the role root")
            }
            AuthAdminError::NoRootRole => (Kind::Conflict, "the user root lacks the role root; grant it first"),
            AuthAdminError::UserExists => (Kind::Conflict, "there is a user of this name already"),
            AuthAdminError::RoleExists => (Kind::Conflict, "there is a role of this name already"),
            AuthAdminError::UserNotFound => (Kind::NotFound, "there is no such user; GET /auth/users lists them"),
            AuthAdminError::RoleNotFound => (Kind::NotFound, "there is no such role; GET /auth/roles lists them"),
            AuthAdminError::RoleNotGranted => (Kind::NotFound, "the user does not have this role"),
            AuthAdminError::PermissionNotGranted => {
                (Kind::NotFound, "the role has no permission for exactly this range")
            }
            other => return Self::new(Kind::InvalidRequest, other.to_string()),
        };
        Self::new(kind, detail)
    }
}

impl Problem {
    /// There is no lease with this id.
    pub(crate) fn lease_not_found(id: i64) -> Self {
        let id = lease_text(id);
        Self::typed(ProblemType::LEASE_NOT_FOUND, format!("the lease {id} has expired, was revoked, or never existed"))
    }
}
