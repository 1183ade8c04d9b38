//! The entry point of the `quorate` binary: runs the parsed command and maps its result to an exit code.

mod command;
mod node;

use std::path::Path;
use std::process::ExitCode;

use futures_util::TryFutureExt;
use quorate::exit_code;

use self::command::{fail, print, run_and_print};
use super::commands::admin::ready;
use super::commands::backup::{BackupError, BackupFormat, BackupSource};
use super::commands::restore::restore_from;
use super::common::{AdminError, Console, code};
use crate::cli::Command;
use crate::config::ConfigError;

/// The whole `quorate` binary except its allocator: parses the process's arguments, and runs a node or a command.
pub fn main() -> ExitCode {
    let with_code = |error: BackupError| AdminError::new(&error).with_code(error.exit_code());
    match Command::parse(std::env::args_os()) {
        Ok(Command::Serve(config)) => node::serve(&config),
        Ok(Command::Inspect { dir, records }) => inspect(&dir, records),
        Ok(Command::Admin(request)) => command::run(request.on_signal(), request.run_on(&mut Console::stdout())),
        Ok(Command::Backup { file, api, stale }) => {
            run_and_print(BackupSource { api, stale, format: BackupFormat::Quorate }.save(&file))
        }
        Ok(Command::Ready { api }) => run_and_print(ready(&api)),
        Ok(Command::Bench(bench)) => run_and_print(bench.measure()),
        Ok(Command::Restore { file, config }) => run_and_print(restore_from(&file, &config).map_err(with_code)),
        Err(ConfigError::Information(text)) => print(&text, code::OK),
        Err(error) => fail(&error, code::USAGE),
    }
}

fn inspect(dir: &Path, records: bool) -> ExitCode {
    match quorate::inspect(dir, records) {
        Ok(found) => print(&found.text, found.damage.map_or(code::OK, |_| exit_code::DAMAGED)),
        Err(error) => fail(&format_args!("{}: {error}", dir.display()), code::FAILED),
    }
}
