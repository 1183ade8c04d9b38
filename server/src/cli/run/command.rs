//! Runs a subcommand: its runtime, signal handling and final error message.

use std::fmt::Display;
use std::io::Write;
use std::process::{ExitCode, exit};
use std::thread;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use crate::cli::common::{AdminError, CmdResult, Console, SignalPolicy, code};
use crate::daemon::signals::{interrupted, interrupted_again};
use crate::escape;

/// How long a command may take to exit after a signal.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a command that returns the text to print.
pub(super) fn run_and_print<E: Into<AdminError>>(command: impl Future<Output = Result<String, E>>) -> ExitCode {
    run(SignalPolicy::Fail, async {
        Console::stdout().write(command.await.map_err(Into::<AdminError>::into)?)?;
        Ok(code::OK)
    })
}

/// Runs a command. A signal drops its future, which removes its temporary files.
pub(super) fn run(on_signal: SignalPolicy, command: impl Future<Output = CmdResult>) -> ExitCode {
    run_boxed(on_signal, Box::pin(command))
}

/// Not generic, because tokio compiles its scheduler's loop again for each type of future.
fn run_boxed(on_signal: SignalPolicy, command: LocalBoxFuture<'_, CmdResult>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error, code::FAILED),
    };
    if on_signal != SignalPolicy::Handle {
        // Without this thread, only SIGKILL could end a blocked command.
        let _ = thread::Builder::new().name("signals".to_owned()).spawn(exit_watchdog);
    }
    let ended = runtime.block_on(async {
        tokio::select! {
            biased;
            Ok(signal) = interrupted(), if on_signal != SignalPolicy::Handle => match on_signal {
                SignalPolicy::Succeed => Ok(code::OK),
                _ => Err(AdminError::new(format!("stopped by {signal}"))),
            },
            ended = command => ended,
        }
    });
    // A thread may still be blocked on standard input.
    runtime.shutdown_background();
    ended.map_or_else(|error| fail(&error, error.exit_code()), ExitCode::from)
}

/// Exits some seconds after a signal, or on a second signal. A command cannot exit by itself while it is blocked on a
/// full pipe or a hung disk.
fn exit_watchdog() {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
    runtime.block_on(async {
        if interrupted().await.is_err() {
            return;
        }
        let _ = tokio::time::timeout(EXIT_TIMEOUT, interrupted_again()).await;
        exit(code::FAILED.into());
    });
}

/// Prints to stdout, and returns `code` if that succeeds.
pub(super) fn print(text: &str, code: u8) -> ExitCode {
    Console::stdout().write(text).map_or_else(|error| fail(&error, error.exit_code()), |()| ExitCode::from(code))
}

pub(super) fn error_line(error: &dyn Display) -> String {
    escape::lines(format!("quorate: {error}").as_bytes())
}

/// Prints the error to stderr. If that fails, the exit code still reports it.
pub(super) fn fail(error: &dyn Display, code: u8) -> ExitCode {
    let _ = std::io::stderr().write_all(error_line(error).as_bytes());
    ExitCode::from(code)
}
