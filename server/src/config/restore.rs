//! The flags of `quorate restore` that a node does not have.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Command};
use quorate::archive::Target;

use super::flags::parser::{normalize_flags, parse};
use super::{ConfigError, ConfigResult};
use crate::archive_flags::{ArchiveFlags, TargetFlags};
use crate::output::OutputFlag;

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RestoreOptions {
    /// Restore the same file on every member of --initial-cluster, as with etcd; they then form one cluster
    #[arg(long)]
    pub(crate) every_member: bool,
    /// Continue the revisions and the history of an etcd snapshot; safe only if no client has seen a later revision
    #[arg(long)]
    pub(crate) keep_revisions: bool,
    #[command(flatten)]
    pub(crate) target: TargetFlags,
    /// For an archive: write a backup to this new file instead of creating a data directory; - is standard output
    #[arg(long, value_name = "FILE")]
    pub(crate) to_file: Option<PathBuf>,
    /// For an archive: leave authentication disabled in a state from before it was enabled
    #[arg(long)]
    pub(crate) allow_open: bool,
    #[command(flatten)]
    pub(crate) archive: ArchiveFlags,
    #[command(flatten)]
    pub(crate) output: OutputFlag,
}

impl RestoreOptions {
    /// Removes these flags from the arguments of a dialect, whose parser does not know them.
    pub(crate) fn take_from(args: &mut Vec<OsString>) -> ConfigResult<Self> {
        let flags = Self::augment_args(Command::new("quorate restore").no_binary_name(true).args_override_self(true));
        let mut is_value = false;
        let is_own = |arg: &mut OsString| {
            if std::mem::take(&mut is_value) {
                return true;
            }
            let word = normalize_flags(std::slice::from_ref(arg)).remove(0).to_string_lossy().into_owned();
            let name = word.strip_prefix("--").and_then(|word| word.split('=').next());
            let flag = flags.get_arguments().find(|flag| name.is_some() && flag.get_long() == name);
            is_value = word == "-o" || flag.is_some_and(|flag| flag.get_action().takes_values() && !word.contains('='));
            flag.is_some() || word.starts_with("-o")
        };
        let own: Vec<_> = args.extract_if(.., is_own).collect();
        parse(flags, normalize_flags(&own), None)
    }

    /// Rejects the flags that do not apply to the source.
    pub(crate) fn check(&self, is_archive: bool) -> ConfigResult<()> {
        let needs_archive =
            self.target.target() != Target::Newest || self.to_file.is_some() || self.archive.needs_archive();
        let why = if is_archive && self.every_member {
            "--every-member needs the same file on every member: write one with --to-file, and restore that"
        } else if is_archive && self.keep_revisions {
            "--keep-revisions needs an etcd snapshot, not an archive"
        } else if !is_archive && self.allow_open {
            "--allow-open needs the URL of an archive: a backup file is restored with the authentication that it has"
        } else if !is_archive && needs_archive {
            "a backup file has only one state; --to-revision, --to-time, --to-file, --timeline and --ignore-digests \
             need the URL of an archive, such as file:///mnt/backups"
        } else {
            return Ok(());
        };
        Err(ConfigError::Usage(why.to_owned()))
    }
}
