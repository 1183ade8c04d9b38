//! Operator commands, run through the CLI against a live cluster, and checks of the resulting membership.

use std::process::Command;

use crate::{DEADLINE, Node, NodesResponse, eventually, http, output, quorate};

/// Runs `quorate` with `args` against the node's API. Returns the exit code, stdout and stderr.
pub fn run_cli(node: &Node, args: &str) -> (i32, String, String) {
    let mut command = quorate();
    command.args(args.split_whitespace()).args(["--api", &format!("127.0.0.1:{}", node.api_port)]);
    let output = output(command);
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    (output.status.code().expect("it was not killed"), text(output.stdout), text(output.stderr))
}

/// Like [`run_cli`], but retries until success, since another change may still be in progress. Returns stdout.
pub fn cli_ok(node: &Node, args: &str) -> String {
    eventually(args, DEADLINE, || match run_cli(node, args) {
        (0, stdout, stderr) => {
            assert_eq!(stderr, "");
            Ok(stdout)
        }
        (code, _, stderr) => {
            assert!(code == 1 && stderr.starts_with("quorate: ") && stderr.lines().count() == 1, "{code} {stderr}");
            Err(stderr)
        }
    })
}

/// Starts a node without `--initial-cluster`, adding `flags` to the common flags.
pub fn start_node(node: &mut Node, flags: &[&str]) {
    let mut command: Command = quorate();
    command.args(["--name", &node.name, "--api-addr", &format!("127.0.0.1:{}", node.api_port)]);
    command.args(["--peer-url", &format!("127.0.0.1:{}", node.peer_port), "--data-dir"]).arg(&node.data_dir);
    node.start({
        command.args(flags);
        command
    });
}

/// Waits until the node reports exactly these members, all as voters. A new voter is already listed during the joint
/// configuration, which also needs a quorum of the old voters, so this waits for its end.
pub fn wait_voters(node: &Node, names: &[&str]) -> NodesResponse {
    eventually(&format!("{} says that {names:?} vote", node.name), DEADLINE, || {
        let nodes = node.nodes()?;
        let mut seen: Vec<_> = nodes.nodes.iter().map(|node| (node.name.as_str(), node.voter)).collect();
        seen.sort_unstable();
        let health = http::get(node.api_port, "/cluster/health")?;
        let is_joint = health.text().contains("A change of the voters is in progress");
        if !is_joint && seen.into_iter().eq(names.iter().map(|name| (*name, true))) {
            Ok(nodes)
        } else {
            Err(format!("{nodes:?}"))
        }
    })
}
