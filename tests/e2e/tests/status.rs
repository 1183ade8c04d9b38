//! `quorate status`, `/cluster/health` and the health metrics, with real processes.

use std::fs;
use std::time::Duration;

use e2e::{Cluster, DEADLINE, Node, Signal, eventually, http, run_cli};
use serde_json::Value;

/// Waits until `quorate ARGS` exits with `code` and prints all `parts`.
fn wait_cli(node: &Node, args: &str, code: i32, parts: &[&str]) -> String {
    eventually(&format!("{args} at {} says {parts:?}", node.name), DEADLINE, || {
        let (ended, stdout, stderr) = run_cli(node, args);
        let text = stdout + &stderr;
        if ended == code && parts.iter().all(|part| text.contains(part)) {
            Ok(text)
        } else {
            Err(format!("exit code {ended}:\n{text}"))
        }
    })
}

fn health(node: &Node, code: i32) -> Value {
    serde_json::from_str(&wait_cli(node, "status -o json", code, &["verdict"])).expect("it is JSON")
}

fn metric(node: &Node, name: &str) -> u64 {
    let page = http::get(node.api_port, "/metrics").expect("a page");
    let value = page.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no {name} in {}", page.text()))
}

fn wait_for_metric(node: &Node, name: &str, value: u64) {
    eventually(name, DEADLINE, || {
        Some(metric(node, name)).filter(|it| *it != value).map_or(Ok(()), |it| Err(it.to_string()))
    });
}

#[test]
fn status_degrades_as_nodes_hang_and_die() {
    let mut cluster = Cluster::started("status-three", 3);
    cluster.put(0, "a", "1");
    for node in &cluster.nodes {
        wait_cli(node, "status", 0, &["healthy: All 3 members work", "To upgrade    safe", "1 of 3 voters"]);
        wait_for_metric(node, "quorate_health", 0);
    }
    wait_cli(&cluster.nodes[0], "status n9", 20, &["the members are n1, n2, n3"]);

    let leader = cluster.wait_leader();
    let hung = (leader + 1) % 3;
    let last = (leader + 2) % 3;
    let name = cluster.nodes[hung].name.clone();
    cluster.nodes[hung].process().signal(Signal::STOP);
    for _ in 0..5 {
        cluster.put(leader, "a", "2");
    }
    // The hung node is the first endpoint.
    let both = format!("status --api 127.0.0.1:{}", cluster.nodes[hung].api_port);
    wait_cli(
        &cluster.nodes[last],
        &both,
        11,
        &[&format!("at risk: {name} does not respond"), "To upgrade    not safe"],
    );
    eventually("its lag is known", DEADLINE, || {
        let member = health(&cluster.nodes[last], 11)["members"][hung].clone();
        let lags = member["role"] == "unreachable" && member["lag_entries"].as_u64().is_some_and(|lag| lag >= 5);
        if lags { Ok(()) } else { Err(member.to_string()) }
    });
    cluster.nodes[hung].process().signal(Signal::CONT);

    let healthy = health(&cluster.nodes[last], 0);
    assert_eq!(healthy["members"][leader]["if_stopped"]["safe"], true, "{healthy:#}");
    cluster.nodes[leader].kill();
    cluster.put(last, "a", "3");
    wait_cli(
        &cluster.nodes[last],
        &format!("status {name}"),
        11,
        &[&format!("To stop {name}    not safe"), "One more failure"],
    );
    wait_for_metric(&cluster.nodes[last], "quorate_health", 2);

    cluster.nodes[hung].kill();
    wait_cli(&cluster.nodes[last], "status", 12, &["down: There is no quorum", "reaches 1 of 3 voters", "Next: Start"]);
    wait_for_metric(&cluster.nodes[last], "quorate_health", 3);
    cluster.nodes[last].kill();
    wait_cli(&cluster.nodes[last], "status", 12, &["start the nodes"]);
}

#[test]
fn every_node_reports_the_last_backup_after_a_restart() {
    let mut cluster = Cluster::started("status-backup", 3);
    cluster.put(0, "a", "1");
    assert_eq!(metric(&cluster.nodes[0], "quorate_last_backup_timestamp_seconds"), 0);
    let file = cluster.directory().path().join("backup");
    wait_cli(&cluster.nodes[1], &format!("backup {}", file.display()), 0, &[]);
    for node in &mut cluster.nodes[..3] {
        node.kill();
    }
    for index in 0..3 {
        cluster.start(index);
    }
    for node in &cluster.nodes {
        wait_cli(node, "status", 0, &[" ago: 2", "at revision 1, from n2"]);
        assert!(metric(node, "quorate_last_backup_timestamp_seconds") > 1_700_000_000);
    }
    let history = http::get(cluster.nodes[0].api_port, "/cluster/history").expect("a response").json();
    assert!(history["revision"] == 1 && history["begins"] == 1, "{history}");
}

#[test]
fn status_and_metrics_follow_the_archive() {
    let mut cluster = Cluster::new("status-archive", 1);
    // A file in place of the parent directory makes every upload fail.
    let parent = cluster.directory().path().join("mount");
    fs::write(&parent, "").expect("the directory is writable");
    let url = format!("file://{}/archive", parent.display());
    cluster.flags = vec![format!("--backup-to={url}"), "--backup-unencrypted".into(), "--backup-interval=100ms".into()];
    cluster.start(0);
    cluster.nodes[0].wait_ready();
    assert!(cluster.nodes[0].process().log().contains("continuous backup is on, but NOT ENCRYPTED"));
    cluster.put(0, "a", "1");
    let node = &cluster.nodes[0];
    wait_cli(node, "status", 0, &["The leader, n1, cannot ", "lacks the writes of the last"]);
    assert!(metric(node, "quorate_backup_failures_total") > 0);

    fs::remove_file(&parent).expect("it is there");
    fs::create_dir_all(parent.join("archive")).expect("the directory is writable");
    let text = wait_cli(node, "status", 0, &[&format!("{url}, not encrypted; every write is archived")]);
    assert!(!text.contains("No backup is known"), "{text}");
    let archive = health(node, 0)["archive"].clone();
    assert!(archive["url"] == url && archive["error"].is_null() && archive["newest_base"].is_object(), "{archive}");
    assert!(metric(node, "quorate_backup_uploaded_bytes_total") > 0);
    assert!(metric(node, "quorate_backup_base_timestamp_seconds") > 1_700_000_000);
    let page = http::get(node.api_port, "/metrics").expect("a page");
    assert!(page.text().contains("\nquorate_backup_lag_seconds 0"), "{}", page.text());

    let password = cluster.directory().path().join("password");
    fs::write(&password, "top secret").expect("the directory is writable");
    let password = password.display();
    wait_cli(node, &format!("user add alice --new-password-file {password}"), 0, &[]);
    wait_cli(node, &format!("auth enable --password-file {password}"), 0, &[]);
    wait_cli(node, &format!("status --user root --password-file {password}"), 0, &[&url]);
    let text = wait_cli(node, &format!("status -o json --user alice --password-file {password}"), 0, &["lag_seconds"]);
    assert!(!text.contains("file://"), "{text}");
}

#[test]
fn status_names_a_member_without_continuous_backup() {
    let mut cluster = Cluster::new("status-archive-partial", 3);
    cluster.start(2);
    let url = format!("file://{}", cluster.directory().path().join("archive").display());
    cluster.flags = vec![format!("--backup-to={url}"), "--backup-unencrypted".into()];
    cluster.start(0);
    cluster.start(1);
    for node in &cluster.nodes {
        wait_cli(
            node,
            "status",
            10,
            &["degraded: Continuous backup is not configured on n3", &url, "To upgrade    safe"],
        );
    }
    let page = http::get(cluster.nodes[2].api_port, "/metrics").expect("a page");
    assert!(!page.text().contains("quorate_backup_"), "{}", page.text());
}

#[test]
fn status_does_not_vouch_for_the_archive_without_a_leader() {
    let mut cluster = Cluster::new("status-archive-leaderless", 3);
    let url = format!("file://{}", cluster.directory().path().join("archive").display());
    cluster.flags = vec![format!("--backup-to={url}"), "--backup-unencrypted".into(), "--backup-interval=100ms".into()];
    for index in 0..3 {
        cluster.start(index);
    }
    wait_cli(&cluster.nodes[0], "status", 0, &["every write is archived"]);
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let text = wait_cli(&cluster.nodes[0], "status", 12, &["There is no quorum", &url]);
    assert!(!text.contains("every write is archived"), "{text}");
}

#[test]
fn a_single_node_is_healthy_until_its_quota_is_reached() {
    let cluster = Cluster::started("status-single", 1);
    let node = &cluster.nodes[0];
    wait_cli(node, "status", 0, &["healthy: The only node works", "no second copy", "To stop n1    not safe"]);
    assert_eq!(wait_cli(node, "status -o raw", 0, &[]), "healthy\n");
    let disk = health(node, 0)["members"][0]["disk"].clone();
    assert_eq!(disk["total_bytes"], metric(node, "quorate_disk_total_bytes"));
    assert!(disk["data_bytes"].as_u64() > Some(0) && metric(node, "quorate_disk_free_bytes") > 0, "{disk}");

    let mut client = http::Client::new(node.api_port, Duration::from_secs(10));
    let mut send =
        |method, target, body: &str| client.send(method, target, Some(body.as_bytes())).expect("a response").status;
    assert_eq!(send("POST", "/v3/maintenance/snapshot", "{}"), 200);
    wait_cli(node, "status", 0, &["from n1", "the writes since the last backup are lost"]);
    assert_eq!(send("PUT", "/kv/a", "1"), 200);
    assert_eq!(send("PUT", "/cluster/limits", r#"{"quota_bytes": 10}"#), 200);
    wait_cli(node, "status", 12, &["of its quota of 10 B: puts are rejected"]);
    assert_eq!(send("PUT", "/kv/a", "2"), 507);
}

#[test]
fn every_node_reports_the_loss_of_two_disks() {
    let mut cluster = Cluster::started("status-wiped", 3);
    cluster.put(1, "a", "1");
    wait_cli(&cluster.nodes[1], "status", 0, &["All 3 members work"]);
    let wipe = |cluster: &mut Cluster| {
        for index in [0, 2] {
            cluster.nodes[index].kill();
            std::fs::remove_dir_all(&cluster.nodes[index].data_dir).expect("it can be removed");
        }
        for index in [0, 2] {
            cluster.start(index);
        }
    };
    let lost = ["the data of n1 and n3 is lost", "The majority is lost"];
    wipe(&mut cluster);
    wait_cli(&cluster.nodes[1], "status", 12, &lost);
    wait_cli(&cluster.nodes[0], "status", 12, &["n1 is not a member"]);
    let all = format!("status --api 127.0.0.1:{},127.0.0.1:{}", cluster.nodes[0].api_port, cluster.nodes[2].api_port);
    wait_cli(&cluster.nodes[1], &all, 12, &lost);

    // Without the survivor, the wiped nodes bootstrap an empty cluster.
    cluster.nodes[1].kill();
    wipe(&mut cluster);
    wait_cli(&cluster.nodes[0], "status", 11, &["two voters"]);
    cluster.start(1);
    wait_cli(&cluster.nodes[1], "status", 12, &lost);
    let (_, stdout, _) = eventually("n1 finds the other cluster", DEADLINE, || {
        Some(run_cli(&cluster.nodes[0], "status")).filter(|it| it.1.contains("another cluster")).ok_or_else(String::new)
    });
    assert!(stdout.lines().nth(1).is_some_and(|next| next.contains("Several clusters instead of one")), "{stdout}");
}
