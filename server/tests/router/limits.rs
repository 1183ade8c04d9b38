//! Resource limits of requests, at their real values where those are small. Also the probes of a node that rejects
//! requests.

use std::time::Duration;

use futures_util::FutureExt;
use quorate::{InitialState, NodeConfig, Work};
use quorate_store::inside::Budgets;

use super::*;
use crate::wait::until;

impl Server {
    /// The same node with the default limits.
    pub(super) fn with_default_limits(self) -> Self {
        Self { app: quorate_server::app(self.node.clone(), Limits::default()), ..self }
    }

    /// A response may have 768 KiB, decoding may take 1,920 KiB, and a watch reads 32 rows at once.
    pub(super) fn with_small_budgets(self) -> Self {
        let mut budgets = Budgets::default();
        budgets.memory_bytes = 8 << 20;
        budgets.step = Work { rows: 4, bytes: 1 << 10 };
        let options = quorate_store::inside::StoreOptions { budgets, ..Default::default() };
        Self { app: quorate_store::api::app_with_options(self.node.clone(), Limits::default(), options).0, ..self }
    }

    /// The status of a request to etcd's gateway.
    async fn gateway(&self, path: &str, body: Value) -> u16 {
        let request = Request::post(format!("/v3/{path}")).body(Body::from(body.to_string())).expect("a request");
        self.app.clone().oneshot(request).await.expect("a response").status().as_u16()
    }
}

/// A document of this length.
pub(super) fn text(len: usize) -> String {
    format!("\"{}\"", "x".repeat(len - 2))
}

fn puts(numbers: std::ops::Range<usize>) -> String {
    let puts = numbers.map(|number| json!({ "put": { "key": format!("k{number}"), "value": 0 } }));
    json!({ "then": Vec::from_iter(puts) }).to_string()
}

#[track_caller]
fn assert_too_large(response: TestResponse, words: &str) {
    let problem = response.problem(413, "too-large");
    assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains(words)), "{problem}");
    assert_ne!(problem["outcome"], "unknown");
}

#[tokio::test]
async fn the_work_budget_is_shown_and_changed_field_by_field() {
    let server = Server::start().await;
    let shown = async || {
        let limits = server.get("/cluster/limits").await.ok().json();
        ["txn_ops_max", "txn_rows_max", "txn_bytes_max"].map(|field| limits[field].as_u64().expect(field))
    };
    assert_eq!(shown().await, [128, 100_000, 128 << 20]);
    for (field, value, limits) in [
        ("txn_rows_max", 500, [128, 500, 128 << 20]),
        ("txn_bytes_max", 9_000, [128, 500, 9_000]),
        ("txn_ops_max", 64, [64, 500, 9_000]),
        ("txn_rows_max", 100_000, [64, 100_000, 9_000]),
        ("txn_bytes_max", 128 << 20, [64, 100_000, 128 << 20]),
    ] {
        assert_eq!(server.put("/cluster/limits", json!({ field: value }).to_string()).await.ok().json()[field], value);
        for wrong in [json!(0), json!(-1), json!("1")] {
            assert_eq!(server.put("/cluster/limits", json!({ field: wrong }).to_string()).await.status, 400);
        }
        assert_eq!(shown().await, limits);
    }
}

#[tokio::test]
async fn txn_over_the_work_budget_is_rejected_until_the_budget_is_raised() {
    // Nine new keys: seven rows and three bytes for each.
    for (field, work) in [("txn_rows_max", 63), ("txn_bytes_max", 27)] {
        let server = Server::start().await;
        let limit = async |work| server.put("/cluster/limits", json!({ field: work }).to_string()).await.ok();
        let send = async || {
            let request = Request::post("/txn").header("idempotency-key", "1");
            server.call(request.body(puts(0..9).into()).expect("a request")).await
        };
        limit(work - 1).await;
        let problem = send().await.not_applied(413, "too-large");
        assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains(field)), "{problem}");
        server.get("/kv/k0").await.problem(404, "key-not-found");
        limit(work).await;
        assert_eq!(send().await.ok().header("idempotency-replayed"), None);
        limit(1).await;
        assert_eq!(send().await.ok().header("idempotency-replayed"), Some("true"));
        server.post("/txn", puts(0..8)).await.ok();
    }
}

#[tokio::test]
async fn a_write_transaction_may_pass_over_ten_times_its_budget_of_deleted_keys() {
    let server = Server::start().await.with_default_limits();
    let limit = async |rows| server.put("/cluster/limits", json!({ "txn_rows_max": rows }).to_string()).await.ok();
    for first in (0..1_000).step_by(100) {
        server.post("/txn", puts(first..first + 100)).await.ok();
    }
    server.send("DELETE", "/kv?prefix=k", "").await.ok();
    let txn = json!({ "then": [{ "get": { "prefix": "k" } }, { "put": { "key": "a", "value": 0 } }] }).to_string();
    limit(100).await;
    server.post("/txn", txn.clone()).await.ok();
    limit(99).await;
    server.post("/txn", txn.clone()).await.not_applied(503, "overloaded");
    until("a retry succeeds", async || server.post("/txn", txn.clone()).await.status == 200).await;
}

#[tokio::test]
async fn memory_limit_rejects_large_responses_and_complex_requests() {
    let server = Server::start().await.with_small_budgets();
    for number in 0..8 {
        server.put(&format!("/kv/k{number}"), text(100_000)).await.ok();
    }
    let read = |limit| json!({ "then": [{ "get": { "prefix": "k", "limit": limit } }] }).to_string();
    server.post("/txn", read(7)).await.ok();
    assert_too_large(server.post("/txn", read(8)).await, "the response exceeds");
    assert_too_large(server.post("/txn", puts(0..8_000)).await, "request not applied");
    server.post("/txn", puts(0..128)).await.ok();
}

#[tokio::test]
async fn observers_whose_clients_stop_reading_delay_no_scan() {
    let server = Server::start().await.with_small_budgets();
    // More candidates than a step reads.
    for number in 0..10 {
        server.put(&format!("/kv/e/{number}"), "1").await.ok();
    }
    let observe = async || {
        let request = Request::post("/v3electionpb.Election/Observe").header("content-type", "application/grpc");
        let request = request.body(Body::from(&b"\0\0\0\0\x03\x0a\x01e"[..])).expect("a request");
        let frame = server.app.clone().oneshot(request).await.expect("a response").into_body().frame().await;
        assert!(frame.expect("a frame").expect("no error").is_data());
    };
    observe().await;
    // Each round leaves its observers one await later, until they reach their first response.
    for polls in 1..100 {
        // Several for each thread of short scans, because a scan can end before its observer has to wait.
        let mut observers = Vec::from_iter((0..40).map(|_| Box::pin(observe())));
        for _ in 0..polls {
            observers.retain_mut(|observer| observer.now_or_never().is_none());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let scan = server.post("/txn", json!({ "then": [{ "get": { "prefix": "e/" } }] }).to_string());
        tokio::time::timeout(Duration::from_secs(60), scan).await.expect("the scan gets a thread").ok();
        if observers.is_empty() {
            return;
        }
    }
    panic!("the observers get no response");
}

#[tokio::test]
async fn value_limit_is_1_mib_including_whitespace() {
    let server = Server::start().await.with_default_limits();
    server.put("/kv/a", text(1 << 20)).await.ok();
    server.put("/kv/a", text(1 << 20) + " ").await.not_applied(413, "too-large");
}

#[tokio::test]
async fn page_defaults_to_100_items_and_is_capped_at_1000_items_or_4_mib() {
    let server = Server::start().await.with_default_limits();
    let items =
        async |query: &str| server.get(&format!("/kv?{query}")).await.ok().json()["items"].as_array().map(Vec::len);
    for first in (0..1_100).step_by(100) {
        server.post("/txn", puts(first..first + 100)).await.ok();
    }
    assert_eq!((items("prefix=k").await, items("limit=1000").await), (Some(100), Some(1_000)));
    server.get("/kv?limit=1001").await.problem(400, "invalid-query");
    // An item counts with its key, and 25 bytes for its numbers.
    let quarter = (1 << 20) - 2 - 25;
    for (key, len) in [("a1", quarter), ("a2", quarter), ("a3", quarter), ("a5", 2), ("a6", 2)] {
        server.put(&format!("/kv/{key}"), text(len)).await.ok();
    }
    for (len, count) in [(quarter, 5), (quarter + 1, 4)] {
        server.put("/kv/a4", text(len)).await.ok();
        assert_eq!(items("prefix=a").await, Some(count));
    }
}

#[tokio::test]
async fn lease_ttl_ranges_from_1_to_9_billion_seconds() {
    let server = Server::start().await;
    for (ttl, status) in [(0, 400), (1, 200), (9_000_000_000_i64, 200), (9_000_000_001, 400)] {
        assert_eq!(server.post("/leases", json!({ "ttl": ttl }).to_string()).await.status, status, "{ttl}");
    }
}

#[tokio::test]
async fn the_key_of_a_watch_may_be_as_long_as_a_key() {
    let server = Server::start().await;
    for parameter in ["key", "prefix"] {
        let uri = |len| format!("/watch?{parameter}={}", "a".repeat(len));
        let longest = Request::get(uri(KEY_BYTES_MAX)).body(Body::empty()).expect("a request");
        assert_eq!(server.app.clone().oneshot(longest).await.expect("a response").status(), 200);
        server.get(&uri(KEY_BYTES_MAX + 1)).await.problem(413, "too-large");
    }
}

#[tokio::test]
async fn plain_readyz_fails_while_the_corrupt_alarm_is_raised() {
    let server = Server::start().await;
    for (action, ready) in [("ACTIVATE", 503), ("DEACTIVATE", 200)] {
        let alarm = json!({ "action": action, "memberID": 7, "alarm": "CORRUPT" });
        assert_eq!(server.gateway("maintenance/alarm", alarm).await, 200);
        for (probe, status) in [("/readyz", ready), ("/readyz?exclude=data_corruption", 200), ("/livez", 200)] {
            assert_eq!(server.get(probe).await.status, status, "{probe} after {action}");
        }
    }
}

#[tokio::test]
async fn corrupt_alarm_does_not_stop_a_long_listing_of_current_keys() {
    let server = Server::start().await;
    // More than one chunk of the response.
    let value = "x".repeat(800);
    for number in 0..200 {
        let put = json!({ "key": format!("a2V5{number:04}"), "value": value });
        assert_eq!(server.gateway("kv/put", put).await, 200);
    }
    let alarm = json!({ "action": "ACTIVATE", "memberID": 7, "alarm": "CORRUPT" });
    assert_eq!(server.gateway("maintenance/alarm", alarm).await, 200);
    let listing = server.get("/kv?limit=all").await.ok().json();
    assert_eq!(listing["items"].as_array().expect("a list").len(), 200);
    server.get("/kv?limit=all&revision=2").await.problem(500, "internal");
}

/// The leader n1, which is about to admit the learner n2.
pub(super) async fn leader_and_learner() -> (Server, Server) {
    let start = async |name: &str, initial_state| {
        let mut config = NodeConfig::in_memory(name).listen("127.0.0.1:0");
        config.initial_state = initial_state;
        let node = Node::start(config, Kv).await.expect("it starts");
        Server { app: quorate_server::app(node.clone(), LIMITS), node }
    };
    let leader = start("n1", InitialState::New).await;
    let learner = start("n2", InitialState::Existing).await;
    leader.node.ready().await.expect("it leads");
    tokio::spawn(quorate_server::admit_reserved(leader.node.clone()));
    let member = json!({ "peerURLs": [format!("http://{}", learner.node.peer_addr())], "isLearner": true });
    assert_eq!(leader.gateway("cluster/member/add", member).await, 200);
    (leader, learner)
}

#[tokio::test]
async fn plain_readyz_fails_at_a_learner_until_it_is_promoted() {
    let (leader, learner) = leader_and_learner().await;
    until("all other checks pass", async || learner.get("/readyz?exclude=non_learner").await.status == 200).await;
    let problem = learner.get("/readyz").await.problem(503, "not-ready");
    assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains("non_learner")), "{problem}");
    learner.get("/livez").await.ok();
    leader.get("/readyz").await.ok();

    until("it is promoted", async || leader.node.promote_member("n2").await.is_ok()).await;
    until("it is ready", async || learner.get("/readyz").await.status == 200).await;
}

#[tokio::test]
async fn concurrent_changes_of_different_settings_all_take_effect() {
    let server = Server::start().await;
    for (path, fields) in
        [("/cluster/history", ["keep_seconds", "keep_bytes"]), ("/cluster/limits", ["quota_bytes", "txn_rows_max"])]
    {
        let [first, second] = fields.map(|field| server.put(path, json!({ field: 2_000_000 }).to_string()));
        let (first, second) = tokio::join!(first, second);
        first.ok();
        second.ok();
        let settings = server.get(path).await.ok().json();
        assert!(fields.iter().all(|field| settings[field] == 2_000_000), "{settings}");
    }
}

#[tokio::test]
async fn history_does_not_fill_a_small_quota() {
    let server = Server::start().await;
    // A change of the age must not fix the size at its current default.
    server.put("/cluster/history", r#"{"keep_seconds": 86400}"#).await.ok();
    server.put("/cluster/limits", r#"{"quota_bytes": 20000}"#).await.ok();
    for _ in 0..50 {
        server.put("/kv/a", json!("x".repeat(900)).to_string()).await.ok();
    }
    assert_eq!(server.get("/cluster/history").await.ok().json()["keep_bytes"], 5_000);
}
