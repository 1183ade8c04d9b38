//! Changes of single settings. The state machine merges them into the current ones, so concurrent changes of different
//! fields all take effect.

use quorate_core::{StateRef, Work};

use crate::mvcc::retention::StoredRetention;
use crate::mvcc::state::HistoryState;
use crate::{Retention, Settings};

/// A change of the [`Settings`]. A field that is `None` stays as it is.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LimitsChange {
    /// See [`Settings::quota_bytes`].
    #[prost(uint64, optional, tag = "1")]
    pub quota_bytes: Option<u64>,
    /// See [`Settings::txn_ops_max`].
    #[prost(uint32, optional, tag = "2")]
    pub txn_ops_max: Option<u32>,
    /// The rows of [`Settings::work_max`].
    #[prost(uint64, optional, tag = "3")]
    pub txn_rows_max: Option<u64>,
    /// The bytes of [`Settings::work_max`].
    #[prost(uint64, optional, tag = "4")]
    pub txn_bytes_max: Option<u64>,
    /// Whether the change is [outdated](crate::KvError::Outdated) once the store has settings.
    #[prost(bool, tag = "5")]
    pub is_initial: bool,
}

/// A change of the [`Retention`]. A field that is `None` stays as it is, so a default size limit keeps following the
/// volume and the quota.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RetentionChange {
    /// See [`Retention::seconds`].
    #[prost(uint64, optional, tag = "1")]
    pub seconds: Option<u64>,
    /// The size limit of the history, in bytes; 0 for no limit.
    #[prost(uint64, optional, tag = "2")]
    pub bytes: Option<u64>,
    /// Whether the change is [outdated](crate::KvError::Outdated) once the store has [`Settings`], or a retention that
    /// is not [the default](Retention::is_default).
    #[prost(bool, tag = "3")]
    pub is_initial: bool,
}

impl LimitsChange {
    /// The settings that `state` would have after the change.
    pub fn result(self, state: &(impl StateRef + ?Sized)) -> Settings {
        let now = HistoryState::read(state).and_then(|history| history.quota.settings).unwrap_or_default();
        let work_max = Work {
            rows: self.txn_rows_max.unwrap_or(now.work_max.rows),
            bytes: self.txn_bytes_max.unwrap_or(now.work_max.bytes),
        };
        let quota_bytes = self.quota_bytes.unwrap_or(now.quota_bytes);
        Settings::new(quota_bytes, self.txn_ops_max.unwrap_or(now.txn_ops_max)).with_work_max(work_max)
    }
}

impl RetentionChange {
    /// The retention that `state` would have after the change.
    pub fn result(self, state: &(impl StateRef + ?Sized)) -> Retention {
        self.merged(state).in_effect(state)
    }

    pub(crate) fn merged(self, state: &(impl StateRef + ?Sized)) -> StoredRetention {
        let now = StoredRetention::read(state);
        StoredRetention { seconds: self.seconds.unwrap_or(now.seconds), bytes: self.bytes.or(now.bytes) }
    }
}
