//! The signals that ask the process to end.

use std::io;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// One request to end may come as several signals: from the terminal to all of its processes, and from a supervisor that
/// passes it on. They come within this time.
const DEBOUNCE: Duration = Duration::from_millis(250);

/// Whether the process was started with this signal ignored, as `nohup` does it. Ask before any signal is handled.
pub(crate) fn was_ignored(signal: rustix::process::Signal) -> bool {
    // A handler takes its signal out of the mask, so that is read only once.
    static MASK: LazyLock<u64> = LazyLock::new(|| {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
        mask.unwrap_or(0)
    });
    *MASK & (1 << (signal.as_raw() - 1)) != 0
}

/// The signals that a server is sent.
#[derive(Debug)]
pub(crate) struct ShutdownSignals {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Signal,
    /// Never read. While there is a handler for SIGXFSZ, a write beyond `ulimit -f` returns an error, which says what to do.
    /// Without one the process would be killed.
    _file_size: Signal,
}

impl ShutdownSignals {
    /// Handles these signals: from now on none of them ends the process by itself.
    pub(crate) fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: signal(SignalKind::hangup())?,
            _file_size: signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?,
        })
    }

    /// Waits for the next signal that asks the process to end. SIGHUP does not: it comes when a terminal is closed from which a
    /// server was started in the background, and from programs that rotate logs. There is no configuration to read again.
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

    /// Waits for a second request to end, from a user who does not want to wait.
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

/// Waits for a signal that asks the process to end, and returns its name. This is for tasks, which SIGHUP ends, too, unless they run
/// under `nohup`.
///
/// # Errors
/// The operating system does not let the process handle signals.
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

/// Waits for a second request to end, after [`interrupted`] has returned.
///
/// # Errors
/// The operating system does not let the process handle signals.
pub async fn interrupted_again() -> io::Result<&'static str> {
    // What comes before is the same request.
    tokio::time::sleep(DEBOUNCE).await;
    interrupted().await
}
