//! Child processes of a test.

use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, WaitId, WaitIdOptions, kill_process, waitid};

pub use rustix::process::Signal;

use crate::eventually::{DEADLINE, eventually, pause};

/// How many log lines are printed when a test fails.
const LOG_LINES: usize = 60;

fn append_to(log: &Path) -> File {
    OpenOptions::new().create(true).append(true).open(log).expect("the test's directory is writable")
}

/// A running process whose stdout and stderr are appended to a file. Killed on drop.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `command`.
    pub fn start(command: Command, log: &Path) -> Self {
        Self::start_into(command, log, append_to(log).into())
    }

    /// Like `start`, but stderr goes to `stderr` and not to the file.
    pub fn start_into(mut command: Command, log: &Path, stderr: Stdio) -> Self {
        command.stdin(Stdio::null()).stdout(append_to(log)).stderr(stderr);
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?} does not start: {error}"));
        Self { child, log: log.to_owned() }
    }

    /// The exit status, if the process has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("it is our child")
    }

    /// Sends a signal, unless the process has exited. For SIGSTOP, returns when all threads have stopped.
    pub fn signal(&mut self, signal: Signal) {
        if self.exit_status().is_some() {
            return;
        }
        // Only this code reaps the child, so its pid cannot have been reused.
        kill_process(self.pid(), signal).expect("it is our child");
        if signal == Signal::STOP {
            // One thread receives the signal. Until it is scheduled, the others go on serving requests.
            let options =
                WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            eventually("the process stops", DEADLINE, || {
                let status = waitid(WaitId::Pid(self.pid()), options).expect("it is our child");
                status.ok_or_else(|| "it is still running".to_owned())
            });
        }
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self) -> ExitStatus {
        let log = self.log.clone();
        eventually(&format!("the end of the process that logs to {}", log.display()), DEADLINE, || {
            self.exit_status().ok_or_else(|| "it is still running".to_owned())
        })
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).expect("it is our child");
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// A field of `/proc/PID/status`.
    pub fn status_field(&self, field: &str) -> String {
        let status = fs::read_to_string(format!("/proc/{}/status", self.id())).expect("it exists");
        let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        value.expect(field).trim().to_owned()
    }

    /// The peak resident memory, in MiB.
    pub fn peak_mib(&self) -> u64 {
        self.status_field("VmHWM").trim_end_matches(" kB").parse::<u64>().expect("a number") >> 10
    }

    /// The contents of the log file.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("the log is there and is UTF-8")
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            let skip = log.lines().count().saturating_sub(LOG_LINES);
            let end: Vec<&str> = log.lines().skip(skip).collect();
            eprintln!("--- {} ({skip} lines before)\n{}", self.log.display(), end.join("\n"));
        }
    }
}

/// Runs a short-lived command and returns its output. After [`DEADLINE`], kills the command and fails the test.
pub fn output(mut command: Command) -> Output {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?} does not start: {error}"));
    let deadline = std::time::Instant::now() + DEADLINE;
    // The output of such a command fits into the pipe buffers.
    while child.try_wait().expect("it is our child").is_none() {
        if std::time::Instant::now() > deadline {
            child.kill().expect("it is our child");
            let output = child.wait_with_output().expect("it is our child");
            panic!("{command:?} does not end: {}", String::from_utf8_lossy(&output.stderr));
        }
        pause(Duration::from_millis(10));
    }
    child.wait_with_output().expect("it is our child")
}
