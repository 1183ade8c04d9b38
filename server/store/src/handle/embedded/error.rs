//! The service's errors as those of the handle.

use quorate::Reason;
use quorate_kv::KvError;

use crate::handle::error::{Error, is_end};
use crate::service::{self, IdempotencyError, ServiceError};

#[doc(hidden)]
impl From<service::Error> for Error {
    fn from(error: service::Error) -> Self {
        use service::Error as Cause;
        match error {
            Cause::NotApplied(reason @ (Reason::Invalid(_) | Reason::TooLarge { .. })) => {
                Self::Rejected(reason.to_string())
            }
            Cause::NotApplied(reason) => Self::NotApplied(reason),
            Cause::NotReady(why) => Self::NotApplied(Reason::NotReady(why)),
            Cause::Unknown(reason) => Self::Unknown(reason),
            Cause::Compacted { oldest } => Self::Compacted { oldest },
            Cause::Kv(KvError::LeaseNotFound) => Self::LeaseExpired,
            Cause::Kv(KvError::NoSpace) => Self::QuotaExceeded,
            Cause::Service(ServiceError::ElectionNotLeader) => Self::LockLost,
            Cause::Idempotency(IdempotencyError::ResponseDropped { revision, succeeded }) => {
                Self::ResponseTooLarge { revision, succeeded }
            }
            Cause::Internal(why) => Self::Internal(why),
            Cause::Kv(_)
            | Cause::Idempotency(IdempotencyError::KeyReused)
            | Cause::Permission(_)
            | Cause::AuthAdmin(_)
            | Cause::Service(_)
            | Cause::ResponseTooLarge { .. }
            | Cause::WriteResponseTooLarge { .. }
            | Cause::RequestTooComplex { .. }
            | Cause::Unsupported(_) => Self::Rejected(for_a_program(&error.to_string())),
        }
    }
}

/// A program that embeds the store has no flags.
fn for_a_program(text: &str) -> String {
    let text = text.replace("--memory-limit-mib", "Builder::memory_limit_mib");
    text.replace("`quorate quota --txn-rows N` or `quorate quota --txn-bytes SIZE`", "Store::set_txn_limits")
}

/// Makes an error say that the node ends exactly if this node does. A forwarded request may report the end of the
/// leader, after which this node continues.
pub(super) fn localize(error: service::Error, is_ending: bool) -> Error {
    let localize = |reason: Reason| match (is_ending, is_end(&reason)) {
        (false, true) => Reason::Unreachable(format!("a node has ended: {reason}")),
        (true, false) => Reason::Stopping,
        _ => reason,
    };
    match error.into() {
        Error::NotApplied(reason) => Error::NotApplied(localize(reason)),
        Error::Unknown(reason) => Error::Unknown(localize(reason)),
        other => other,
    }
}

#[test]
fn an_error_is_transient_exactly_while_this_node_continues() {
    let text = String::new;
    for reason in [Reason::Timeout, Reason::Stopping, Reason::Storage(text()), Reason::NotAdmitted(text())] {
        for is_ending in [false, true] {
            let error = localize(service::Error::Unknown(reason.clone()), is_ending);
            assert!(matches!(error, Error::Unknown(_)) && error.is_transient() != is_ending, "{reason:?}: {error}");
        }
    }
}

#[test]
fn no_error_names_a_flag() {
    let of_state_machine = (0..64).filter_map(|code| KvError::try_from(code).ok()).map(service::Error::Kv);
    let of_service = [
        service::Error::ResponseTooLarge { bytes_max: 1 },
        service::Error::WriteResponseTooLarge { bytes_max: 1 },
        service::Error::RequestTooComplex { bytes: 2, bytes_max: 1 },
        ServiceError::TooManyWatchers.into(),
    ];
    for error in of_state_machine.chain(of_service).map(Error::from) {
        assert!(!error.to_string().contains("--"), "{error}");
    }
}
