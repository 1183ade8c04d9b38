//! A node with a slow disk joins, and receives a snapshot that is large for that disk.
//!
//! Run it with `cargo test -p e2e-tests --release slow_disk:: -- --ignored --nocapture`. `E2E_DATA_MIB` sets the size
//! of the state (default: 1024), and `E2E_DISK_MIB_PER_S` the speed of the disk (default: 20).

use std::time::{Duration, Instant};

use e2e::{Node, SlowDisk, TestDir, eventually, start_node, wait_voters};

/// Larger than a snapshot chunk, so that values are split.
const VALUE_BYTES: u64 = 300 << 10;

fn env_number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

#[test]
#[ignore = "takes minutes; see the file's documentation"]
fn large_snapshot_is_installed_on_a_slow_disk() {
    let mib = env_number("E2E_DATA_MIB", 1024);
    let mib_per_s = env_number("E2E_DISK_MIB_PER_S", 20);
    let directory = TestDir::new("slow-disk");
    let mut nodes = [Node::new("n1", &directory), Node::new("n2", &directory)];
    let Some(_disk) = SlowDisk::mount(&nodes[1].data_dir, 2 * mib + 512, mib_per_s) else { return };
    nodes[1].data_dir.push("data");
    start_node(&mut nodes[0], &[]);
    nodes[0].wait_ready();
    let keys = (mib << 20) / VALUE_BYTES;
    let padding = "v".repeat(VALUE_BYTES as usize - 8);
    let value = |key: u64| format!("\"{key:06}{padding}\"");
    let mut client = nodes[0].client();
    for key in 0..keys {
        let put = || client.put(&format!("k{key:06}"), &value(key)).done();
        eventually("a write", Duration::from_secs(60), put);
    }

    let started = Instant::now();
    let first = format!("127.0.0.1:{}", nodes[0].peer_port);
    start_node(&mut nodes[1], &["--join", &first]);
    // The node is promoted once it has the whole state. The disk writes more than that: some pages twice, and the WAL.
    let within = Duration::from_secs(60 + 4 * mib / mib_per_s);
    eventually("n2 has the state", within, || match nodes[1].client().get("k000000", true).done()?.found {
        Some(_) => Ok(()),
        None => Err("it has not".to_owned()),
    });
    wait_voters(&nodes[0], &["n1", "n2"]);
    println!("{mib} MiB joined over {mib_per_s} MiB/s in {:.0?}", started.elapsed());
    let mut client = nodes[1].client();
    for key in (0..keys).step_by(37).chain([keys - 1]) {
        // The node may vote before it has the last entries. A linearizable read waits for them; a stale read does not.
        let read = || client.get(&format!("k{key:06}"), false).done();
        let found = eventually("a read", within, read).found;
        assert!(found.expect("it has all").value == value(key), "the node has a wrong value of key {key}");
    }
    for node in &mut nodes {
        let log = node.process().log();
        let logged: Vec<&str> = log.lines().filter(|line| line.contains("a snapshot")).collect();
        println!("{}:\n{}", node.name, logged.join("\n"));
        let count = |what: &str| logged.iter().filter(|line| line.contains(what)).count();
        assert!(count("is on its way") > 0 && count("is complete") == 1 && count("given up") == 0, "{}", node.name);
    }
}
