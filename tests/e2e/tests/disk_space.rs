//! A running node reclaims disk space, and reports its sizes as etcd does.

use std::fs;
use std::ops::RangeInclusive;

use e2e::{Cluster, DEADLINE, Node, eventually, http};
use serde_json::{Value, json};

const MB: u64 = 1_000_000;

fn call(node: &Node, method: &str, path: &str, body: &Value) -> Value {
    let mut client = http::Client::new(node.api_port, DEADLINE);
    let response = client.send(method, path, Some(body.to_string().as_bytes())).expect("a response");
    assert_eq!(response.status, 200, "{path}: {}", response.text());
    response.json()
}

fn number(text: &Value) -> u64 {
    text.as_str().and_then(|text| text.parse().ok()).expect("a number as a string")
}

fn status(node: &Node) -> Value {
    call(node, "POST", "/v3/maintenance/status", &json!({}))
}

fn defragment(node: &Node) {
    call(node, "POST", "/v3/maintenance/defragment", &json!({}));
}

/// Waits until the store's files, `dbSize` and `dbSizeInUse` have these sizes in MB, or up to 10% plus 2 MB more.
fn wait_for_sizes(node: &Node, expected: [u64; 3]) {
    wait_for_sizes_in(node, expected.map(|least| least..=least * 11 / 10 + 2));
}

fn wait_for_sizes_in(node: &Node, expected: [RangeInclusive<u64>; 3]) {
    eventually(&format!("the sizes are {expected:?}"), 3 * DEADLINE, || {
        let files = fs::read_dir(node.data_dir.join("store")).expect("a store").flatten();
        let bytes = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        let status = status(node);
        let sizes = [bytes, number(&status["dbSize"]), number(&status["dbSizeInUse"])].map(|bytes| bytes / MB);
        let is_near = sizes.iter().zip(&expected).all(|(size, range)| range.contains(size));
        is_near.then_some(()).ok_or(format!("{sizes:?}"))
    });
}

/// Commits `values` values of 1 MB, overwrites all but every tenth, so that no value file is all garbage, and compacts
/// the history.
fn with_garbage(test: &str, values: u64) -> Cluster {
    let cluster = Cluster::started(test, 1);
    let node = &cluster.nodes[0];
    let value = format!("\"{}\"", "x".repeat(MB as usize));
    for key in 0..values {
        cluster.put(0, &format!("k{key:03}"), &value);
    }
    defragment(node);
    wait_for_sizes(node, [values; 3]);
    call(node, "PUT", "/cluster/history", &json!({"keep_seconds": 0}));
    for key in (0..values).filter(|key| key % 10 > 0) {
        cluster.put(0, &format!("k{key:03}"), "0");
    }
    // A compaction keeps the value that its own revision replaced.
    cluster.put(0, "last", "0");
    call(node, "POST", "/v3/kv/compaction", &json!({"revision": status(node)["header"]["revision"]}));
    cluster
}

#[test]
fn much_garbage_is_reclaimed_without_a_request() {
    let cluster = with_garbage("space-by-itself", 100);
    // A rewrite starts at 64 MiB (67 MB) of garbage, which a commit in the middle of the compaction can reach.
    // The rest of the 90 MB is then too little for a second rewrite.
    wait_for_sizes_in(&cluster.nodes[0], [10..=35, 10..=35, 10..=35]);
}

#[test]
fn little_garbage_is_reported_and_stays_until_a_defragmentation() {
    let cluster = with_garbage("space-defragment", 40);
    let node = &cluster.nodes[0];
    wait_for_sizes(node, [40, 40, 4]);
    defragment(node);
    assert!(number(&status(node)["dbSize"]) < 7 * MB);
    wait_for_sizes(node, [4; 3]);
}
