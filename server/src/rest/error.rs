//! The errors of the service as problems. They have an outcome only if it is unknown: a write adds the other with [`Problem::of_write`].

use quorate::{ReadError, WriteError};
use quorate_kv::{KEY_BYTES_MAX, Refusal, TTL_S_MAX};

use super::item::lease_text;
use super::problem::{Kind, Outcome, Problem, Type};
use crate::service::{Error, Repeat};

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
            Error::Denied(denial) => Self::new(Kind::InvalidRequest, denial.to_string()),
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

impl Problem {
    /// There is no lease with this id.
    pub(crate) fn lease_not_found(id: i64) -> Self {
        let id = lease_text(id);
        Self::typed(Type::LEASE_NOT_FOUND, format!("the lease {id} has expired, was revoked, or never existed"))
    }
}
