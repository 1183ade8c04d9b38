//! The replicated settings: `/cluster/limits` and `/cluster/history`.

use super::Semantics;

/// A change leaves the fields that it omits as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsRequest {
    GetLimits,
    SetLimits {
        quota_bytes: Option<u64>,
        txn_ops_max: Option<u64>,
        txn_rows_max: Option<u64>,
        txn_bytes_max: Option<u64>,
    },
    GetHistory,
    SetRetention {
        keep_seconds: Option<u64>,
        keep_bytes: Option<u64>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsResponse {
    Limits { limits: Limits, used_bytes: Option<u64> },
    History { retention: Retention, revision: i64, begins: Option<i64> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// 0 for no quota.
    pub quota_bytes: u64,
    pub txn_ops_max: u64,
    pub txn_rows_max: u64,
    pub txn_bytes_max: u64,
}

/// How much history the store keeps; 0 for no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub keep_seconds: u64,
    pub keep_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { quota_bytes: 0, txn_ops_max: 128, txn_rows_max: 100_000, txn_bytes_max: 128 << 20 }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Self { keep_seconds: 3600, keep_bytes: 1 << 30 }
    }
}

impl From<Limits> for SettingsRequest {
    fn from(Limits { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max }: Limits) -> Self {
        let [quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max] =
            [quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max].map(Some);
        Self::SetLimits { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max }
    }
}

impl From<Retention> for SettingsRequest {
    fn from(Retention { keep_seconds, keep_bytes }: Retention) -> Self {
        Self::SetRetention { keep_seconds: Some(keep_seconds), keep_bytes: Some(keep_bytes) }
    }
}

impl SettingsRequest {
    /// A change writes the settings, and then reads them for its response.
    pub(super) fn semantics(&self) -> Semantics {
        match self {
            Self::GetLimits | Self::GetHistory => Semantics::Read,
            Self::SetLimits { .. } | Self::SetRetention { .. } => Semantics::Compound { is_write: true },
        }
    }
}
