//! The flags of `quorate restore` that a node does not have.

use std::ffi::OsString;

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct RestoreOptions {
    /// Restore the same file on every member of --initial-cluster, as with etcd; they then form one cluster
    #[arg(long)]
    pub(crate) every_member: bool,
    /// Continue the revisions and the history of an etcd snapshot; safe only if no client has seen a later revision
    #[arg(long)]
    pub(crate) keep_revisions: bool,
}

impl RestoreOptions {
    /// Removes these flags from the arguments of a dialect, whose parser does not know them.
    pub(crate) fn take_from(args: &mut Vec<OsString>) -> Self {
        let mut take = |flag: &str| args.extract_if(.., |arg| arg == flag).count() > 0;
        Self { every_member: take("--every-member"), keep_revisions: take("--keep-revisions") }
    }
}
