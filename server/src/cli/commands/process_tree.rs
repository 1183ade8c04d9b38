//! A command that this process runs, with all processes that descend from it.
//!
//! The command stays in our process group, so that it can use the terminal. Its descendants are found in `/proc`. None of them escapes, not
//! even into a session of its own: this process adopts the orphans.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, IsTerminal, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, set_child_subreaper, wait};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, timeout, timeout_at};

/// A process may start another one just before it is killed. So they are killed until none is left.
const KILL_INTERVAL: Duration = Duration::from_millis(20);
/// A process of another user, or one that waits for a disk, cannot be killed. After so many rounds it is left.
const KILL_ROUNDS: u32 = 100;

/// There is only one at a time in a process: it reaps all children. Dropping it asks a command that still runs to end.
pub(super) struct ProcessTree {
    root: Pid,
    /// `None` while the command runs.
    status: Option<WaitStatus>,
    sigchld: unix::Signal,
}

impl ProcessTree {
    /// Without `input`, the command reads our standard input.
    pub(super) fn start(mut command: Command, input: Option<Vec<u8>>) -> io::Result<Self> {
        if fs::read_link("/proc/self").ok() != Some(getpid().as_raw_nonzero().to_string().into()) {
            let why = "/proc does not show this process, so its children could not be ended; mount /proc";
            return Err(io::Error::other(why));
        }
        set_child_subreaper(Some(getpid()))?;
        let sigchld = unix::signal(SignalKind::child())?;
        let mut child = command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::inherit() }).spawn()?;
        if let Some((mut pipe, input)) = child.stdin.take().zip(input) {
            // The command need not read it.
            tokio::task::spawn_blocking(move || pipe.write_all(&input));
        }
        Ok(Self { root: Pid::from_child(&child), status: None, sigchld })
    }

    /// Waits for the end of the command itself, and returns its exit code.
    pub(super) async fn wait(&mut self) -> u8 {
        loop {
            self.reap();
            if let Some(status) = self.status {
                let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
                return code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX);
            }
            self.sigchld.recv().await;
        }
    }

    /// Whether a signal has ended the command itself.
    pub(super) fn was_killed(&self) -> bool {
        self.status.is_some_and(|status| status.terminating_signal().is_some())
    }

    /// Sends the signal to the command and to all its descendants, as to a process group.
    pub(super) fn signal(&self, signal: Signal) {
        for pid in descendants() {
            // It may have ended meanwhile.
            let _ = kill_process(pid, signal);
        }
    }

    /// Sends SIGTERM, and at `kill_at` SIGKILL to those that are left. Returns when all are gone.
    pub(super) async fn terminate(&mut self, kill_at: Instant) {
        self.signal(Signal::TERM);
        self.signal(Signal::CONT);
        if timeout_at(kill_at, self.wait_all()).await.is_ok() {
            return;
        }
        for _ in 0..KILL_ROUNDS {
            self.signal(Signal::KILL);
            if timeout(KILL_INTERVAL, self.wait_all()).await.is_ok() {
                return;
            }
        }
    }

    async fn wait_all(&mut self) {
        while self.reap() {
            self.sigchld.recv().await;
        }
    }

    /// Returns whether any child is left.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.root => self.status = Some(status),
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        if self.status.is_none() {
            self.signal(Signal::TERM);
        }
    }
}

/// Whether the keys of a terminal send their signals to our process group, and so to the command itself.
pub(super) fn is_in_foreground() -> bool {
    io::stdin().is_terminal() && stat("self").is_some_and(|stat| stat.group == stat.foreground)
}

struct ProcStat {
    parent: i32,
    group: i32,
    foreground: i32,
}

/// See proc_pid_stat(5). The name in brackets may have any bytes.
fn stat(process: &str) -> Option<ProcStat> {
    let stat = fs::read(format!("/proc/{process}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let number = |at: usize| fields.get(at)?.parse().ok();
    Some(ProcStat { parent: number(1)?, group: number(2)?, foreground: number(5)? })
}

/// Parents come before their children.
fn descendants() -> Vec<Pid> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some((pid, stat)) = name.parse().ok().and_then(|pid| Some((pid, stat(&name)?))) {
            children.entry(stat.parent).or_default().push(pid);
        }
    }
    let (mut found, mut parents) = (Vec::new(), vec![getpid().as_raw_nonzero().get()]);
    while let Some(parent) = parents.pop() {
        let children = children.remove(&parent).unwrap_or_default();
        found.extend(children.iter().copied().filter_map(Pid::from_raw));
        parents.extend(children);
    }
    found
}
