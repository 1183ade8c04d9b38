//! Runs command lines as a user types them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::{Cluster, DEADLINE, Process, eventually, output, quorate};

/// Three nodes with timeouts long enough to keep their leader while many short processes compete for the CPU.
pub fn three_nodes(test: &str) -> Cluster {
    three_nodes_with(test, |_| Vec::new())
}

/// As [`three_nodes`], with more flags, which may depend on the test's directory.
pub fn three_nodes_with(test: &str, more_flags: impl FnOnce(&Path) -> Vec<String>) -> Cluster {
    let mut cluster = Cluster::new(test, 3);
    let flags = "--heartbeat-ms 200 --election-timeout-min-ms 1200 --election-timeout-max-ms 1800";
    cluster.flags = flags.split(' ').map(str::to_owned).chain(more_flags(cluster.directory().path())).collect();
    for node in 0..3 {
        cluster.start(node);
    }
    cluster.wait_leader();
    cluster
}

/// A shell in the test's directory, in which `quorate` uses all nodes of the cluster as endpoints.
#[derive(Clone)]
pub struct Shell {
    dir: PathBuf,
    nodes: Vec<String>,
    /// Commands that run before each line.
    profile: String,
}

#[derive(Debug)]
pub struct ShellOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Shell {
    pub fn of(cluster: &Cluster) -> Self {
        let dir = cluster.directory().path().to_owned();
        symlink(quorate().get_program(), dir.join("quorate")).expect("the test's directory is writable");
        let nodes = cluster.nodes.iter().map(|node| format!("127.0.0.1:{}", node.api_port)).collect();
        Self { dir, nodes, profile: String::new() }
    }

    /// A copy of the shell that tries `node` first.
    pub fn at(&self, node: usize) -> Self {
        let mut shell = self.clone();
        shell.nodes.rotate_left(node % self.nodes.len());
        shell
    }

    /// A copy of the shell that runs `line` before each command.
    pub fn with(&self, line: &str) -> Self {
        Self { profile: format!("{}{line}\n", self.profile), ..self.clone() }
    }

    pub fn run(&self, line: &str) -> ShellOutput {
        let output = output(self.command(line));
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        ShellOutput { code: output.status.code().unwrap_or(-1), out: text(&output.stdout), err: text(&output.stderr) }
    }

    /// Asserts that the line succeeds. Returns stdout without the final newline.
    #[track_caller]
    pub fn ok(&self, line: &str) -> String {
        let run = self.run(line);
        assert_eq!(run.code, 0, "{line}: {run:?}");
        run.out.strip_suffix('\n').unwrap_or(&run.out).to_owned()
    }

    /// Asserts that the line fails with `code`, and that the last line of stderr contains `part`.
    #[track_caller]
    pub fn fails(&self, line: &str, code: i32, part: &str) {
        let run = self.run(line);
        let last = run.err.lines().last().unwrap_or_default();
        assert!(run.code == code && last.starts_with("quorate: ") && last.contains(part), "{line}: {run:?}");
    }

    /// Starts one command, with stdout and stderr going to the file `log`.
    pub fn start(&self, log: &str, command: &str) -> Process {
        Process::start(self.command(&format!("exec {command}")), &self.dir.join(log))
    }

    /// Waits until the file has at least `count` complete lines, and returns all lines.
    pub fn wait_lines(&self, file: &str, count: usize) -> Vec<String> {
        eventually(&format!("{file} has {count} lines"), DEADLINE, || {
            let text = fs::read_to_string(self.dir.join(file)).unwrap_or_default();
            if text.matches('\n').count() < count { Err(text) } else { Ok(text.lines().map(str::to_owned).collect()) }
        })
    }

    /// Waits until the line succeeds.
    pub fn wait_ok(&self, line: &str) {
        eventually(line, DEADLINE, || match self.run(line) {
            ShellOutput { code: 0, .. } => Ok(()),
            run => Err(format!("{run:?}")),
        });
    }

    fn command(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        let path = format!("{}:{}", self.dir.display(), std::env::var("PATH").unwrap_or_default());
        shell.args(["-c", &(self.profile.clone() + line)]).current_dir(&self.dir).env_clear().env("PATH", path);
        shell.env("QUORATE_API", self.nodes.join(",")).env("QUORATE_TIMEOUT", "25s");
        shell
    }
}
