//! The errors of the handle.

use std::sync::Arc;

use quorate::Reason;
use quorate_kv::KvError;

use crate::service::{self, IdempotencyError, ServiceError};

/// Why a request failed.
///
/// A write that fails was **not applied**, except after [`Unknown`](Self::Unknown), [`Internal`](Self::Internal) and
/// [`ResponseTooLarge`](Self::ResponseTooLarge).
///
/// ```
/// use quorate_store::{Error, Store};
///
/// /// Writing the same value twice does no harm, so both outcomes are retried.
/// async fn put_until_done(store: &Store) -> Result<u64, Error> {
///     loop {
///         match store.put("mode", "on").await {
///             Err(error) if error.is_transient() => store.sleep(std::time::Duration::from_millis(100)).await,
///             result => return result,
///         }
///     }
/// }
/// ```
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request had no effect and never will. A retry is safe.
    #[error("not applied: {0}")]
    NotApplied(Reason),
    /// The write may have been applied, may still be, or may never be. Retry it only if applying it twice does no harm,
    /// as with a transaction that compares the revision of a key that it changes.
    #[error("outcome unknown: {0}")]
    Unknown(Reason),
    /// Compaction has removed the requested revision. List the keys again, and continue from that revision.
    #[error("the revision has been compacted; the history begins at revision {oldest}")]
    Compacted {
        /// The oldest revision that can be read.
        oldest: u64,
    },
    /// The lease has expired, or was revoked.
    #[error("the lease has expired, or was revoked")]
    LeaseExpired,
    /// The lock is no longer held.
    #[error("the lock is no longer held")]
    LockLost,
    /// The store has reached its quota. Delete keys and compact, or raise the quota.
    #[error("the store has reached its quota; delete keys and compact, or raise the quota")]
    QuotaExceeded,
    /// The request is invalid or exceeds a limit. A retry would fail too.
    #[error("{0}")]
    Rejected(String),
    /// The transaction **was applied**, but its response exceeds the limit. Read the keys at its revision.
    #[error("the transaction was applied at revision {revision}, but its response is too large; do not retry it")]
    ResponseTooLarge {
        /// The store's revision after the transaction.
        revision: u64,
        /// Whether its comparisons held, if known.
        succeeded: Option<bool>,
    },
    /// A value cannot be converted to or from JSON.
    #[error("the value of {key:?}: {error}")]
    Json {
        /// The key, as text.
        key: String,
        /// The cause.
        error: Arc<serde_json::Error>,
    },
    /// A fault of Quorate itself. The outcome of a write is unknown.
    #[error("internal error: {0}")]
    Internal(String),
}

impl Error {
    /// Whether the same request may succeed later on this node: for example, when a leader has been elected. This
    /// includes [`Unknown`](Self::Unknown). It is `false` once the node stops.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::NotApplied(reason) | Self::Unknown(reason) if !is_end(reason) && !is_invalid(reason))
    }

    pub(super) fn json(key: &[u8], error: serde_json::Error) -> Self {
        Self::Json { key: String::from_utf8_lossy(key).into_owned(), error: Arc::new(error) }
    }
}

#[doc(hidden)]
impl From<service::Error> for Error {
    fn from(error: service::Error) -> Self {
        use service::Error as Cause;
        match error {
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
            | Cause::Unsupported(_) => Self::Rejected(error.to_string()),
        }
    }
}

fn is_end(reason: &Reason) -> bool {
    use Reason::{Failed, NotAdmitted, Removed, Stopping, Storage};
    matches!(reason, Stopping | Removed(_) | NotAdmitted(_) | Storage(_) | Failed(_))
}

fn is_invalid(reason: &Reason) -> bool {
    matches!(reason, Reason::Invalid(_) | Reason::TooLarge { .. })
}

/// Makes an error say that the node ends exactly if this node does. A forwarded request may report the end of the
/// leader, after which this node continues.
pub(super) fn localize(error: service::Error, is_ending: bool) -> service::Error {
    let localize = |reason: Reason| match (is_ending, is_end(&reason)) {
        (false, true) => Reason::Unreachable(format!("a node has ended: {reason}")),
        (true, false) if !is_invalid(&reason) => Reason::Stopping,
        _ => reason,
    };
    match error {
        service::Error::NotApplied(reason) => service::Error::NotApplied(localize(reason)),
        service::Error::NotReady(why) => service::Error::NotApplied(localize(Reason::NotReady(why))),
        service::Error::Unknown(reason) => service::Error::Unknown(localize(reason)),
        other => other,
    }
}

pub(super) type Result<T, E = Error> = std::result::Result<T, E>;

#[test]
fn an_error_is_transient_exactly_while_this_node_continues() {
    let text = String::new;
    for reason in [Reason::Timeout, Reason::Stopping, Reason::Storage(text()), Reason::NotAdmitted(text())] {
        for is_ending in [false, true] {
            let error = Error::from(localize(service::Error::Unknown(reason.clone()), is_ending));
            assert!(matches!(error, Error::Unknown(_)) && error.is_transient() != is_ending, "{reason:?}: {error}");
        }
    }
}
