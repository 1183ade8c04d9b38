//! The process between `quorate lock` and its command. It terminates the command if `quorate lock` is killed.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::{CommandExt, parent_id};
use std::process::Command;
use std::time::Duration;

use clap::Args;
#[cfg(target_os = "linux")]
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use super::relay::SignalRelay;
use crate::cli::commands::process_tree::ProcessTree;
use crate::cli::common::{AdminError, CmdResult, code};

/// The lease may be about to expire, so SIGKILL follows SIGTERM quickly.
const GRACE: Duration = Duration::from_millis(100);
const CANNOT_RUN: u8 = 126;
const NOT_FOUND: u8 = 127;

#[derive(Clone, Debug, Args)]
pub(crate) struct LockWatchdog {
    parent: u32,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl LockWatchdog {
    /// The command that starts a watchdog. `/proc/self/exe` works even after an upgrade has replaced the binary.
    pub(super) fn command(guarded: &[OsString]) -> Command {
        let mut watchdog = Command::new("/proc/self/exe");
        watchdog.arg0("quorate").args(["lock-guard", &std::process::id().to_string(), "--"]).args(guarded);
        watchdog
    }

    pub(crate) async fn run(self) -> CmdResult {
        let (program, args) = self.command.split_first().expect("clap demands a command");
        let failed = |error: std::io::Error| {
            let code = if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN };
            AdminError::new(format!("cannot run {}: {error}", program.display())).with_code(code)
        };
        // The command gets its signals from `quorate lock`. This process only has to survive them.
        let _relay = SignalRelay::listen().map_err(failed)?;
        let mut woken = signal(SignalKind::child()).map_err(failed)?;
        // On other systems, `ProcessTree::start` fails.
        #[cfg(target_os = "linux")]
        set_parent_process_death_signal(Some(Signal::CHILD)).map_err(|error| failed(error.into()))?;
        let mut command = Command::new(program);
        command.args(args);
        let mut tree = ProcessTree::start(command, None).map_err(failed)?;
        while parent_id() == self.parent {
            tokio::select! {
                biased;
                _ = woken.recv() => {}
                code = tree.wait() => return Ok(code),
            }
        }
        tree.terminate(Instant::now() + GRACE).await;
        Ok(code::FAILED)
    }
}
