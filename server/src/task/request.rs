//! The commands that [`Command::Admin`](crate::Command::Admin) stands for.
//!
//! Programs match `Command` exhaustively, so it gets no more variants. A new command is a variant of [`Operation`] instead, which they cannot see,
//! and an arm in [`Request::run`].

use clap::Subcommand;

use super::admin::{AdminError, Call, LeaderTask, MemberTask};
use super::import::ImportTask;

/// A request of an operator, as the command line gave it.
#[derive(Clone, Debug)]
pub struct Request(pub(crate) Operation);

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Operation {
    /// List, add, remove or promote members of a running cluster
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false)]
    Member(MemberTask),
    /// Transfer the leadership of a running cluster
    #[command(subcommand, disable_help_subcommand = true, arg_required_else_help = false)]
    Leader(LeaderTask),
    /// Write the keys and leases of a running etcd to a new file, which `quorate restore` takes
    Import(ImportTask),
}

impl Request {
    /// Carries out the request, and returns what to print. One that takes long writes its progress to the standard error.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn run(self) -> Result<String, AdminError> {
        match self.0 {
            Operation::Member(task) => Call::from(task).run().await,
            Operation::Leader(task) => Call::from(task).run().await,
            Operation::Import(task) => task.run().await.map_err(|error| AdminError(error.to_string())),
        }
    }
}
