//! A node's authentication flags: the root password and the audit log.

use std::fmt::Display;
use std::path::PathBuf;

use clap::Args;
use quorate::Storage;
use quorate_store::inside::RootPassword;

use crate::config::{ConfigError, ConfigResult};
use crate::new_password;

/// The flags for the root user and the audit log.
#[derive(Debug, Args)]
pub(crate) struct UserArgs {
    /// File with a password. The node never serves anonymous clients: unless authentication is enabled already, it
    /// gives the user root this password, and enables it for the cluster
    #[arg(long, env = "QUORATE_ROOT_PASSWORD_FILE", value_name = "FILE")]
    root_password_file: Option<PathBuf>,

    /// For a lost root password: set it from --root-password-file, and enable authentication. Takes effect once,
    /// until the node is started without the flag
    #[arg(long, env = "QUORATE_RESET_ROOT_PASSWORD")]
    reset_root_password: bool,

    /// File to which this node appends authentication events and administrative requests as JSON lines; - is stdout
    #[arg(long, env = "QUORATE_AUDIT_LOG", value_name = "FILE")]
    pub(crate) audit_log: Option<PathBuf>,
}

impl UserArgs {
    pub(crate) fn root_password(&self, storage: &Storage) -> ConfigResult<Option<RootPassword>> {
        if self.reset_root_password && matches!(storage, Storage::Memory) {
            let why = "--reset-root-password needs a data directory: a node with --store memory would repeat the reset \
                       at every start. Use another node, or add one that has a directory";
            return Err(ConfigError::Usage(why.to_owned()));
        }
        let Some(path) = &self.root_password_file else {
            let lacks = "--reset-root-password needs --root-password-file, with the new password";
            return if self.reset_root_password { Err(ConfigError::Usage(lacks.to_owned())) } else { Ok(None) };
        };
        let advice = "name a UTF-8 file that has the password as its one line";
        let bad = |why: &dyn Display| ConfigError::Usage(format!("--root-password-file {path:?}: {why}; {advice}"));
        let text = std::fs::read_to_string(path).map_err(|error| bad(&error))?;
        match text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
            "" => Err(bad(&"it is empty")),
            password if password.contains('\n') => Err(bad(&"it has several lines")),
            password => {
                match new_password::check(password).map_err(|why| format!("--root-password-file {path:?}: {why}")) {
                    Err(why) if self.reset_root_password => Err(ConfigError::Usage(why)),
                    // Only the cluster's state tells whether the password is about to be set.
                    checked => Ok(Some(RootPassword {
                        password: password.to_owned(),
                        resets: self.reset_root_password,
                        objection: checked.err(),
                    })),
                }
            }
        }
    }
}
