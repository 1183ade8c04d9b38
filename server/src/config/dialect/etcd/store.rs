//! etcd's store flags: compaction, quota, request limits and the lifetime of tokens.

use std::time::Duration;

use quorate_kv::Retention;
use quorate_store::inside::{InitialSettings, StoreOptions};

use super::values::FlagValues;
use crate::config::flags::go;
use crate::config::{ConfigResult, REQUEST_BYTES_MAX};

/// What a quota of 0 means in etcd.
const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;
/// etcd raises a shorter interval to this.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

pub(super) fn options(flags: &mut FlagValues) -> ConfigResult<StoreOptions> {
    let (seconds, revisions) = match flags.text("auto-compaction-mode") {
        "periodic" => (flags.parsed("auto-compaction-retention", retention_seconds)?, 0),
        "revision" => (0, retention_revisions(flags)?),
        _ => return Err(flags.invalid("auto-compaction-mode", "write periodic or revision")),
    };
    let initial = InitialSettings {
        retention: Retention { seconds, ..Retention::UNLIMITED },
        quota_bytes: match flags.parsed("quota-backend-bytes", go::integer::<i64>)? {
            0 => DEFAULT_QUOTA_BYTES,
            // A negative value disables the quota.
            bytes => u64::try_from(bytes).unwrap_or(0),
        },
        txn_ops_max: flags.parsed("max-txn-ops", saturating_u32)?,
    };
    Ok(StoreOptions {
        request_bytes_max: request_bytes_max(flags)?,
        progress_interval: match flags.parsed("watch-progress-notify-interval", duration_or_zero)? {
            Duration::ZERO => StoreOptions::default().progress_interval,
            every => every.max(PROGRESS_INTERVAL_MIN),
        },
        learners_max: flags.parsed("max-learners", go::integer)?,
        strict_reconfig: flags.parsed("strict-reconfig-check", go::boolean)?,
        revision_retention: Some(revisions).filter(|kept| *kept > 0),
        token_ttl: token_ttl(flags)?,
        use_extends_tokens: flags.text("auth-token").split(',').next() != Some("jwt"),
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

/// A decimal number. etcd also accepts a time, and keeps as many revisions as it has nanoseconds.
fn retention_revisions(flags: &mut FlagValues) -> ConfigResult<u64> {
    const NAME: &str = "auto-compaction-retention";
    if go::duration(flags.text(NAME)).is_ok_and(|time| time >= Duration::from_secs(1)) {
        flags.discard(NAME, "--auto-compaction-mode revision needs a number of revisions, not a time");
    }
    flags.parsed(NAME, |text| text.parse().or_else(|_| go::integer(text)))
}

/// With `--auth-token jwt`, etcd takes the time from that flag's option `ttl`, and ignores `--auth-token-ttl`.
fn token_ttl(flags: &mut FlagValues) -> ConfigResult<Duration> {
    let simple = Duration::from_secs(flags.parsed("auth-token-ttl", saturating_u32)?.into());
    let text = flags.text("auth-token").to_owned();
    let source = flags.source("auth-token");
    let mut options = text.split(',');
    let ttl = match options.next() {
        Some("simple") => simple,
        Some("jwt") => {
            let why = "Quorate signs tokens with its own keys, and accepts none that another program has issued";
            flags.ignore(format!("the key of {source}"), why);
            flags.discard("auth-token-ttl", "as in etcd, the option ttl of --auth-token counts for jwt");
            let ttl = options.find_map(|option| option.strip_prefix("ttl=")).filter(|ttl| !ttl.is_empty());
            duration_or_zero(ttl.unwrap_or("0"))
                .map_err(|why| flags.invalid("auth-token", &format!("for ttl, {why}")))?
        }
        _ => {
            flags.ignore(source, "it is neither simple nor jwt");
            simple
        }
    };
    Ok(if ttl.is_zero() { StoreOptions::default().token_ttl } else { ttl })
}

/// People write a huge number for "no limit".
fn saturating_u32(text: &str) -> Result<u32, &'static str> {
    go::integer::<u64>(text).map(|number| u32::try_from(number).unwrap_or(u32::MAX))
}

/// A negative time counts as 0.
fn duration_or_zero(text: &str) -> Result<Duration, &'static str> {
    text.strip_prefix('-').map_or_else(|| go::duration(text), |time| go::duration(time).map(|_| Duration::ZERO))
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
