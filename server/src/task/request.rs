//! The commands that [`Command::Admin`](crate::Command::Admin) stands for.
//!
//! Programs match `Command` exhaustively, so it gets no more variants. A new command is a variant of [`Operation`] instead, which they cannot see,
//! and an arm in [`Request::run_on`].

use clap::Subcommand;

use super::admin::{Call, LeaderTask, MemberTask};
use super::backup_series::Series;
use super::frame::{AdminError, Console, Ended, code};
use super::import::ImportTask;
use super::insight::InsightTask;
use super::manual::{Completions, Definition, ManPages};
use super::status::Status;

/// A request of an operator, as the command line gave it.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) operation: Operation,
    pub(crate) program: Definition,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Operation {
    /// Say how the cluster is, what may be stopped, and what to do next
    Status(Status),
    /// List, add, remove or promote members of a running cluster
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false)]
    Member(MemberTask),
    /// Transfer the leadership of a running cluster
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false)]
    Leader(LeaderTask),
    #[command(flatten)]
    Insight(InsightTask),
    /// Write the keys and leases of a running etcd to a new file, which `quorate restore` takes
    Import(ImportTask),
    /// `quorate backup --keep`
    #[command(skip)]
    Series(Series),
    /// Print the script with which a shell completes commands and flags
    Completions(Completions),
    /// Write the man pages to a directory
    Man(ManPages),
}

/// What a signal that asks the process to end does to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnSignal {
    /// The command is dropped, and fails.
    Fail,
}

impl Request {
    /// Carries out the request, and returns what to print. One that takes long writes its progress to the standard error.
    ///
    /// # Errors
    /// See [`AdminError`]. A result for which the program would end with another exit code than 0 is an error, too.
    pub async fn run(self) -> Result<String, AdminError> {
        let mut console = Console::buffer();
        match self.run_on(&mut console).await? {
            code::OK => Ok(console.into_text()),
            code => Err(AdminError::new(console.into_text().trim_end()).with_code(code)),
        }
    }

    pub(crate) fn on_signal(&self) -> OnSignal {
        OnSignal::Fail
    }

    pub(crate) async fn run_on(self, console: &mut Console) -> Ended {
        let text = match self.operation {
            Operation::Status(task) => return task.run(console).await,
            Operation::Member(task) => Call::from(task).run().await?,
            Operation::Leader(task) => Call::from(task).run().await?,
            Operation::Import(task) => task.run().await.map_err(AdminError::new)?,
            Operation::Series(series) => series.add().await.map_err(AdminError::new)?,
            Operation::Insight(task) => return task.run(console).await,
            Operation::Completions(task) => return task.run((self.program)(), console),
            Operation::Man(task) => return task.run((self.program)(), console),
        };
        console.write(text)?;
        Ok(code::OK)
    }
}
