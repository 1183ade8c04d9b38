//! A child command and all its descendants.
//!
//! The command stays in our process group, so that it can use the terminal. Descendants are found through `/proc`. None
//! escapes, even with `setsid`, because this process is a subreaper and adopts the orphans.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, IsTerminal, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, wait};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, timeout, timeout_at};

/// A process may fork just before it is killed, so SIGKILL is repeated until none is left.
const KILL_INTERVAL: Duration = Duration::from_millis(20);
/// A process of another user, or one in uninterruptible I/O, cannot be killed. Give up after this many rounds.
const KILL_ROUNDS: u32 = 100;

/// Reaps all children, so a process has only one at a time. Dropping it sends SIGTERM to a running command.
pub(super) struct ProcessTree {
    root: Pid,
    /// `None` while the command runs.
    status: Option<WaitStatus>,
    sigchld: unix::Signal,
}

impl ProcessTree {
    /// Without `input`, the command inherits standard input.
    pub(super) fn start(mut command: Command, input: Option<Vec<u8>>) -> io::Result<Self> {
        become_subreaper()?;
        let sigchld = unix::signal(SignalKind::child())?;
        let mut child = command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::inherit() }).spawn()?;
        if let Some((mut pipe, input)) = child.stdin.take().zip(input) {
            // The command need not read it.
            tokio::task::spawn_blocking(move || pipe.write_all(&input));
        }
        Ok(Self { root: Pid::from_child(&child), status: None, sigchld })
    }

    /// Waits for the command itself. Returns its exit code, or 128 plus the signal number, as a shell does.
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

    /// Whether a signal terminated the command itself.
    pub(super) fn was_killed(&self) -> bool {
        self.status.is_some_and(|status| status.terminating_signal().is_some())
    }

    /// Sends the signal to the command and all its descendants, as to a process group.
    pub(super) fn signal(&self, signal: Signal) {
        for pid in descendants() {
            // The process may already have exited.
            let _ = kill_process(pid, signal);
        }
    }

    /// Sends SIGTERM, then SIGKILL at `kill_at`. Returns when all processes have exited.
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

/// Whether we are the terminal's foreground process group, so that keyboard signals reach the command directly.
pub(super) fn is_in_foreground() -> bool {
    io::stdin().is_terminal() && stat("self").is_some_and(|stat| stat.group == stat.foreground)
}

#[cfg(target_os = "linux")]
fn become_subreaper() -> io::Result<()> {
    if fs::read_link("/proc/self").ok() != Some(getpid().as_raw_nonzero().to_string().into()) {
        let why = "/proc does not show this process, so its children could not be ended; mount /proc";
        return Err(io::Error::other(why));
    }
    Ok(rustix::process::set_child_subreaper(Some(getpid()))?)
}

/// A descendant that escapes would keep running without the lock, so no command is started.
#[cfg(not(target_os = "linux"))]
fn become_subreaper() -> io::Result<()> {
    Err(io::Error::other("this needs Linux: on other systems, the command's children could not be ended"))
}

struct ProcStat {
    parent: i32,
    group: i32,
    foreground: i32,
}

/// See proc_pid_stat(5). The name in parentheses may contain any bytes.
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
    let mut found = Vec::new();
    let mut parents = vec![getpid().as_raw_nonzero().get()];
    while let Some(parent) = parents.pop() {
        let children = children.remove(&parent).unwrap_or_default();
        found.extend(children.iter().copied().filter_map(Pid::from_raw));
        parents.extend(children);
    }
    found
}
