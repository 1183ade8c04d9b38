//! etcd's store flags: compaction, quota and request limits.

use std::time::Duration;

use quorate_kv::Retention;

use super::values::FlagValues;
use crate::config::flags::go;
use crate::config::{ConfigResult, REQUEST_BYTES_MAX};
use crate::service::{InitialSettings, StoreOptions};

/// What a quota of 0 means in etcd.
const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;
/// etcd raises a shorter interval to this.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

pub(super) fn options(flags: &mut FlagValues) -> ConfigResult<StoreOptions> {
    let (seconds, revisions) = match flags.text("auto-compaction-mode") {
        "periodic" => (flags.parsed("auto-compaction-retention", retention_seconds)?, 0),
        "revision" => (0, flags.parsed("auto-compaction-retention", go::integer)?),
        _ => return Err(flags.invalid("auto-compaction-mode", "write periodic or revision")),
    };
    let initial = InitialSettings {
        retention: Retention { seconds, ..Retention::UNLIMITED },
        quota_bytes: match flags.parsed("quota-backend-bytes", go::integer::<i64>)? {
            0 => DEFAULT_QUOTA_BYTES,
            // A negative value disables the quota.
            bytes => u64::try_from(bytes).unwrap_or(0),
        },
        txn_ops_max: flags.parsed("max-txn-ops", go::integer)?,
    };
    Ok(StoreOptions {
        request_bytes_max: request_bytes_max(flags)?,
        progress_interval: match flags.parsed("watch-progress-notify-interval", go::duration)? {
            Duration::ZERO => StoreOptions::default().progress_interval,
            every => every.max(PROGRESS_INTERVAL_MIN),
        },
        learners_max: flags.parsed("max-learners", go::integer)?,
        strict_reconfig: flags.parsed("strict-reconfig-check", go::boolean)?,
        revision_retention: Some(revisions).filter(|kept| *kept > 0),
        token_ttl: match flags.parsed("auth-token-ttl", go::integer::<u32>)? {
            0 => StoreOptions::default().token_ttl,
            seconds => Duration::from_secs(seconds.into()),
        },
        initial: Some(initial),
        ..StoreOptions::default()
    })
}

/// A number without a unit is hours.
fn retention_seconds(text: &str) -> Result<u64, &'static str> {
    match text.parse::<u32>() {
        Ok(hours) => Ok(u64::from(hours) * 3600),
        Err(_) => go::duration(text).map(|time| time.as_secs() + u64::from(time.subsec_nanos() > 0)),
    }
}

/// Clamps the limit, because many deployments set it far above what they write. A larger write then fails.
fn request_bytes_max(flags: &mut FlagValues) -> ConfigResult<usize> {
    let bytes: usize = flags.parsed("max-request-bytes", go::integer)?;
    if bytes > REQUEST_BYTES_MAX {
        let setting = format!("{} above {REQUEST_BYTES_MAX}", flags.source("max-request-bytes"));
        flags.ignore(setting, "Quorate accepts no larger writes");
    }
    Ok(bytes.min(REQUEST_BYTES_MAX))
}
