//! Membership changes through the REST API and the CLI, and rolling restarts.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use e2e::{
    Cluster, DEADLINE, Node, Random, Signal, TestDir, cli_ok, eventually, http, kv, run_cli, start_node, wait_voters,
};
use serde_json::json;

fn peer(node: &Node) -> String {
    format!("127.0.0.1:{}", node.peer_port)
}

#[test]
fn cli_adds_promotes_and_removes_members() {
    let directory = TestDir::new("members-cli");
    let mut nodes: Vec<_> = (1..=4).map(|number| Node::new(&format!("n{number}"), &directory)).collect();
    start_node(&mut nodes[0], &[]);
    nodes[0].wait_ready();
    nodes[0].client().put("a", "1").done().expect("a healthy cluster");

    // One node joins by itself, and one waits to be added.
    let first = peer(&nodes[0]);
    start_node(&mut nodes[1], &["--join", &first]);
    wait_voters(&nodes[0], &["n1", "n2"]);
    start_node(&mut nodes[2], &["--initial-cluster-state", "existing"]);
    let printed = cli_ok(&nodes[1], &format!("member add n3 {}", peer(&nodes[2])));
    assert!(printed.starts_with("added n3 ("), "{printed}");
    wait_voters(&nodes[0], &["n1", "n2", "n3"]);
    for node in &mut nodes[..3] {
        node.wait_ready();
        let found = node.client().get("a", false).done().expect("a healthy cluster").found;
        assert_eq!(found.expect("it was written").value, "1");
    }
    let (_, list, _) = run_cli(&nodes[2], "member list");
    assert_eq!(list.lines().count(), 4, "{list}");
    assert!(list.starts_with("ID") && list.contains(&peer(&nodes[1])), "{list}");

    // Leadership is transferred to the named node.
    let printed = cli_ok(&nodes[0], "leader transfer n3");
    assert!(printed.starts_with("the leader is now n3 ("), "{printed}");
    eventually("n3 leads", DEADLINE, || {
        if nodes[0].nodes()?.with_status("leader").contains("n3") { Ok(()) } else { Err("it does not yet".to_owned()) }
    });

    // A node that was added with --learner is promoted only on request.
    start_node(&mut nodes[3], &["--initial-cluster-state", "existing"]);
    cli_ok(&nodes[0], &format!("member add n4 {} --learner", peer(&nodes[3])));
    eventually("n4 learns", DEADLINE, || {
        if nodes[0].nodes()?.with_status("learner").contains("n4") { Ok(()) } else { Err("it does not yet".to_owned()) }
    });
    cli_ok(&nodes[0], "member promote n4");
    wait_voters(&nodes[0], &["n1", "n2", "n3", "n4"]);

    // The leader is removed, then another node. Both exit and log why, also after a restart.
    for gone in [2, 3] {
        let name = nodes[gone].name.clone();
        cli_ok(&nodes[0], &format!("member remove {name}"));
        assert_eq!(nodes[gone].wait_exit().code(), Some(5), "{name} was removed");
        start_node(&mut nodes[gone], &["--initial-cluster-state", "existing"]);
        assert_eq!(nodes[gone].wait_exit().code(), Some(5), "{name} must exit with 5: it was removed");
        let log = std::fs::read_to_string(&nodes[gone].log).expect("it logged");
        assert!(log.contains("removed"), "{log}");
    }
    wait_voters(&nodes[0], &["n1", "n2"]);
    nodes[1].client().put("b", "2").done().expect("two of two are there");
}

/// Until the other nodes notice that the leader hangs, they forward the request to it.
#[test]
fn a_leader_that_hangs_is_removed_by_its_name_through_another_node() {
    let mut cluster = Cluster::started("members-hung", 3);
    let leader = cluster.wait_leader();
    let name = cluster.nodes[leader].name.clone();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.nodes[leader].process().signal(Signal::STOP);
    let (code, printed, why) = run_cli(&cluster.nodes[others[0]], &format!("member remove {name}"));
    cluster.nodes[leader].process().signal(Signal::CONT);
    assert_eq!((code, &*why), (0, ""), "at the first attempt");
    assert!(printed.contains(&name), "{printed}");
    let mut left = others.map(|index| cluster.nodes[index].name.clone());
    left.sort();
    wait_voters(&cluster.nodes[others[0]], &[&left[0], &left[1]]);
    assert_eq!(cluster.nodes[leader].wait_exit().code(), Some(5), "{name} was removed");
}

#[test]
fn invalid_membership_changes_are_rejected_with_a_reason() {
    let cluster = Cluster::started("members-rejected", 3);
    let node = &cluster.nodes[0];
    let mut client = http::Client::new(node.api_port, Duration::from_secs(10));
    let mut rejected = |method: &str, path: &str, body: Option<&str>, status: u16, problem: &str| {
        eventually(&format!("{method} {path}"), DEADLINE, || {
            let response =
                client.send(method, path, body.map(str::as_bytes)).map_err(|failure| format!("{failure:?}"))?;
            let got = (response.status, response.problem());
            if got == (status, Some(problem.to_owned())) {
                assert_eq!(response.json()["outcome"], "not-applied", "{}", response.text());
                assert!(response.json()["detail"].as_str().is_some_and(|detail| detail.len() > 10));
                Ok(())
            } else {
                Err(format!("{got:?} {}", response.text()))
            }
        });
    };
    rejected("DELETE", "/cluster/nodes/n9", None, 404, "member-not-found");
    rejected("POST", "/cluster/nodes/n9/promote", None, 404, "member-not-found");
    rejected("POST", "/cluster/leader", Some(r#"{"to": "n9"}"#), 404, "member-not-found");
    rejected("POST", "/cluster/nodes/n2/promote", None, 409, "conflict");
    let unreachable = format!(r#"{{"name": "n4", "peer_addrs": ["127.0.0.1:{}"]}}"#, e2e::free_port());
    rejected("POST", "/cluster/nodes", Some(&unreachable), 503, "unreachable");
    for member in &cluster.nodes {
        let taken = format!(r#"{{"name": "{}", "peer_addrs": ["{}"]}}"#, member.name, peer(member));
        rejected("POST", "/cluster/nodes", Some(&taken), 409, "conflict");
    }

    let (code, stdout, stderr) = run_cli(node, "member remove n9");
    assert_eq!((code, stdout.as_str(), stderr.lines().count()), (1, "", 1), "{stderr}");
    assert!(stderr.contains("n9") && stderr.contains("404"), "{stderr}");
    let (code, _, stderr) = {
        let nowhere = Node::new("nowhere", cluster.directory());
        run_cli(&nowhere, "member list")
    };
    assert!(code == 1 && stderr.contains("cannot connect") && stderr.contains("--api"), "{code} {stderr}");
}

#[test]
fn a_removal_that_would_lose_the_quorum_is_rejected() {
    let mut cluster = Cluster::started("members-quorum", 3);
    let leader = cluster.wait_leader();
    let dead = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    cluster.nodes[dead].kill();
    let remove = format!("/cluster/nodes/{}", cluster.nodes[other].name);
    let mut client = http::Client::new(cluster.nodes[leader].api_port, Duration::from_secs(10));
    // Send the request immediately, before the leader has noticed that the other node is dead.
    let response = client.send("DELETE", &remove, None).expect("the leader responds");
    assert_eq!(
        (response.status, response.problem().as_deref()),
        (409, Some("would-lose-quorum")),
        "{}",
        response.text()
    );
    // The dead node can be removed: both remaining voters are healthy.
    let gone = cluster.nodes[dead].name.clone();
    cli_ok(&cluster.nodes[leader], &format!("member remove {gone}"));
    let names = [cluster.nodes[leader].name.clone(), cluster.nodes[other].name.clone()];
    let mut names: Vec<_> = names.iter().map(String::as_str).collect();
    names.sort_unstable();
    wait_voters(&cluster.nodes[leader], &names);
}

#[test]
fn joining_node_uses_the_etags_of_its_cluster() {
    let cluster = Cluster::started("members-etags", 1);
    cluster.put(0, "a", "1");
    let read = http::get(cluster.nodes[0].api_port, "/kv/a").expect("the node responds");
    let tag = read.header("etag").expect("every read has one");

    // Requests that arrive before the node is a member wait until it is one.
    let mut joiner = Node::new("n2", cluster.directory());
    start_node(&mut joiner, &["--join", &peer(&cluster.nodes[0])]);
    let mut client = http::Client::new(joiner.api_port, DEADLINE);
    let response = eventually("the new node responds", DEADLINE, || {
        match client.put_with("/kv/a", ("If-None-Match", tag), b"2") {
            Ok(response) if response.status != 503 => Ok(response),
            failed => Err(format!("{failed:?}")),
        }
    });
    assert_eq!(response.status, 412, "the key has the tag {tag}: {}", response.text());
    assert_eq!(response.header("etag"), Some(tag));
}

/// Writes until the test ends, retrying each failed write once. Returns the writes that failed twice.
fn write_until_stopped(ports: &[u16], number: u64, stop: &AtomicBool, written: &AtomicU64) -> Vec<String> {
    let mut clients: Vec<_> = ports.iter().map(|port| kv::Client::new(*port, Duration::from_secs(10))).collect();
    let mut failures = Vec::new();
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        let key = format!("{number}-{count}");
        let via = Random::new(number << 32 | count).below(clients.len());
        let next = (via + 1) % clients.len();
        let first = clients[via].put(&key, "1").done();
        let result = first.or_else(|first| clients[next].put(&key, "1").done().map_err(|second| (first, second)));
        match result {
            Ok(_) => written.fetch_add(1, Ordering::Relaxed),
            Err((first, second)) => {
                failures.push(format!("{key}: {first} at {via}, then {second} at {next}"));
                0
            }
        };
        count += 1;
    }
    failures
}

#[test]
fn a_rolling_restart_fails_no_write_of_a_client_that_retries_once() {
    let mut cluster = Cluster::started("members-rolling", 3);
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.api_port).collect();
    let stop = AtomicBool::new(false);
    let written = AtomicU64::new(0);
    let failures: Vec<String> = thread::scope(|scope| {
        let writers: Vec<_> = (0..4)
            .map(|number| {
                scope.spawn({
                    let ports = &ports;
                    let stop = &stop;
                    let written = &written;
                    move || write_until_stopped(ports, number, stop, written)
                })
            })
            .collect();
        for round in 0..2 {
            for index in 0..3 {
                let before = written.load(Ordering::Relaxed);
                assert_eq!(cluster.nodes[index].stop(Signal::TERM).code(), Some(0), "round {round}");
                cluster.start(index);
                cluster.nodes[index].wait_ready();
                cluster.wait_leader();
                eventually("writes continue", DEADLINE, || {
                    if written.load(Ordering::Relaxed) > before + 20 { Ok(()) } else { Err("too few".to_owned()) }
                });
            }
        }
        stop.store(true, Ordering::Relaxed);
        writers.into_iter().flat_map(|writer| writer.join().expect("it does not panic")).collect()
    });
    let written = written.into_inner();
    println!("six restarts under load: {written} writes, {} failed at both tries", failures.len());
    assert!(failures.is_empty(), "{failures:#?}");
    let read = cluster.nodes[0].client().get("0-0", false).done().expect("a healthy cluster");
    assert!(read.found.is_some() && read.revision >= written, "{read:?} after {written} writes");
}

#[test]
fn id_reserved_by_member_add_survives_failover_and_goes_to_the_joiner() {
    let post = |node: &Node, path: &str, body: serde_json::Value| {
        let mut client = http::Client::new(node.api_port, DEADLINE);
        let response = client.send("POST", &format!("/v3/{path}"), Some(body.to_string().as_bytes()));
        response.expect("the node runs").json()
    };
    let mut cluster = Cluster::started("members-reserved", 3);
    let leader = cluster.wait_leader();
    let mut new = Node::new("n4", cluster.directory());
    let add = json!({ "peerURLs": [format!("http://{}", peer(&new))], "isLearner": true });
    let id = json!({ "ID": post(&cluster.nodes[leader], "cluster/member/add", add)["member"]["ID"] });
    cluster.nodes[leader].kill();

    start_node(&mut new, &["--initial-cluster-state", "existing"]);
    let status = eventually("it is a member", DEADLINE, || {
        let status = http::Client::new(new.api_port, DEADLINE).send("POST", "/v3/maintenance/status", Some(b"{}"));
        let status = status.map_err(|error| format!("{error:?}"))?.json();
        status.get("error").map(ToString::to_string).map_or(Ok(status), Err)
    });
    assert_eq!((&status["header"]["member_id"], &status["isLearner"]), (&id["ID"], &json!(true)));
    let put = || post(&new, "kv/put", json!({ "key": "YQ==" }));
    assert_eq!(put()["message"], "etcdserver: rpc not supported for learner");
    let other = &cluster.nodes[(leader + 1) % 3];
    let succeeded = |response: serde_json::Value| response.get("error").map_or(Ok(()), |error| Err(error.to_string()));
    eventually("it is promoted", DEADLINE, || succeeded(post(other, "cluster/member/promote", id.clone())));
    eventually("it accepts writes", DEADLINE, || succeeded(put()));
    new.wait_ready();
    assert_eq!(post(other, "cluster/member/remove", id.clone())["members"].as_array().map(Vec::len), Some(3));
    assert_eq!(new.wait_exit().code(), Some(5));
    assert_eq!(post(other, "cluster/member/remove", id)["message"], "etcdserver: member not found");
}
