//! The `quorate` server.

use std::fmt::Display;
use std::io::Write;
use std::path::Path;
use std::process::{ExitCode, exit};
use std::thread;
use std::time::Duration;

use quorate::exit_code;
use quorate_server::{BackupError, Command, ConfigError, ServerConfig};

/// A request makes some dozens of short-lived allocations, which are often freed by another thread than made them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long the process waits at its end until the last lines of the log are read.
const LAST_LINES: Duration = Duration::from_secs(1);
/// How long a task may take to end after a signal.
const TASK_ENDS_WITHIN: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    match Command::parse(std::env::args_os()) {
        Ok(Command::Serve(config)) => serve(&config),
        Ok(Command::Inspect { dir, records }) => inspect(&dir, records),
        Ok(Command::Admin(request)) => task(request.run(), |_| exit_code::FAILED),
        Ok(Command::Backup { file, api, stale }) => {
            task(quorate_server::back_up(&api, &file, stale), BackupError::exit_code)
        }
        Ok(Command::Ready { api }) => task(quorate_server::ready(&api), |_| exit_code::FAILED),
        Ok(Command::Bench(bench)) => task(bench.run(), |_| exit_code::FAILED),
        Ok(Command::Restore { file, config }) => {
            task(quorate_server::restore_from(&file, &config), BackupError::exit_code)
        }
        Err(ConfigError::Information(text)) => {
            say(&text);
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error, 2),
    }
}

fn serve(config: &ServerConfig) -> ExitCode {
    let log = match quorate_server::telemetry::init_for(config) {
        Ok(log) => log,
        Err(error) => return fail(&error, 2),
    };
    let ended = run(config);
    if let Err((error, _)) = &ended {
        log.add_last(complaint(error).as_bytes());
    }
    log.flush(LAST_LINES);
    ended.map_or_else(|(_, code)| ExitCode::from(code), |()| ExitCode::SUCCESS)
}

/// Runs the node. The error is the reason why it ended, and the exit code for it.
fn run(config: &ServerConfig) -> Result<(), (String, u8)> {
    quorate_server::warn_of_unknown_variables();
    // Transparent huge pages cost a node tens of megabytes, and no measurement showed a gain. If the kernel refuses, they stay.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        runtime.worker_threads(workers());
    }
    let runtime = runtime.enable_all().build().map_err(|error| (error.to_string(), exit_code::FAILED))?;
    runtime.block_on(quorate_server::serve(config)).map_err(|error| (error.to_string(), error.exit_code()))
}

/// One core is left for the disk threads and the kernel's part of the network. When all cores are busy, moving a task from one
/// worker to another costs more than it gains.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get() - 1).max(1)
}

fn inspect(dir: &Path, records: bool) -> ExitCode {
    match quorate::inspect(dir, records) {
        Ok(found) => {
            say(&found.text);
            match found.damage {
                None => ExitCode::SUCCESS,
                Some(_) => ExitCode::from(exit_code::DAMAGED),
            }
        }
        Err(error) => fail(&format_args!("{}: {error}", dir.display()), exit_code::FAILED),
    }
}

/// Runs a task, and prints its result. A signal drops the task, which then removes its temporary files.
fn task<E: Display>(task: impl Future<Output = Result<String, E>>, code: impl Fn(&E) -> u8) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error, exit_code::FAILED),
    };
    // Without this thread, a task that hangs is ended by SIGKILL only.
    let _ = thread::Builder::new().name("signals".to_owned()).spawn(end_hanging_task);
    let done = runtime.block_on(async {
        tokio::select! {
            biased;
            Ok(signal) = quorate_server::interrupted() => Err(signal),
            done = task => Ok(done),
        }
    });
    match done {
        Err(signal) => fail(&format_args!("stopped by {signal}"), exit_code::FAILED),
        Ok(Ok(text)) => {
            say(&text);
            ExitCode::SUCCESS
        }
        Ok(Err(error)) => fail(&error, code(&error)),
    }
}

/// Ends the process some seconds after a signal, or at a second one. A task does not end by itself while it writes to a pipe that
/// nobody reads, or to a disk that hangs.
fn end_hanging_task() {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
    runtime.block_on(async {
        if quorate_server::interrupted().await.is_err() {
            return;
        }
        let _ = tokio::time::timeout(TASK_ENDS_WITHIN, quorate_server::interrupted_again()).await;
        exit(exit_code::FAILED.into());
    });
}

/// Prints to stdout. Errors are ignored: the reader may have closed the pipe.
fn say(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

fn complaint(error: &dyn Display) -> String {
    format!("quorate: {error}\n")
}

/// Prints the error to stderr. If that fails, the exit code still reports it.
fn fail(error: &dyn Display, code: u8) -> ExitCode {
    let _ = std::io::stderr().write_all(complaint(error).as_bytes());
    ExitCode::from(code)
}
