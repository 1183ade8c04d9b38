//! A node's flags for continuous backup.

use std::time::Duration;

use clap::Args;
use quorate::BackupConfig;
use quorate_store::inside::util::comma_list::{CommaList, items};

use crate::config::{ConfigError, ConfigResult};
use crate::duration::duration;

/// The range of `--backup-interval`. The shortest is that at which the leader looks for work.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);

/// The flags for continuous backup.
#[derive(Debug, Default, Args)]
pub(crate) struct BackupArgs {
    /// Archive every write continuously, to s3://bucket/prefix or file:///directory; the same on every member
    #[arg(long, env = "QUORATE_BACKUP_TO", hide_env_values = true, value_name = "URL")]
    backup_to: Option<String>,

    /// Encrypt the archive to these public keys, as age-keygen prints them
    #[arg(long, env = "QUORATE_BACKUP_RECIPIENT", hide_env_values = true, value_name = "KEY,…")]
    backup_recipient: Vec<CommaList<String>>,

    /// Do not encrypt the archive, although it holds every value that was ever written
    #[arg(long, env = "QUORATE_BACKUP_UNENCRYPTED")]
    backup_unencrypted: bool,

    /// How often new writes are uploaded to the archive
    #[arg(long, env = "QUORATE_BACKUP_INTERVAL", value_name = "TIME", default_value = "10s", value_parser = duration)]
    backup_interval: Duration,

    /// How far back the archive can restore; older objects are deleted. 0 keeps all
    #[arg(long, env = "QUORATE_BACKUP_RETENTION", value_name = "TIME", default_value = "7d", value_parser = retention)]
    backup_retention: Duration,
}

impl BackupArgs {
    pub(crate) fn config(self) -> ConfigResult<Option<BackupConfig>> {
        let usage = |why: &str| Err(ConfigError::Usage(why.to_owned()));
        let recipients = items(self.backup_recipient);
        let Some(url) = self.backup_to else {
            if recipients.is_empty() && !self.backup_unencrypted {
                return Ok(None);
            }
            return usage("--backup-recipient and --backup-unencrypted need --backup-to, with the URL of the archive");
        };
        if recipients.is_empty() && !self.backup_unencrypted {
            return usage(
                "--backup-to needs --backup-recipient, because the archive holds every value that was ever written: \
                 create a key with `age-keygen -o key.txt`, or set --backup-unencrypted",
            );
        }
        if !recipients.is_empty() && self.backup_unencrypted {
            return usage("--backup-recipient and --backup-unencrypted contradict each other; remove one");
        }
        if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&self.backup_interval) {
            return usage("--backup-interval: write a time from 100ms to 1h");
        }
        let mut config = recipients.into_iter().fold(BackupConfig::unencrypted(url), BackupConfig::add_recipient);
        config.interval = self.backup_interval;
        config.retention = self.backup_retention;
        config.open().map_err(|why| ConfigError::Usage(format!("continuous backup: {why}")))?;
        Ok(Some(config))
    }
}

/// The unit is required: `7`, meant as days, would delete all but the last seconds.
fn retention(text: &str) -> Result<Duration, String> {
    let retention = duration(text)?;
    if retention.is_zero() || text.ends_with(|last: char| last.is_ascii_alphabetic()) {
        Ok(retention)
    } else {
        Err(format!("add a unit, as in {text}d"))
    }
}
