//! The errors of the handle.

use std::sync::Arc;

use quorate_core::wire::Reason;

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
    /// The store has reached its quota. Delete keys and compact, or raise the quota. etcd can apply the
    /// write that crosses its quota, and still report this. A remote handle also reports a full disk in this way.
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
    /// Whether the same request may succeed later on this handle: for example, when a leader has been elected. This
    /// includes [`Unknown`](Self::Unknown). It is `false` once the handle stops.
    ///
    /// ```
    /// use quorate_store::{Error, Reason};
    ///
    /// assert!(Error::NotApplied(Reason::NoLeader).is_transient());
    /// assert!(!Error::LeaseExpired.is_transient());
    /// ```
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::NotApplied(reason) | Self::Unknown(reason) if !is_end(reason) && !is_invalid(reason))
    }

    /// Whether a write with this error may have an effect.
    pub(super) fn may_be_applied(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Internal(_) | Self::ResponseTooLarge { .. })
    }

    pub(super) fn json(key: &[u8], error: serde_json::Error) -> Self {
        Self::Json { key: String::from_utf8_lossy(key).into_owned(), error: Arc::new(error) }
    }

    pub(super) fn watch_ended() -> Self {
        Self::NotApplied(Reason::Invalid("the watch has ended with an error; create another".to_owned()))
    }

    /// Converts the error of a read, or of a preparatory write: the request itself was not applied.
    pub(crate) fn before_write(self) -> Self {
        if let Self::Unknown(reason) = self { Self::NotApplied(reason) } else { self }
    }
}

pub(super) fn is_end(reason: &Reason) -> bool {
    use Reason::{Failed, NotAdmitted, Removed, Stopping, Storage};
    matches!(reason, Stopping | Removed(_) | NotAdmitted(_) | Storage(_) | Failed(_))
}

fn is_invalid(reason: &Reason) -> bool {
    matches!(reason, Reason::Invalid(_) | Reason::TooLarge { .. })
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;
