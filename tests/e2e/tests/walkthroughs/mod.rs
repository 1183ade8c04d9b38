//! Runs the documented commands of the systems that Quorate can replace, and checks the documented output.
//! `docs/src/reference/dialects.md` lists the differences.

mod hraftd;
mod raftbase;
mod raftexample;
mod raftstarter;

use e2e::{DEADLINE, Process, Walkthrough, eventually, http, kv, quorate};

/// Starts a documented command line, with a variable that also enables the REST API, from which the test reads members.
fn with_api(w: &Walkthrough, name: &str, line: &str, port: u16) -> Process {
    let mut command = quorate();
    command.env("QUORATE_API_ADDR", format!("127.0.0.1:{port}"));
    w.apply_line(&mut command, line);
    w.run(name, command)
}

/// Waits until exactly these nodes are the voters and that membership is committed. Until then a change also needs a
/// majority of the old voters, and the documents stop one of them next.
fn wait_voters(api: u16, names: &[&str]) {
    eventually(&format!("{names:?} are the voters"), DEADLINE, || {
        let response = http::get(api, "/cluster/nodes")?.json();
        let nodes = response["nodes"].as_array().into_iter().flatten();
        let mut voters: Vec<_> = nodes.map(|node| (node["name"].as_str(), node["voter"].as_bool())).collect();
        voters.sort_unstable();
        let is_expected = voters.into_iter().eq(names.iter().map(|name| (Some(*name), Some(true))));
        if is_expected { Ok(()) } else { Err(response.to_string()) }
    });
    // This write follows the change in the Raft log, so its commit implies that the change is committed.
    kv::Client::new(api, DEADLINE).put("after-the-change", "1").done().expect("a healthy cluster");
}
