//! A test cluster and its nodes.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::binary::quorate;
use crate::directory::TestDir;
use crate::eventually::{DEADLINE, eventually};
use crate::process::{Process, Signal};
use crate::{http, kv, ports};

/// One member, as `/cluster/nodes` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the API's names")]
pub struct Member {
    pub id: String,
    pub name: String,
    pub status: String,
    pub voter: bool,
}

/// The response of `/cluster/nodes`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the API's names")]
pub struct NodesResponse {
    pub cluster_id: String,
    pub node_id: String,
    pub term: u64,
    pub leader: Option<String>,
    pub nodes: Vec<Member>,
}

impl NodesResponse {
    /// The names of the members with this status.
    pub fn with_status(&self, status: &str) -> BTreeSet<&str> {
        self.nodes.iter().filter(|node| node.status == status).map(|node| node.name.as_str()).collect()
    }

    fn parse(body: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_else(|| panic!("not a string: {value}")).to_owned();
        let nodes = body["nodes"].as_array().expect("nodes is a list").iter().map(|node| Member {
            id: text(&node["id"]),
            name: text(&node["name"]),
            status: text(&node["status"]),
            voter: node["voter"].as_bool().expect("voter is true or false"),
        });
        Self {
            cluster_id: text(&body["cluster_id"]),
            node_id: text(&body["node_id"]),
            term: body["term"].as_u64().expect("the term is a number"),
            leader: body["leader"].as_str().map(str::to_owned),
            nodes: nodes.collect(),
        }
    }
}

/// One node: its addresses and files, and its process while it runs.
#[derive(Debug)]
pub struct Node {
    /// The member name.
    pub name: String,
    /// The client API port.
    pub api_port: u16,
    /// The peer port.
    pub peer_port: u16,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The log file, shared by all restarts.
    pub log: PathBuf,
    process: Option<Process>,
}

impl Node {
    /// Creates a stopped node with its own ports and data directory.
    pub fn new(name: &str, directory: &TestDir) -> Self {
        Self {
            name: name.to_owned(),
            api_port: ports::free_port(),
            peer_port: ports::free_port(),
            data_dir: directory.path().join(name),
            log: directory.path().join(format!("{name}.log")),
            process: None,
        }
    }

    /// Whether the node was started and neither killed nor waited for.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// The node's process.
    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().unwrap_or_else(|| panic!("{} is not running", self.name))
    }

    /// Starts `command` as this node.
    pub fn start(&mut self, command: Command) {
        assert!(self.process.is_none(), "{} is running", self.name);
        self.process = Some(Process::start(command, &self.log));
    }

    /// Like `start`, but stderr goes to `stderr` and not to the log.
    pub fn start_into(&mut self, command: Command, stderr: Stdio) {
        assert!(self.process.is_none(), "{} is running", self.name);
        self.process = Some(Process::start_into(command, &self.log, stderr));
    }

    /// `kill -9`.
    pub fn kill(&mut self) {
        self.process().kill();
        self.process = None;
    }

    /// Sends a terminating signal and waits for the process to exit.
    pub fn stop(&mut self, signal: Signal) -> ExitStatus {
        self.process().signal(signal);
        let status = self.process().wait();
        self.process = None;
        status
    }

    /// Waits for the process to exit without a signal, and returns the exit status.
    pub fn wait_exit(&mut self) -> ExitStatus {
        let status = self.process().wait();
        self.process = None;
        status
    }

    /// A client of the node's key-value API.
    pub fn client(&self) -> kv::Client {
        kv::Client::new(self.api_port, Duration::from_secs(10))
    }

    /// The cluster as this node reports it.
    ///
    /// # Errors
    /// If the request fails.
    pub fn nodes(&self) -> Result<NodesResponse, String> {
        let response = http::get(self.api_port, "/cluster/nodes")?;
        if response.status != 200 {
            return Err(format!("{} {}", response.status, response.text()));
        }
        Ok(NodesResponse::parse(&response.json()))
    }

    /// How many requests wait for memory of this kind, according to `/metrics`.
    pub fn waiting_for_memory(&self, kind: &str) -> u64 {
        let metrics = http::get(self.api_port, "/metrics").expect("a response");
        let series = format!("quorate_memory_waiting_requests{{kind=\"{kind}\"}} ");
        let value = metrics.text().lines().find_map(|line| line.strip_prefix(&series)?.parse().ok());
        value.expect("the series exists")
    }

    /// Waits until `/readyz` is ok.
    pub fn wait_ready(&mut self) {
        let what = format!("{} is ready", self.name);
        eventually(&what, DEADLINE, || {
            if let Some(status) = self.process().exit_status() {
                panic!("{} has ended: {status}", self.name);
            }
            let response = http::get(self.api_port, "/readyz")?;
            if response.status == 200 { Ok(()) } else { Err(response.text().to_owned()) }
        });
    }
}

/// A static cluster of nodes n1, n2, …; none is running at first.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes.
    pub nodes: Vec<Node>,
    /// Flags passed to every node.
    pub flags: Vec<String>,
    directory: TestDir,
}

impl Cluster {
    /// A cluster of `size` nodes for a test.
    pub fn new(test: &str, size: usize) -> Self {
        let directory = TestDir::new(test);
        let nodes = (1..=size).map(|number| Node::new(&format!("n{number}"), &directory)).collect();
        Self { nodes, flags: Vec::new(), directory }
    }

    /// Starts a cluster of `size` nodes and waits for a leader.
    pub fn started(test: &str, size: usize) -> Self {
        let mut cluster = Self::new(test, size);
        for index in 0..size {
            cluster.start(index);
        }
        cluster.wait_leader();
        cluster
    }

    /// Starts a single node with this memory limit.
    pub fn with_memory_limit(test: &str, mib: u64) -> Self {
        let mut cluster = Self::new(test, 1);
        cluster.flags = vec!["--memory-limit-mib".to_owned(), mib.to_string()];
        cluster.start(0);
        cluster.wait_leader();
        cluster
    }

    /// The test's temporary directory.
    pub fn directory(&self) -> &TestDir {
        &self.directory
    }

    /// The command that runs a node.
    pub fn command(&self, index: usize) -> Command {
        let mut command = quorate();
        self.add_flags(&mut command, index);
        command
    }

    /// Adds a node's flags to a wrapper command, such as strace.
    pub fn add_flags(&self, command: &mut Command, index: usize) {
        let members = self.nodes.iter().map(|node| format!("{}=http://127.0.0.1:{}", node.name, node.peer_port));
        let node = &self.nodes[index];
        command.args(["--name", &node.name, "--api-addr", &format!("127.0.0.1:{}", node.api_port)]);
        command.args(["--peer-url", &format!("http://127.0.0.1:{}", node.peer_port), "--data-dir"]);
        command.arg(&node.data_dir).args(["--initial-cluster", &members.collect::<Vec<_>>().join(",")]);
        command.args(&self.flags);
    }

    /// Starts a node.
    pub fn start(&mut self, index: usize) {
        let command = self.command(index);
        self.nodes[index].start(command);
    }

    /// Starts a node that may open at most `files` files.
    pub fn start_with_fd_limit(&mut self, index: usize, files: u32) {
        let quorate = self.command(index);
        let mut limited = Command::new("sh");
        limited.args(["-c", &format!("ulimit -n {files} && exec \"$0\" \"$@\"")]);
        limited.arg(quorate.get_program()).args(quorate.get_args());
        limited.envs(quorate.get_envs().filter_map(|(name, value)| Some((name, value?))));
        self.nodes[index].start(limited);
    }

    /// Indexes of the nodes that were started and not stopped.
    pub fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|index| self.nodes[*index].is_started()).collect()
    }

    /// Waits until [`Self::leader`] succeeds, and returns the leader's index.
    pub fn wait_leader(&self) -> usize {
        eventually("the running nodes agree on a leader", DEADLINE, || self.leader())
    }

    /// The leader's index, if all running nodes agree that one of them leads and the others follow.
    ///
    /// # Errors
    /// The response of a node that disagrees.
    pub fn leader(&self) -> Result<usize, String> {
        let running = self.running();
        let mut agreed = None;
        for &index in &running {
            let nodes = self.nodes[index].nodes().map_err(|error| format!("{}: {error}", self.nodes[index].name))?;
            let leaders = nodes.with_status("leader");
            let leader = running.iter().copied().find(|other| leaders.contains(self.nodes[*other].name.as_str()));
            let followers = nodes.with_status("follower");
            let follows = |other: &usize| followers.contains(self.nodes[*other].name.as_str());
            let is_agreed = leaders.len() == 1
                && running.iter().filter(|other| Some(**other) != leader).all(follows)
                && nodes.nodes.len() == self.nodes.len()
                && *agreed.get_or_insert((leader, nodes.leader.clone())) == (leader, nodes.leader.clone());
            if leader.is_none() || !is_agreed {
                return Err(format!("{} says {nodes:?}; agreed until then: {agreed:?}", self.nodes[index].name));
            }
        }
        agreed.and_then(|(leader, _)| leader).ok_or_else(|| "no node is running".to_owned())
    }

    /// Writes through a node, retrying until success. The value may be written more than once.
    pub fn put(&self, via: usize, key: &str, value: &str) -> kv::Put {
        let mut client = self.nodes[via].client();
        let what = format!("a write through {}", self.nodes[via].name);
        eventually(&what, DEADLINE, || client.put(key, value).done())
    }

    /// Lists all keys through a node, retrying until success.
    pub fn list(&self, via: usize) -> kv::ReadResult<Vec<kv::KvItem>> {
        let mut client = self.nodes[via].client();
        let what = format!("a list through {}", self.nodes[via].name);
        eventually(&what, DEADLINE, || client.list("", false).done())
    }
}
