//! Dispatches the subcommands behind [`Invocation::Admin`](crate::Invocation::Admin).
//!
//! Library users match `Invocation` exhaustively, so it gets no new variants. A new command is instead a variant of the
//! private [`AdminCmd`] and an arm in [`Request::run_on`].

use clap::Subcommand;

use super::admin::{LeaderCmd, MemberCmd};
use super::archive::{ListArchive, RestoreArchive};
use super::auth::RbacCmd;
use super::backup_rotation::BackupJob;
use super::diagnostics::DiagnosticsCmd;
use super::import::ImportCmd;
use super::inspect::Inspect;
use super::kv::KvCmd;
use super::lock::{Lock, LockWatchdog};
use super::maintenance::MaintenanceCmd;
use super::manual::{CommandBuilder, Completions, ManPages};
use super::migrate::Migrate;
use super::ready::Ready;
use super::repair::Repair;
use super::revert::Revert;
use super::status::Status;
use super::tls::{self, TlsCmd};
use super::verify::Verify;
use crate::cli::common::{AdminError, CmdResult, Console, SignalPolicy, code};

/// A parsed administrative command.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) operation: Box<AdminCmd>,
    pub(crate) cli: CommandBuilder,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum AdminCmd {
    #[command(flatten)]
    Kv(KvCmd),
    /// Run a command while holding a lock; the command is terminated if the lock is lost
    Lock(Lock),
    #[command(hide = true)]
    LockGuard(LockWatchdog),
    /// Show the cluster's health, which members are safe to stop, and what to do next
    Status(Status),
    /// List, add, remove or promote members of a running cluster
    #[command(subcommand, arg_required_else_help = false)]
    #[command(after_help = "Examples:\n  quorate member list\n  quorate member add n4 10.0.0.4:2380 --wait")]
    Member(MemberCmd),
    /// Transfer the leadership of a running cluster
    #[command(subcommand, arg_required_else_help = false)]
    #[command(after_help = "Examples:\n  quorate leader transfer n2")]
    Leader(LeaderCmd),
    #[command(flatten)]
    Maintenance(MaintenanceCmd),
    #[command(flatten)]
    Diagnostics(DiagnosticsCmd),
    /// Create, renew or show certificates for nodes and clients
    #[command(subcommand, arg_required_else_help = false, after_help = tls::EXAMPLES)]
    Tls(TlsCmd),
    #[command(flatten)]
    Rbac(RbacCmd),
    /// Write the keys, leases and users of a running etcd to a new file for `quorate restore`
    Import(ImportCmd),
    /// Check whether a running etcd member can be migrated in place. Changes nothing
    Migrate(Migrate),
    /// `quorate backup` with `--keep`, `--format` or `--output`
    #[command(skip)]
    Backup(BackupJob),
    /// `quorate backup list`
    #[command(skip)]
    ListArchive(ListArchive),
    /// `quorate restore` with a URL
    #[command(skip)]
    RestoreArchive(RestoreArchive),
    /// `quorate ready` with `--output`
    #[command(skip)]
    Ready(Ready),
    /// `quorate inspect` with `--output`
    #[command(skip)]
    Inspect(Inspect),
    /// Verify all checksums of a backup, or replay an archive, without restoring it
    Verify(Verify),
    /// Salvage what is readable in the data directory of a stopped node into a backup, and list what is lost
    Repair(Repair),
    /// Take the keys with a prefix back to an earlier revision or time, while the cluster runs
    Revert(Revert),
    /// Print a shell completion script
    Completions(Completions),
    /// Write the man pages to a directory
    Man(ManPages),
}

impl Request {
    /// Runs the command and returns the text to print. A long-running command writes its progress to stderr.
    ///
    /// # Errors
    /// See [`AdminError`]. Any result with a non-zero exit code is an error. So are `watch`, `lock` and `lease keep`,
    /// which need the signals and the output of their own process.
    pub async fn run(self) -> Result<String, AdminError> {
        if self.on_signal() != SignalPolicy::Fail {
            return Err(AdminError::usage("this command runs only in the quorate binary"));
        }
        let mut console = Console::buffer();
        match self.run_on(&mut console).await? {
            code::OK => Ok(console.into_text()),
            code => Err(AdminError::new(console.into_text().trim_end()).with_code(code)),
        }
    }

    pub(crate) fn on_signal(&self) -> SignalPolicy {
        match &*self.operation {
            AdminCmd::Kv(command) => command.on_signal(),
            AdminCmd::Lock(command) => command.on_signal(),
            AdminCmd::LockGuard(_) => SignalPolicy::Handle,
            _ => SignalPolicy::Fail,
        }
    }

    pub(crate) async fn run_on(self, console: &mut Console) -> CmdResult {
        let text = match *self.operation {
            AdminCmd::Kv(command) => return command.run(console).await,
            AdminCmd::Lock(command) => return command.run(console).await,
            AdminCmd::LockGuard(command) => return command.run().await,
            AdminCmd::Verify(command) => return command.run(console).await,
            AdminCmd::Repair(command) => return command.run(console).await,
            AdminCmd::Revert(command) => return command.run(console).await,
            AdminCmd::Migrate(command) => return command.run(console).await,
            AdminCmd::Status(command) => return command.run(console).await,
            AdminCmd::Member(command) => return command.run(console).await,
            AdminCmd::Leader(command) => command.run().await?,
            AdminCmd::Import(command) => command.run().await?,
            AdminCmd::Backup(command) => command.run().await?,
            AdminCmd::ListArchive(command) => command.run().await?,
            AdminCmd::RestoreArchive(command) => command.run().await?,
            AdminCmd::Ready(command) => command.run().await?,
            AdminCmd::Inspect(command) => return command.run(console),
            AdminCmd::Maintenance(command) => return command.run(console).await,
            AdminCmd::Diagnostics(command) => return command.run(console).await,
            AdminCmd::Tls(command) => return command.run(console),
            AdminCmd::Rbac(command) => return command.run(console).await,
            AdminCmd::Completions(command) => return command.run((self.cli)(), console),
            AdminCmd::Man(command) => return command.run((self.cli)(), console),
        };
        console.write(text)?;
        Ok(code::OK)
    }
}
