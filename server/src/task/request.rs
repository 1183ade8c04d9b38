//! The commands that [`Command::Admin`](crate::Command::Admin) stands for.
//!
//! Programs match `Command` exhaustively, so it gets no more variants. A new command is a variant of [`Operation`] instead, which they cannot see,
//! and an arm in [`Request::run_on`].

use clap::Subcommand;

use super::admin::{Call, LeaderTask, MemberTask};
use super::backup_series::Series;
use super::data::DataTask;
use super::frame::{AdminError, Console, Ended, OnSignal, code};
use super::import::ImportTask;
use super::insight::InsightTask;
use super::lock::{Guard, Lock};
use super::manual::{Completions, Definition, ManPages};
use super::rights::RightsTask;
use super::status::Status;
use super::tls::{self, TlsTask};
use super::verify::Verify;

/// A request of an operator, as the command line gave it.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) operation: Box<Operation>,
    pub(crate) program: Definition,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Operation {
    #[command(flatten)]
    Data(DataTask),
    /// Run a command while holding a lock; the command is ended if the lock is lost
    Lock(Lock),
    #[command(hide = true)]
    LockGuard(Guard),
    /// Say how the cluster is, what may be stopped, and what to do next
    Status(Status),
    /// List, add, remove or promote members of a running cluster
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false)]
    #[command(after_help = "Examples:\n  quorate member list\n  quorate member add n4 10.0.0.4:2380 --wait")]
    Member(MemberTask),
    /// Transfer the leadership of a running cluster
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false)]
    #[command(after_help = "Examples:\n  quorate leader transfer n2")]
    Leader(LeaderTask),
    #[command(flatten)]
    Insight(InsightTask),
    /// Make, renew or show certificates for nodes and clients
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false, after_help = tls::EXAMPLES)]
    Tls(TlsTask),
    #[command(flatten)]
    Rights(RightsTask),
    /// Write the keys and leases of a running etcd to a new file, which `quorate restore` takes
    Import(ImportTask),
    /// `quorate backup --keep`
    #[command(skip)]
    Series(Series),
    /// Check all checksums of a backup without restoring it, and print what it holds
    Verify(Verify),
    /// Print the script with which a shell completes commands and flags
    Completions(Completions),
    /// Write the man pages to a directory
    Man(ManPages),
}

impl Request {
    /// Carries out the request, and returns what to print. One that takes long writes its progress to the standard error.
    ///
    /// # Errors
    /// See [`AdminError`]. A result for which the program would end with another exit code than 0 is an error, too. So are `watch`, `lock`
    /// and `lease keep`: they need the signals and the output of a process of their own.
    pub async fn run(self) -> Result<String, AdminError> {
        if self.on_signal() != OnSignal::Fail {
            return Err(AdminError::new("this command runs only in the program quorate").with_code(code::USAGE));
        }
        let mut console = Console::buffer();
        match self.run_on(&mut console).await? {
            code::OK => Ok(console.into_text()),
            code => Err(AdminError::new(console.into_text().trim_end()).with_code(code)),
        }
    }

    pub(crate) fn on_signal(&self) -> OnSignal {
        match &*self.operation {
            Operation::Data(task) => task.on_signal(),
            Operation::Lock(task) => task.on_signal(),
            Operation::LockGuard(_) => OnSignal::Handle,
            _ => OnSignal::Fail,
        }
    }

    pub(crate) async fn run_on(self, console: &mut Console) -> Ended {
        let text = match *self.operation {
            Operation::Data(task) => return task.run(console).await,
            Operation::Lock(task) => return task.run(console).await,
            Operation::LockGuard(task) => return task.run().await,
            Operation::Verify(task) => return task.run(console).await,
            Operation::Status(task) => return task.run(console).await,
            Operation::Member(task) => return task.run(console).await,
            Operation::Leader(task) => Call::from(task).run().await?,
            Operation::Import(task) => {
                task.run().await.map_err(|error| AdminError::new(&error).with_code(error.exit_code()))?
            }
            Operation::Series(series) => series.add().await?,
            Operation::Insight(task) => return task.run(console).await,
            Operation::Tls(task) => return task.run(console),
            Operation::Rights(task) => return task.run(console).await,
            Operation::Completions(task) => return task.run((self.program)(), console),
            Operation::Man(task) => return task.run((self.program)(), console),
        };
        console.write(text)?;
        Ok(code::OK)
    }
}
