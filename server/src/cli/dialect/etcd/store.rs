//! The flags about the store.

use std::time::Duration;

use quorate_kv::Retention;

use super::given::Given;
use crate::cli::go;
use crate::config::{ConfigError, REQUEST_BYTES_MAX, Unused};
use crate::service::{FirstSettings, Options};

/// What a quota of 0 means in etcd.
const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;
/// etcd raises a shorter interval to this.
const PROGRESS_EVERY_MIN: Duration = Duration::from_millis(100);

pub(super) fn options(given: &mut Given) -> Result<Options, ConfigError> {
    let (seconds, revisions) = match given.text("auto-compaction-mode") {
        "periodic" => (given.parsed("auto-compaction-retention", retention_seconds)?, 0),
        "revision" => (0, given.parsed("auto-compaction-retention", go::integer)?),
        _ => return Err(given.bad("auto-compaction-mode", "write periodic or revision")),
    };
    let first = FirstSettings {
        retention: Retention { seconds, ..Retention::UNLIMITED },
        quota_bytes: match given.parsed("quota-backend-bytes", go::integer::<i64>)? {
            0 => DEFAULT_QUOTA_BYTES,
            // A negative quota is none.
            bytes => u64::try_from(bytes).unwrap_or(0),
        },
        txn_ops_max: given.parsed("max-txn-ops", go::integer)?,
    };
    Ok(Options {
        request_bytes_max: request_bytes_max(given)?,
        progress_every: match given.parsed("watch-progress-notify-interval", go::duration)? {
            Duration::ZERO => Options::default().progress_every,
            every => every.max(PROGRESS_EVERY_MIN),
        },
        learners_max: given.parsed("max-learners", go::integer)?,
        guards_quorum: given.parsed("strict-reconfig-check", go::boolean)?,
        revisions_kept: Some(revisions).filter(|kept| *kept > 0),
        token_idle: match given.parsed("auth-token-ttl", go::integer::<u32>)? {
            0 => Options::default().token_idle,
            seconds => Duration::from_secs(seconds.into()),
        },
        first: Some(first),
        ..Options::default()
    })
}

/// A number alone is hours.
fn retention_seconds(text: &str) -> Result<u64, &'static str> {
    match text.parse::<u32>() {
        Ok(hours) => Ok(u64::from(hours) * 3600),
        Err(_) => go::duration(text).map(|time| time.as_secs() + u64::from(time.subsec_nanos() > 0)),
    }
}

/// Many set a limit far above what they write. They can start, and a longer write gets its error.
fn request_bytes_max(given: &mut Given) -> Result<usize, ConfigError> {
    let bytes: usize = given.parsed("max-request-bytes", go::integer)?;
    if bytes > REQUEST_BYTES_MAX {
        let setting = format!("{} above {REQUEST_BYTES_MAX}", given.source("max-request-bytes"));
        given.unused.push(Unused::new(setting, "Quorate takes no longer writes"));
    }
    Ok(bytes.min(REQUEST_BYTES_MAX))
}
