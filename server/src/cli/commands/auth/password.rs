//! Reads a new password from a file or the terminal.

use std::path::PathBuf;

use clap::Args;

use crate::cli::common::{AdminError, CmdResult};
use crate::client::Secret;
use crate::new_password;

#[derive(Clone, Debug, Args)]
pub(crate) struct NewPasswordArgs {
    /// File whose first line is the new password; - is standard input [default: prompt]
    #[arg(long, value_name = "FILE")]
    pub(super) new_password_file: Option<PathBuf>,
}

impl NewPasswordArgs {
    pub(super) async fn read(&self, user: &str) -> CmdResult<Secret> {
        let password = match &self.new_password_file {
            Some(file) => Secret::read("new password", file).await.and_then(checked),
            None => prompt_twice(user).await,
        };
        password.map_err(AdminError::usage)
    }
}

/// For a new password that nobody has typed.
pub(super) fn checked(password: Secret) -> Result<Secret, String> {
    new_password::check(password.text()).map_err(|why| format!("nothing was changed: {why}"))?;
    Ok(password)
}

async fn prompt_twice(user: &str) -> Result<Secret, String> {
    let Some(first) = Secret::prompt(&format!("New password of {user}")).await? else {
        return Err(format!("no terminal to prompt for the new password of {user}; add --new-password-file"));
    };
    let second = Secret::prompt("Confirm the password").await?;
    second.filter(|second| *second == first).ok_or_else(|| "the two passwords differ; nothing was changed".to_owned())
}
