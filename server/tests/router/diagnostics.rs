//! Usage by prefix, and the diagnostics of a router without a request log.

use quorate::Consistency;
use serde_json::{Value, json};

use crate::Server;

/// The accounting overhead of a key, in addition to the bytes of the key and its value.
const ROW: i64 = 64;

fn row(prefix: &str, keys: i64, bytes: i64, history_bytes: i64, growth_bytes: i64) -> Value {
    json!({ "prefix": prefix, "keys": keys, "bytes": bytes,
            "history_bytes": history_bytes, "growth_bytes": growth_bytes })
}

async fn start_history(server: &Server) {
    server.get("/kv?revision=now").await.ok();
}

#[tokio::test]
async fn usage_counts_the_growth_and_the_history_of_plain_writes() {
    let server = Server::start().await;
    for key in ["big/1", "big/2", "top"] {
        server.put(&format!("/kv/{key}"), "1").await.ok();
    }
    server.get("/cluster/usage").await.ok();
    server.put("/kv/big/1", "2").await.ok();
    server.put("/kv/%1B/x/y", "3").await.ok();
    let usage = server.get("/cluster/usage").await.ok().json();
    let rows =
        [row("%1B/", 1, ROW + 6, 0, ROW + 6), row("big/", 2, 2 * (ROW + 6), ROW + 6, 0), row("", 1, ROW + 4, 0, 0)];
    assert_eq!((&usage["prefixes"], &usage["exact"], &usage["revision"]), (&json!(rows), &json!(true), &json!(5)));
    let below = server.get("/cluster/usage?prefix=%1B/").await.ok().json();
    assert_eq!(below["prefixes"], json!([row("%1B/x/", 1, ROW + 6, 0, ROW + 6)]));
}

#[tokio::test]
async fn usage_with_history_counts_value_growth_and_deletions() {
    let server = Server::start().await;
    start_history(&server).await;
    for key in ["grows/1", "gone/1"] {
        server.put(&format!("/kv/{key}"), "1").await.ok();
    }
    server.get("/cluster/usage").await.ok();
    for (key, value) in [("grows/1", "11"), ("grows/1", "11111"), ("queue/1", "1")] {
        server.put(&format!("/kv/{key}"), value).await.ok();
    }
    for key in ["queue/1", "gone/1"] {
        server.delete(&format!("/kv/{key}")).await.ok();
    }
    let usage = server.get("/cluster/usage").await.ok().json();
    let rows = [
        row("grows/", 1, ROW + 12, 2 * ROW + 17, 4),
        row("queue/", 0, 0, ROW + 8, 0),
        row("gone/", 0, 0, ROW + 7, -ROW - 7),
    ];
    assert_eq!((&usage["prefixes"], &usage["exact"]), (&json!(rows), &json!(true)));
}

#[tokio::test]
async fn usage_lists_the_largest_prefixes_and_sums_the_rest() {
    let server = Server::start().await;
    start_history(&server).await;
    for number in 0..30 {
        for key in [format!("{number:02}/a"), format!("{number:02}/a"), format!("{number:02}")] {
            server.put(&format!("/kv/{key}"), if number == 7 { "111" } else { "1" }).await.ok();
        }
    }
    let view = server.node.read(Consistency::Linearizable).await.expect("it leads");
    let [few, all] =
        [2, 100].map(|max| view.query(|state| quorate_kv::prefix_usage(state, b"", 0, max)).expect("in memory"));
    assert_eq!((&few.prefixes[..], all.prefixes.len(), all.others), (&all.prefixes[..2], 31, None));
    assert_eq!(few.prefixes[1].0, b"07/");
    let others = few.others.expect("there are more");
    assert_eq!((others.keys, others.history_bytes), (29, 29 * (ROW.unsigned_abs() + 5)));
}

#[tokio::test]
async fn router_without_a_request_log_reports_no_clients_or_writers() {
    let server = Server::start().await;
    server.put("/kv/a", "1").await.ok();
    let slow = server.get("/cluster/slow").await.ok().json();
    assert_eq!(slow, json!({ "threshold_ms": 0, "requests": [], "missing": [] }));
    assert_eq!(server.get("/cluster/clients").await.ok().json()["clients"], json!([]));
    let why = "it came through a node that does not remember writers (n1)";
    assert_eq!(
        server.get("/cluster/writers?key=a").await.ok().json(),
        json!({ "writers": [], "unknown": [{ "revision": 1, "why": why }], "missing": [], "deleted": false })
    );
    let future = server.get("/cluster/writers?revisions=+9,").await.ok().json();
    assert_eq!(future["unknown"][0]["why"], "the store has no such revision: it is at 1");
    server.get("/cluster/log-level").await.problem(404, "not-found");
}

#[tokio::test]
async fn invalid_diagnostics_queries_are_rejected() {
    let server = Server::start().await;
    let many = format!("writers?revisions={}1", "1,".repeat(1000));
    let lists = ["writers?revisions=", "writers?revisions=1,x", "writers?revisions=0", &many];
    for target in ["slow?a", "clients?a", "usage?key=a", "writers", "writers?key=a&revisions=1"].iter().chain(&lists) {
        server.get(&format!("/cluster/{target}")).await.problem(400, "invalid-query");
    }
    server.get("/cluster/writers?key=").await.problem(400, "invalid-key");
    server.get("/cluster/writers?key=a").await.problem(404, "key-not-found");
    for body in ["", "{}", r#"{"level": "loud"}"#, r#"{"level": "info", "for": 1}"#] {
        server.put("/cluster/log-level", body).await.not_applied(400, "invalid-request");
    }
}
