//! The entry point of the `quorate` binary: runs the parsed command and maps its result to an exit code.

mod command;
mod node;

use std::process::ExitCode;

use futures_util::TryFutureExt;

use self::command::{fail, print, run_and_print};
use super::commands::backup::{BackupError, BackupFormat, BackupSource};
use super::commands::inspect::Inspect;
use super::commands::ready::ready;
use super::commands::restore::restore_from;
use super::common::{AdminError, Console, OutputFlag, code};
use crate::cli::Invocation;
use crate::config::ConfigError;

/// The whole `quorate` binary except its allocator: parses the process's arguments, and runs a node or a command.
pub fn main() -> ExitCode {
    let with_code = |error: BackupError| AdminError::new(&error).with_code(error.exit_code());
    match Invocation::parse(std::env::args_os()) {
        Ok(Invocation::Serve(config)) => node::serve(&config),
        Ok(Invocation::Inspect { dir, records }) => {
            let inspected = Inspect { dir, records, output: OutputFlag::default() }.run(&mut Console::stdout());
            inspected.map_or_else(|error| fail(&error, error.exit_code()), ExitCode::from)
        }
        Ok(Invocation::Admin(request)) => command::run(request.on_signal(), request.run_on(&mut Console::stdout())),
        Ok(Invocation::Backup { file, api, stale }) => {
            run_and_print(BackupSource { api, stale, format: BackupFormat::Quorate }.save_as_text(&file))
        }
        Ok(Invocation::Ready { api }) => run_and_print(ready(&api)),
        Ok(Invocation::Bench(bench)) => run_and_print(bench.measure()),
        Ok(Invocation::Restore { file, config }) => run_and_print(restore_from(&file, &config).map_err(with_code)),
        Err(ConfigError::Information(text)) => print(&text, code::OK),
        Err(error) => fail(&error, code::USAGE),
    }
}
