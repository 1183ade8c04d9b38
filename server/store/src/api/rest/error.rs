//! Maps service errors to problems. Only unknown and applied outcomes are set here; a write handler adds `not-applied`
//! with [`Problem::for_write`].

use quorate::{ReadError, WriteError};
use quorate_kv::auth::{AuthAdminError, PermissionError};
use quorate_kv::{KEY_BYTES_MAX, KvError, TTL_S_MAX};

use super::item::lease_text;
use crate::api::problem::{Outcome, Problem, ProblemType};
use crate::service::IdempotencyError::{KeyReused, ResponseDropped};
use crate::service::{Error, ServiceError};

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::NotApplied(reason) => ReadError(reason).into(),
            Error::Unknown(reason) => WriteError::Unknown(reason).into(),
            Error::Kv(error) => error.into(),
            Error::Compacted { oldest } => Self::compacted(oldest),
            Error::Idempotency(why @ KeyReused) => ProblemType::IdempotencyKeyReused.problem(why.to_string()),
            Error::Idempotency(cause @ ResponseDropped { revision, succeeded }) => {
                Self::response_dropped(cause.to_string(), revision, succeeded)
            }
            Error::Permission(why) => why.into(),
            Error::AuthAdmin(why) => why.into(),
            Error::Service(ServiceError::WrongPassword) => {
                ProblemType::Unauthenticated.problem("the name or the password is wrong")
            }
            Error::Service(ServiceError::TooManyLogins) => ProblemType::TooManyLogins.problem(
                "too many authentication attempts from this address have failed or are in flight; try again in a few \
                 seconds",
            ),
            Error::Service(why @ (ServiceError::RootCannotLogIn | ServiceError::AuthIsMandatory)) => {
                ProblemType::Conflict.problem(why.to_string())
            }
            Error::Service(ServiceError::AuthNotEnabled) => ProblemType::Conflict.problem(
                "authentication is not enabled; send requests without credentials, or run `quorate auth enable`",
            ),
            Error::Service(cause) => Self::invalid(cause.to_string()),
            Error::ResponseTooLarge { .. } | Error::WriteResponseTooLarge { .. } | Error::RequestTooComplex { .. } => {
                ProblemType::TooLarge.problem(error.to_string())
            }
            Error::NotReady(why) => ProblemType::NotReady.problem(why),
            Error::Unsupported(why) => Self::invalid(why),
            Error::Internal(why) => ProblemType::Internal.problem(why).with_outcome(Outcome::Unknown),
        }
    }
}

/// The error's own text is etcd's, which suggests no remedy.
impl From<KvError> for Problem {
    fn from(error: KvError) -> Self {
        match error {
            KvError::EmptyKey => ProblemType::InvalidKey.problem("the key is empty"),
            KvError::KeyTooLong => Self::too_large("the key", KEY_BYTES_MAX),
            KvError::Compacted => ProblemType::Compacted
                .problem("the history does not go back to this revision; `quorate compact` shows where it begins"),
            KvError::FutureRevision => ProblemType::FutureRevision.problem(
                "the store has not reached this revision; the quorate-revision header of a read has the current one",
            ),
            KvError::LeaseNotFound => ProblemType::LeaseNotFound
                .problem("the lease has expired, was revoked, or never existed; get a new one"),
            KvError::NoSpace => ProblemType::DiskFull.problem(
                "the store has reached its quota, or has the alarm NOSPACE: delete keys and run \
                 `quorate compact now`, raise the quota with `quorate quota --size SIZE`, or run \
                 `quorate alarm disarm`",
            ),
            KvError::Corrupt => ProblemType::Internal.problem(
                "the store has the alarm CORRUPT, and rejects this request until `quorate alarm disarm` clears it",
            ),
            KvError::TooLarge => ProblemType::TooLarge
                .problem("the transaction reads more than 16 MiB; give its reads a limit, or read in another request"),
            KvError::InvalidCommand => ProblemType::Internal.problem(error.to_string()),
            KvError::TooMuchWork => ProblemType::TooLarge.problem(error.to_string()),
            KvError::TooManyOps => Self::invalid(
                "the transaction has too many conditions or operations; split it, or raise txn_ops_max with \
                 `quorate quota --txn-ops N`",
            ),
            KvError::DuplicateKey => Self::invalid("the transaction would change one key twice; change each key once"),
            KvError::TtlTooLarge => Self::invalid(format!("a time to live can be {TTL_S_MAX} seconds at most")),
            KvError::LeaseExists | KvError::Outdated => ProblemType::Conflict.problem(error.to_string()),
            _ => Self::invalid(error.to_string()),
        }
    }
}

impl From<PermissionError> for Problem {
    fn from(why: PermissionError) -> Self {
        let unauthenticated = |detail| ProblemType::Unauthenticated.problem(detail);
        match why {
            PermissionError::Anonymous => unauthenticated(
                "this cluster requires authentication: send a name and a password (Basic), a token from \
                 POST /auth/login (Bearer), or a certificate",
            ),
            PermissionError::Revoked => {
                unauthenticated("the token is invalid, expired or revoked, or the password changed; authenticate again")
            }
            _ => ProblemType::Forbidden.problem(
                "permission denied: the user lacks a permission for these keys or the role root, or the certificate \
                 names no user; GET /auth/me shows the user's roles",
            ),
        }
    }
}

impl From<AuthAdminError> for Problem {
    fn from(why: AuthAdminError) -> Self {
        use ProblemType::{Conflict, NotFound};
        match why {
            AuthAdminError::RootIsNeeded => Conflict
                .problem("while authentication is enabled, the user root must keep a password and the role root"),
            AuthAdminError::BadPermission => Self::invalid("the range has no keys; from must be less than to"),
            AuthAdminError::NoRootUser => {
                Conflict.problem("there is no user root; add root, and grant root the role root")
            }
            AuthAdminError::NoRootRole => Conflict.problem("the user root lacks the role root; grant it first"),
            AuthAdminError::UserExists => Conflict.problem("a user with this name already exists"),
            AuthAdminError::RoleExists => Conflict.problem("a role with this name already exists"),
            AuthAdminError::UserNotFound => NotFound.problem("there is no such user; GET /auth/users lists them"),
            AuthAdminError::RoleNotFound => NotFound.problem("there is no such role; GET /auth/roles lists them"),
            AuthAdminError::RoleNotGranted => NotFound.problem("the user does not have this role"),
            AuthAdminError::PermissionNotGranted => {
                NotFound.problem("the role has no permission for exactly this range")
            }
            other => Self::invalid(other.to_string()),
        }
    }
}

impl Problem {
    pub(crate) fn lease_not_found(id: i64) -> Self {
        let id = lease_text(id);
        ProblemType::LeaseNotFound.problem(format!("the lease {id} has expired, was revoked, or never existed"))
    }
}
