//! `quorate revert`: takes the keys with a prefix back to an earlier revision, while the cluster runs.
//!
//! The command finds the earlier state (`target`), computes the whole difference (`diff`), and keeps it in a temporary
//! file (`spool`). After the confirmation it writes exactly that difference (`writer`). Each write is guarded by the
//! `mod_revision` that the difference saw, so it never overwrites a later change.

mod archived;
mod change;
mod confirm;
mod cursor;
mod diff;
mod leases;
mod report;
mod spool;
mod target;
mod txn;
mod writer;

use clap::{ArgGroup, Args};

use self::confirm::Confirmation;
use self::diff::{DiffOptions, Difference};
use self::target::RevertTarget;
use self::writer::ChangeWriter;
use super::kv::input;
use super::kv::item::key_bytes;
use crate::cli::common::{
    AdminError, ClientArgs, CmdResult, Console, OutputFormat, bail, code, eprint_line, pluralize,
};

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("keys").required(true))]
#[command(after_help = "Examples:
  quorate revert --prefix config/ --to-revision 4100 --dry-run
  quorate revert --prefix /registry/ --to-revision 4100 --only-deleted
  quorate revert --all --to-time '2027-01-01 09:30:00Z' --from s3://backups/prod --identity key.txt

Exit codes:
  23  no node responded in time; run the command again to finish
  24  the history no longer has the revision, and there is no archive
  29  some keys were skipped, and all others were reverted")]
pub(crate) struct Revert {
    /// Revert the keys that begin with this
    #[arg(long, group = "keys", value_parser = input::key())]
    prefix: Option<String>,
    /// Revert all keys of the store
    #[arg(long, group = "keys")]
    all: bool,
    #[command(flatten)]
    target: RevertTarget,
    /// Only bring back deleted keys; leave all existing keys as they are
    #[arg(long)]
    only_deleted: bool,
    /// Also revert keys with leases that may be locks, which clients have acquired or released since
    #[arg(long)]
    override_leases: bool,
    /// Show the difference, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// List at most this many keys of each kind; the totals count all keys
    #[arg(long, value_name = "N", default_value_t = 20)]
    show: usize,
    #[command(flatten)]
    args: ClientArgs,
}

impl Revert {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let confirmation = if self.yes || self.dry_run { None } else { Some(Confirmation::open()?) };
        let mut cluster = self.args.cluster();
        let options = DiffOptions {
            prefix: key_bytes(self.prefix.as_deref().unwrap_or_default()).into(),
            only_deleted: self.only_deleted,
            override_leases: self.override_leases,
            is_dry_run: self.dry_run,
            listed_max: self.show,
        };
        let Difference { mut report, changes } = self.target.difference(&mut cluster, &options).await?;
        if self.dry_run {
            console.write(report.of_dry_run().render(self.args.output))?;
            return Ok(code::OK);
        }

        let planned = pluralize(report.planned(), "key");
        if let Some(confirmation) = confirmation.filter(|_| report.planned() > 0) {
            // The user must see what the question is about, even if standard output is redirected.
            eprint_line(&report.difference_text());
            if !confirmation.ask(format!("Revert {planned}?")).await? {
                bail!("the revert was not confirmed; nothing was changed");
            }
        } else if self.args.output == OutputFormat::Text {
            console.line(report.difference_text())?;
        }

        if let Err(error) = ChangeWriter::new(cluster, &mut report).write_all(changes).await {
            let advice = format!("reverted {} of {planned}, so run the command again to finish", report.reverted);
            return Err(AdminError::new(format!("{advice}; a request failed: {error}")).with_code(error.exit_code()));
        }
        console.write(report.of_writes().render(self.args.output))?;
        Ok(if report.skipped() == 0 { code::OK } else { code::INCOMPLETE })
    }
}
