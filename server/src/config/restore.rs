//! The flags of `quorate restore` that a node does not have.

use std::ffi::OsString;

use clap::{Args, Command};

use super::ConfigResult;
use super::flags::parser::{normalize_flags, parse};
use crate::output::OutputFlag;

#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct RestoreOptions {
    /// Restore the same file on every member of --initial-cluster, as with etcd; they then form one cluster
    #[arg(long)]
    pub(crate) every_member: bool,
    /// Continue the revisions and the history of an etcd snapshot; safe only if no client has seen a later revision
    #[arg(long)]
    pub(crate) keep_revisions: bool,
    #[command(flatten)]
    pub(crate) output: OutputFlag,
}

impl RestoreOptions {
    /// Removes these flags from the arguments of a dialect, whose parser does not know them.
    pub(crate) fn take_from(args: &mut Vec<OsString>) -> ConfigResult<Self> {
        let mut is_format = false;
        let is_own = |arg: &mut OsString| {
            let word = normalize_flags(std::slice::from_ref(arg)).remove(0).to_string_lossy().into_owned();
            std::mem::replace(&mut is_format, word == "-o" || word == "--output")
                || ["--every-member", "--keep-revisions", "--output"].contains(&word.as_str())
                || word.starts_with("-o")
                || word.starts_with("--output=")
        };
        let own: Vec<_> = args.extract_if(.., is_own).collect();
        let command = Command::new("quorate restore").no_binary_name(true).args_override_self(true);
        parse(Self::augment_args(command), normalize_flags(&own), None)
    }
}
