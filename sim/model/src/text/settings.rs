//! The replicated settings, under the names that the REST API has for them.

use std::fmt::{self, Display, Formatter};

use super::{labeled, list, or_none};
use crate::api::settings::{Limits, Retention, SettingsRequest, SettingsResponse};
use crate::state::settings::Settings;

impl Display for SettingsRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match *self {
            Self::GetLimits => f.write_str("get the limits"),
            Self::SetLimits { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max } => {
                write!(f, "set the limits ({})", limits([quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max]))
            }
            Self::GetHistory => f.write_str("get the retention"),
            Self::SetRetention { keep_seconds, keep_bytes } => {
                write!(f, "set the retention ({})", retention([keep_seconds, keep_bytes]))
            }
        }
    }
}

impl Display for SettingsResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Limits { limits, used_bytes } => write!(f, "{limits}{}", labeled(", used_bytes", *used_bytes)),
            Self::History { retention, revision, begins } => {
                write!(f, "revision {revision}, {retention}{}", labeled(", history since revision", *begins))
            }
        }
    }
}

impl Display for Limits {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max } = *self;
        f.write_str(&limits([quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max].map(Some)))
    }
}

impl Display for Retention {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&retention([self.keep_seconds, self.keep_bytes].map(Some)))
    }
}

impl Display for Settings {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "the limits ({}) and the retention ({})", or_none(self.limits), self.retention)
    }
}

fn limits(values: [Option<u64>; 4]) -> String {
    named(["quota_bytes", "txn_ops_max", "txn_rows_max", "txn_bytes_max"], values)
}

fn retention(values: [Option<u64>; 2]) -> String {
    named(["keep_seconds", "keep_bytes"], values)
}

fn named<const N: usize>(names: [&str; N], values: [Option<u64>; N]) -> String {
    list(names.iter().zip(values).filter_map(|(name, value)| Some(format!("{name} {}", value?))))
}
