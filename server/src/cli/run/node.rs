//! Sets up logging and the runtime, and runs a node.

use std::process::ExitCode;
use std::time::Duration;

use quorate::exit_code;

use super::command::{error_line, fail};
use crate::config::ServerConfig;

/// How long the process waits at exit for the log to drain.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn serve(config: &ServerConfig) -> ExitCode {
    let log = match crate::logging::init_for(config) {
        Ok(log) => log,
        Err(error) => return fail(&error, 2),
    };
    let ended = run(config);
    if let Err((error, _)) = &ended {
        log.add_last(error_line(error).as_bytes());
    }
    log.flush(LOG_FLUSH_TIMEOUT);
    ended.map_or_else(|(_, code)| ExitCode::from(code), |()| ExitCode::SUCCESS)
}

/// Runs the node. The error holds the message and the exit code.
fn run(config: &ServerConfig) -> Result<(), (String, u8)> {
    crate::cli::warn_of_unknown_variables();
    #[cfg(target_os = "linux")]
    let enable_huge_pages = crate::daemon::huge_pages::defer(config.memory_limit());
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        runtime.worker_threads(workers());
    }
    let runtime = runtime.enable_all().build().map_err(|error| (error.to_string(), exit_code::FAILED))?;
    #[cfg(target_os = "linux")]
    runtime.spawn(enable_huge_pages);
    runtime.block_on(crate::daemon::serve(config)).map_err(|error| (error.to_string(), error.exit_code()))
}

/// Leaves one core for consensus, the disk threads and the kernel's network stack. When all cores are busy, work
/// stealing costs more than it gains.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get() - 1).max(1)
}
