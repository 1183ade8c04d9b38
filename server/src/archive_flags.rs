//! The flags of the commands that read an archive.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate::archive::{Archive, ArchiveError, Target, TimelineId, Timestamp};

/// How to read an archive.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ArchiveFlags {
    /// For an archive: a file with the secret key, as age-keygen writes it; may be repeated
    #[arg(long, env = "QUORATE_IDENTITY", hide_env_values = true, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// For an archive: the timeline, if several could be meant; see `quorate backup list`
    #[arg(long, value_name = "ID")]
    pub(crate) timeline: Option<TimelineId>,
    /// For an archive: continue even if the replayed state differs from the one that the cluster had
    #[arg(long)]
    ignore_digests: bool,
}

/// Which state of an archive is meant.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct TargetFlags {
    /// For an archive: the state at this revision [default: the newest]
    #[arg(long, value_name = "N")]
    to_revision: Option<u64>,
    /// For an archive: the state at this time, such as '2027-01-01 09:30:00Z'
    #[arg(long, value_name = "TIME", conflicts_with = "to_revision")]
    to_time: Option<Timestamp>,
}

impl ArchiveFlags {
    pub(crate) fn open(&self, url: &str) -> Result<Archive, ArchiveError> {
        let mut archive = Archive::open(url)?;
        for path in &self.identity {
            archive = archive.identity_file(path)?;
        }
        if let Some(timeline) = self.timeline {
            archive = archive.timeline(timeline);
        }
        Ok(if self.ignore_digests { archive.ignore_digests() } else { archive })
    }

    /// Whether a flag is set that a backup file would ignore. An identity may come from the environment.
    pub(crate) fn needs_archive(&self) -> bool {
        self.timeline.is_some() || self.ignore_digests
    }
}

impl TargetFlags {
    pub(crate) fn target(self) -> Target {
        self.to_revision.map(Target::Revision).or(self.to_time.map(Target::Time)).unwrap_or(Target::Newest)
    }
}

/// The argument of a command that takes a file or an archive, if it is a URL.
pub(crate) fn archive_url(argument: &Path) -> Option<&str> {
    let text = argument.to_str()?;
    let (scheme, _) = text.split_once("://")?;
    (!scheme.is_empty() && scheme.chars().all(|c| c.is_ascii_alphanumeric())).then_some(text)
}
