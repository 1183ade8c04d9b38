//! Handling of the termination signals, for the server and for commands.

use std::io;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// One termination request may arrive as several signals within this time: from the terminal to its whole process
/// group, and from a supervisor that forwards it.
const DEBOUNCE: Duration = Duration::from_millis(250);

/// Whether the process was started with this signal ignored, as under `nohup`. Call it before installing any handler.
pub(crate) fn was_ignored(signal: rustix::process::Signal) -> bool {
    // Installing a handler clears its bit, so the mask is read only once.
    static MASK: LazyLock<u64> = LazyLock::new(|| {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
        mask.unwrap_or(0)
    });
    *MASK & (1 << (signal.as_raw() - 1)) != 0
}

/// The signal handlers of a server.
#[derive(Debug)]
pub(crate) struct ShutdownSignals {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Signal,
    /// Never read. With a SIGXFSZ handler, a write beyond `ulimit -f` returns an error instead of killing the process.
    _file_size: Signal,
}

impl ShutdownSignals {
    /// Installs the handlers, so that none of these signals kills the process.
    pub(crate) fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: signal(SignalKind::hangup())?,
            _file_size: signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?,
        })
    }

    /// Waits for SIGINT or SIGTERM. SIGHUP is ignored: it comes from log rotation, or from closing the terminal of a
    /// background server, and there is no configuration to reload.
    pub(crate) async fn recv(&mut self) -> &'static str {
        loop {
            tokio::select! {
                biased;
                _ = self.interrupt.recv() => return "SIGINT",
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.hang_up.recv() => {}
            }
            tracing::info!(signal = "SIGHUP", "SIGHUP is ignored; send SIGTERM to stop this node");
        }
    }

    /// Waits for a second termination request, which aborts a graceful shutdown.
    pub(crate) async fn recv_second(&mut self) -> &'static str {
        let first = Instant::now();
        loop {
            let name = self.recv().await;
            if first.elapsed() >= DEBOUNCE {
                return name;
            }
        }
    }
}

/// Waits for a termination signal and returns its name. This is for commands, which SIGHUP also ends unless they run
/// under `nohup`.
///
/// # Errors
/// The signal handlers cannot be installed.
pub async fn interrupted() -> io::Result<&'static str> {
    let handles_hup = !was_ignored(rustix::process::Signal::HUP);
    let mut signals = ShutdownSignals::listen()?;
    Ok(tokio::select! {
        biased;
        _ = signals.interrupt.recv() => "SIGINT",
        _ = signals.terminate.recv() => "SIGTERM",
        _ = signals.hang_up.recv(), if handles_hup => "SIGHUP",
    })
}

/// Waits for a second termination request, after [`interrupted`] has returned.
///
/// # Errors
/// The signal handlers cannot be installed.
pub async fn interrupted_again() -> io::Result<&'static str> {
    // Earlier signals belong to the first request.
    tokio::time::sleep(DEBOUNCE).await;
    interrupted().await
}
