//! `/metrics` of real processes: the values track what happens to a cluster.

use std::fs;
use std::io::{Read, Write};

use e2e::{Cluster, DEADLINE, eventually, free_port, http};

/// Uses HTTP/1.0, as the test suites of some clients do.
fn scrape(port: u16) -> Result<String, String> {
    let fetch = || {
        let mut stream = http::connect(http::localhost(port), DEADLINE)?;
        let mut response = String::new();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut response).map(|_| response)
    };
    fetch().map_err(|error| error.to_string())
}

/// The sum of the series that start with this name and these labels.
fn value(port: u16, series: &str) -> Result<f64, String> {
    let page = scrape(port)?;
    let rests = page.lines().filter_map(|line| line.strip_prefix(series));
    let values = rests.filter(|rest| !rest.starts_with('_')).filter_map(|rest| rest.rsplit(' ').next()?.parse().ok());
    values.reduce(|a: f64, b| a + b).ok_or_else(|| "there is no such series".to_owned())
}

fn wait(port: u16, series: &str, holds: impl Fn(f64) -> bool) -> f64 {
    eventually(series, DEADLINE, || value(port, series).and_then(|it| holds(it).then_some(it).ok_or(format!("{it}"))))
}

/// Three nodes with timeouts that avoid elections on a busy machine, and their indexes with the leader first.
fn three_nodes(test: &str) -> (Cluster, [usize; 3]) {
    start_three(Cluster::new(test, 3))
}

fn start_three(mut cluster: Cluster) -> (Cluster, [usize; 3]) {
    cluster.flags.extend(["--election-timeout-min-ms=1500", "--election-timeout-max-ms=3000"].map(String::from));
    for index in 0..3 {
        cluster.start(index);
    }
    let leader = cluster.wait_leader();
    (cluster, [0, 1, 2].map(|after| (leader + after) % 3))
}

#[test]
fn metrics_track_writes_and_the_loss_of_leader_and_quorum() {
    let (mut cluster, order) = three_nodes("metrics-follow");
    let ports @ [leader, second, third] = order.map(|index| cluster.nodes[index].api_port);
    for key in 0..10 {
        cluster.put(order[1], &format!("k{key}"), &format!("\"{}\"", "x".repeat(100_000)));
    }
    cluster.nodes[order[1]].client().delete("k0").done().expect("it is deleted");
    for port in ports {
        wait(port, "etcd_debugging_mvcc_keys_total", |keys| keys == 9.0);
        wait(port, "etcd_mvcc_delete_total", |deletes| deletes == 1.0);
        wait(port, "etcd_mvcc_put_total", |puts| Ok(puts + 1.0) == value(port, "quorate_revision"));
        wait(port, "etcd_server_is_leader", |leads| leads == f64::from(port == leader));
        wait(port, "etcd_server_has_leader", |has| has == 1.0);
        wait(port, "etcd_server_proposals_applied_total", |index| Ok(index) == value(leader, "quorate_last_index"));
        wait(port, "etcd_network_peer_received_bytes_total", |bytes| bytes > 1e6);
        wait(port, "etcd_network_peer_round_trip_time_seconds_count", |pings| pings >= 2.0);
        wait(port, "etcd_disk_wal_fsync_duration_seconds_sum", |seconds| seconds > 0.0);
    }
    wait(leader, "etcd_network_peer_sent_bytes_total", |bytes| bytes > 2e6);
    wait(third, "etcd_network_peer_sent_bytes_total", |bytes| bytes < 1e6);
    wait(leader, "quorate_peer_matched_index", |both| Ok(both / 2.0) == value(leader, "quorate_committed_index"));
    wait(second, r#"quorate_http_requests_total{code="200",method="PUT",route="/kv/{key}"}"#, |puts| puts == 10.0);

    let of_leader = |name: &str| format!("{name}{{member=\"n{}\"", order[0] + 1);
    let rising = ["etcd_server_leader_changes_seen_total".to_owned(), of_leader("quorate_peer_failures_total")];
    let rising = rising.map(|series| (wait(third, &series, |_| true), series));
    cluster.nodes[order[0]].kill();
    for (before, series) in rising {
        wait(third, &series, |now| now > before);
    }
    wait(third, &of_leader("quorate_member_unreachable"), |mark| mark == 1.0);

    cluster.nodes[order[1]].kill();
    let mut writes = http::connect(http::localhost(third), DEADLINE).expect("it listens");
    writes.write_all(&http::request("PUT", "/kv/late", Some(b"1"))).expect("it is sent");
    wait(third, "etcd_server_proposals_pending", |writes| writes == 1.0);
    wait(third, "etcd_server_proposals_failed_total", |writes| writes == 1.0);
    for series in ["etcd_server_proposals_pending", "etcd_server_has_leader", "etcd_server_is_leader", "quorate_ready"]
    {
        wait(third, series, |value| value == 0.0);
    }
}

#[test]
fn store_size_metric_matches_the_files() {
    let cluster = Cluster::started("metrics-size", 1);
    let port = cluster.nodes[0].api_port;
    let store = cluster.nodes[0].data_dir.join("store");
    for key in 0..20 {
        cluster.put(0, &format!("k{key}"), &format!("\"{}\"", "x".repeat(1_000_000)));
    }
    // A backup commits the store.
    assert_eq!(http::get(port, "/cluster/snapshot").expect("a backup").status, 200);
    wait(port, "etcd_disk_backend_commit_duration_seconds_count", |commits| commits >= 1.0);
    let length = || {
        let files = fs::read_dir(&store).expect("it is there").flatten().filter(|file| file.file_name() != "CURRENT");
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len() as f64).sum::<f64>()
    };
    wait(port, "quorate_store_file_bytes", |bytes| bytes > 16e6 && bytes == length());
}

#[test]
fn all_listeners_share_metrics_even_before_bootstrap() {
    let mut cluster = Cluster::new("metrics-addresses", 3);
    let other = free_port();
    cluster.flags = vec![format!("--client-url=http://127.0.0.1:{other}")];
    cluster.start(0);
    wait(other, "etcd_server_has_leader", |has| has == 0.0);
    http::get(other, "/nothing").expect("a response");
    let series = r#"quorate_http_requests_total{code="404",method="GET",route="other"}"#;
    assert_eq!(value(cluster.nodes[0].api_port, series), Ok(1.0));
}

#[test]
fn every_metric_is_documented() {
    let mut cluster = Cluster::new("metrics-manual", 3);
    let archive = format!("--backup-to=file://{}", cluster.directory().path().join("archive").display());
    cluster.flags = vec![archive, "--backup-unencrypted".to_owned()];
    let (cluster, [leader, ..]) = start_three(cluster);
    wait(cluster.nodes[leader].api_port, "quorate_backup_base_timestamp_seconds", |time| time > 0.0);
    let manual = include_str!("../../../docs/src/how-to/monitoring.md");
    let page = scrape(cluster.nodes[leader].api_port).expect("a page");
    let names: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
    let missing: Vec<_> = names.iter().filter(|name| !manual.contains(&format!("`{name}`"))).collect();
    assert!(names.len() > 50 && missing.is_empty(), "{missing:?} of {names:?}");
}
