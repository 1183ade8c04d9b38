//! The examples, as three processes each.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::{Child, Command};

use tempfile::TempDir;

use crate::{eventually, free_addresses, http};

/// Killed on drop.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Starts the node `n{index + 1}`, whose output goes to the file `index`.
fn spawn(example: &str, dir: &TempDir, index: usize, address: Option<&str>, peers: &[String]) -> Process {
    let test = std::env::current_exe().expect("this process has a binary");
    let binary = test.ancestors().nth(2).expect("it is in deps").join("examples").join(example);
    let members = (1..).zip(peers).map(|(number, peer)| format!("n{number}={peer}"));
    let output = File::create(dir.path().join(index.to_string())).expect("the directory is writable");
    let mut command = Command::new(binary);
    command.arg(format!("n{}", index + 1)).args(address).args(members).current_dir(dir.path()).stdout(output);
    Process(command.spawn().expect("the example is built: run `cargo test` without `--test`"))
}

#[tokio::test]
async fn scheduler_continues_on_another_node_and_repeats_no_run() {
    let dir = TempDir::new().expect("a directory");
    let peers = free_addresses::<3>(71);
    let mut processes = [0, 1, 2].map(|index| Some(spawn("scheduler", &dir, index, None, &peers)));
    let runs = |index: usize| -> Vec<u64> {
        let output = fs::read_to_string(dir.path().join(index.to_string())).expect("it was created");
        output.lines().filter_map(|line| line.strip_prefix("report ")?.parse().ok()).collect()
    };
    let first = || (0..3).find(|index| runs(*index).len() > 1);
    eventually(async || first().is_some()).await;
    let killed = first().expect("it has run the job");
    processes[killed] = None;
    let last = runs(killed).pop().expect("it has run the job");
    eventually(async || (0..3).flat_map(runs).any(|run| run > last + 1)).await;
    let all = Vec::from_iter((0..3).flat_map(runs));
    assert_eq!(BTreeSet::from_iter(&all).len(), all.len(), "{all:?}");
}

#[tokio::test]
async fn discovery_follows_settings_and_forgets_a_dead_process() {
    let dir = TempDir::new().expect("a directory");
    let addresses = free_addresses::<6>(72);
    let (apis, peers) = addresses.split_at(3);
    let mut processes = [0, 1, 2].map(|index| Some(spawn("discovery", &dir, index, Some(&apis[index]), peers)));
    let shows = async |expected: String| {
        eventually(async || http(&apis[0], "GET /directory", "").await.is_ok_and(|(_, body)| body == expected)).await;
    };
    let services = |count| String::from_iter((0..count).map(|at| format!("app/services/n{} = {}\n", at + 1, apis[at])));
    shows(services(3)).await;
    eventually(async || http(&apis[1], "PUT /kv/app/config/size", "7").await.is_ok_and(|(status, _)| status < 300))
        .await;
    processes[2] = None;
    shows(format!("app/config/size = 7\n{}", services(2))).await;
}
