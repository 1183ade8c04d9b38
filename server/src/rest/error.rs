//! The errors of the service as problems. They have an outcome only if it is unknown or applied: a write adds the other with [`Problem::of_write`].

use quorate::{ReadError, WriteError};
use quorate_kv::access::{Barred, Rejection};
use quorate_kv::{KEY_BYTES_MAX, Refusal, TTL_S_MAX};

use super::item::lease_text;
use super::problem::{Kind, Outcome, Problem, Type};
use crate::service::{Denial, Error, Repeat};

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::NotApplied(reason) => ReadError(reason).into(),
            Error::Unknown(reason) => WriteError::Unknown(reason).into(),
            Error::Refused(refusal) => refusal.into(),
            Error::Compacted { begins } => Self::compacted(begins),
            Error::Repeat(repeat @ Repeat::OtherRequest) => Self::typed(Type::KEY_REUSED, repeat.to_string()),
            Error::Repeat(repeat @ Repeat::AnswerNotKept { revision, succeeded }) => {
                Self::answer_not_kept(repeat.to_string(), revision, succeeded)
            }
            Error::Barred(why) => why.into(),
            Error::Rejected(why) => why.into(),
            Error::Denied(Denial::WrongPassword) => {
                Self::typed(Type::UNAUTHENTICATED, "the name or the password is wrong")
            }
            Error::Denied(why @ Denial::TooManyLogins) => Self::typed(Type::TOO_MANY_LOGINS, why.to_string()),
            Error::Denied(why @ Denial::RootCannotLogIn) => Self::new(Kind::Conflict, why.to_string()),
            Error::Denied(Denial::AuthNotEnabled) => Self::new(
                Kind::Conflict,
                "this cluster requires no login; send requests without one, or run `quorate auth enable`",
            ),
            Error::Denied(denial) => Self::new(Kind::InvalidRequest, denial.to_string()),
            Error::ResponseTooLarge { .. } | Error::RequestTooComplex { .. } => {
                Self::new(Kind::TooLarge, error.to_string())
            }
            Error::NotReady(why) => Self::new(Kind::NotReady, why),
            Error::Unsupported(why) => Self::new(Kind::InvalidRequest, why),
            Error::Broken(why) => Self::new(Kind::Internal, why).with_outcome(Outcome::Unknown),
        }
    }
}

/// A refusal's own text is that of etcd, which names no way out.
impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let invalid = |detail: &str| Self::new(Kind::InvalidRequest, detail);
        match refusal {
            Refusal::EmptyKey => Self::new(Kind::InvalidKey, "the key is empty"),
            Refusal::KeyTooLong => Self::too_large("the key", KEY_BYTES_MAX),
            Refusal::Compacted => Self::typed(
                Type::COMPACTED,
                "the history does not go back to this revision; GET /cluster/history says where it begins",
            ),
            Refusal::FutureRevision => Self::typed(
                Type::FUTURE_REVISION,
                "the store has not reached this revision; quorate-revision in the answer to a read is the current one",
            ),
            Refusal::LeaseNotFound => Self::typed(
                Type::LEASE_NOT_FOUND,
                "the lease has expired, was revoked, or never existed; get a new one",
            ),
            Refusal::NoSpace => Self::new(
                Kind::DiskFull,
                "the store has reached its quota, or has the alarm NOSPACE: delete keys and compact the history, raise the \
                 quota with PUT /cluster/limits, or end the alarm",
            ),
            Refusal::Corrupt => {
                Self::new(Kind::Internal, "the store has the alarm CORRUPT, and refuses this until the alarm is ended")
            }
            Refusal::TooLarge => Self::new(
                Kind::TooLarge,
                "the transaction reads more than 16 MiB; give its reads a limit, or read in another request",
            ),
            Refusal::TooMuchWork => Self::new(Kind::TooLarge, refusal.to_string()),
            Refusal::TooManyOps => invalid(
                "the transaction has too many conditions or operations; split it, or raise txn_ops_max with PUT /cluster/limits",
            ),
            Refusal::DuplicateKey => invalid("the transaction would change one key twice; change each key once"),
            Refusal::TtlTooLarge => invalid(&format!("a time to live can be {TTL_S_MAX} seconds at most")),
            Refusal::LeaseExists | Refusal::Outdated => Self::new(Kind::Conflict, refusal.to_string()),
            _ => invalid(&refusal.to_string()),
        }
    }
}

impl From<Barred> for Problem {
    fn from(why: Barred) -> Self {
        let log_in = |detail| Self::typed(Type::UNAUTHENTICATED, detail);
        match why {
            Barred::Anonymous => log_in(
                "this cluster requires a login: send a name and a password (Basic), a token of POST /auth/login (Bearer), or a certificate",
            ),
            Barred::Revoked => log_in("the token is not valid, or the token or the password has ended; log in again"),
            _ => Self::new(
                Kind::Forbidden,
                "permission denied: the user lacks a permission for these keys or the role root, or the certificate names no user; \
                 GET /auth/me shows the user's roles",
            ),
        }
    }
}

impl From<Rejection> for Problem {
    fn from(why: Rejection) -> Self {
        let (kind, detail) = match why {
            Rejection::RootIsNeeded => (
                Kind::Conflict,
                "while a login is required, the user root stays, with a password and with the role root",
            ),
            Rejection::BadPermission => (Kind::InvalidRequest, "the range has no keys; from must be less than to"),
            Rejection::NoRootUser => (Kind::Conflict, "there is no user root; add root, and grant root the role root"),
            Rejection::NoRootRole => (Kind::Conflict, "the user root lacks the role root; grant it first"),
            Rejection::UserExists => (Kind::Conflict, "there is a user of this name already"),
            Rejection::RoleExists => (Kind::Conflict, "there is a role of this name already"),
            Rejection::UserNotFound => (Kind::NotFound, "there is no such user; GET /auth/users lists them"),
            Rejection::RoleNotFound => (Kind::NotFound, "there is no such role; GET /auth/roles lists them"),
            Rejection::RoleNotGranted => (Kind::NotFound, "the user does not have this role"),
            Rejection::PermissionNotGranted => (Kind::NotFound, "the role has no permission for exactly this range"),
            other => return Self::new(Kind::InvalidRequest, other.to_string()),
        };
        Self::new(kind, detail)
    }
}

impl Problem {
    /// There is no lease with this id.
    pub(crate) fn lease_not_found(id: i64) -> Self {
        let id = lease_text(id);
        Self::typed(Type::LEASE_NOT_FOUND, format!("the lease {id} has expired, was revoked, or never existed"))
    }
}
