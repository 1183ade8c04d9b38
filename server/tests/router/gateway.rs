//! etcd's services through the JSON gateway: locks, elections, alarms, limits.

use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use http_body_util::BodyExt;
use quorate::{Node, NodeConfig};
use quorate_kv::{Kv, Limits};
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::limits::leader_and_learner;
use crate::wait::until;

/// `q`, and the keys `q/1` to `q/3`.
const NAME: &str = "cQ==";
const KEYS: [&str; 3] = ["cS8x", "cS8y", "cS8z"];

struct Gateway(Router);

impl Gateway {
    /// With the leases 1 to 3.
    async fn start() -> Self {
        let node = Node::start(NodeConfig::in_memory("n1"), Kv).await.expect("it starts");
        node.ready().await.expect("it leads");
        let gateway = Self(quorate_server::app(node, Limits::default()));
        for id in 1..=3 {
            assert_eq!(gateway.post("lease/grant", json!({ "ID": id, "TTL": 600 })).await["TTL"], "600");
        }
        gateway
    }

    async fn send(&self, method: &str, path: &str, body: impl ToString) -> Response {
        let request = Request::builder().method(method).uri(path).body(Body::from(body.to_string()));
        self.0.clone().oneshot(request.expect("a request")).await.expect("a response")
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        next(&mut self.send("POST", &format!("/v3/{path}"), body).await).await
    }

    async fn lock(&self, lease: u8) -> Value {
        self.post("lock/lock", json!({ "name": NAME, "lease": lease })).await
    }

    /// Waits until the queue has `count` keys. `waiter` must not finish meanwhile.
    async fn until_queued(&self, count: &str, waiter: impl Future<Output = Value>) {
        let queued = async {
            let queue = json!({ "key": "cS8=", "range_end": "cTA=" });
            until("the queue gets that long", async || self.post("kv/range", queue.clone()).await["count"] == count)
                .await;
            // The key is readable before the waiter has received the response to its write.
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        tokio::select! {
            biased;
            response = waiter => panic!("it did not wait: {response}"),
            () = queued => {}
        }
    }
}

async fn next(response: &mut Response) -> Value {
    let frame = response.body_mut().frame().await.expect("it goes on").expect("no error");
    serde_json::from_slice(frame.data_ref().expect("data")).expect("one object in each chunk")
}

#[tokio::test]
async fn lock_passes_to_the_next_remaining_waiter() {
    let gateway = Gateway::start().await;
    assert_eq!(gateway.lock(1).await["key"], KEYS[0]);
    assert_eq!(gateway.lock(1).await["key"], KEYS[0], "a holder may lock again");
    let mut second = Box::pin(gateway.lock(2));
    let mut third = pin!(gateway.lock(3));
    gateway.until_queued("2", &mut second).await;
    gateway.until_queued("3", &mut third).await;
    drop(second);
    gateway.until_queued("2", &mut third).await;
    gateway.post("lock/unlock", json!({ "key": KEYS[0] })).await;
    assert_eq!(third.await["key"], KEYS[2]);

    let mut late = pin!(gateway.lock(1));
    gateway.until_queued("2", &mut late).await;
    gateway.post("lease/revoke", json!({ "ID": 1 })).await;
    assert_eq!(late.await["message"], "mutex: session is expired");
}

/// Kubernetes relies on this to leave a node that is partitioned.
#[tokio::test]
async fn a_watch_that_requires_a_leader_ends_when_the_quorum_is_lost() {
    let (first, second) = leader_and_learner().await;
    until("it is promoted", async || first.node.promote_member("n2").await.is_ok()).await;
    let create = json!({ "create_request": { "key": NAME } }).to_string();
    let request = Request::post("/v3/watch").header("hasleader", "true").body(Body::from(create));
    let mut watch = first.app.clone().oneshot(request.expect("a request")).await.expect("a response");
    assert_eq!(next(&mut watch).await["result"]["created"], true);

    second.node.stop().await.expect("it stops");
    let last = tokio::time::timeout(Duration::from_secs(60), next(&mut watch)).await.expect("the watch ends");
    assert_eq!(last["error"]["message"], "etcdserver: no leader", "{last}");
}

#[tokio::test]
async fn an_observer_sees_every_leader_and_every_value() {
    let gateway = Gateway::start().await;
    assert_eq!(gateway.post("election/leader", json!({ "name": NAME })).await["message"], "election: no leader");
    let campaign = |lease: u8, value: &str| {
        gateway.post("election/campaign", json!({ "name": NAME, "lease": lease, "value": value }))
    };
    let first = json!({ "leader": campaign(1, "AAAA").await["leader"], "value": "BBBB" });
    let mut observer = gateway.send("POST", "/v3/election/observe", json!({ "name": NAME })).await;
    assert_eq!(next(&mut observer).await["result"]["kv"]["value"], "AAAA");
    let mut second = pin!(campaign(2, "CCCC"));
    gateway.until_queued("2", &mut second).await;
    gateway.post("election/proclaim", first.clone()).await;
    gateway.post("election/resign", first.clone()).await;
    assert_eq!(second.await["leader"]["key"], KEYS[1]);
    assert_eq!(gateway.post("election/proclaim", first).await["message"], "election: not leader");
    for value in ["BBBB", "CCCC"] {
        assert_eq!(next(&mut observer).await["result"]["kv"]["value"], value);
    }
}

#[tokio::test]
async fn rejected_watcher_consumes_no_id() {
    let gateway = Gateway::start().await;
    let too_long = "cXFx".repeat(quorate_kv::KEY_BYTES_MAX / 3 + 1);
    let requests = [NAME, &too_long, NAME].map(|key| json!({ "create_request": { "key": key } }).to_string());
    let mut watch = gateway.send("POST", "/v3/watch", requests.concat()).await;
    for id in [Value::Null, json!("-1"), json!("1")] {
        assert_eq!(next(&mut watch).await["result"]["watch_id"], id);
    }
}

#[tokio::test]
async fn watch_outlives_its_request_body_and_reports_compaction() {
    let gateway = Gateway::start().await;
    let from = |start: u8| {
        gateway.send("POST", "/v3/watch", json!({ "create_request": { "key": NAME, "start_revision": start } }))
    };
    let mut watch = from(0).await;
    assert_eq!(next(&mut watch).await["result"]["created"], true);
    for revision in ["2", "3"] {
        gateway.post("kv/put", json!({ "key": NAME })).await;
        assert_eq!(next(&mut watch).await["result"]["events"][0]["kv"]["mod_revision"], revision);
    }
    gateway.post("kv/compaction", json!({ "revision": 3, "physical": true })).await;
    let mut late = from(2).await;
    assert_eq!(next(&mut late).await["result"]["created"], true);
    assert_eq!(next(&mut late).await["result"]["compact_revision"], "3");
}

/// The revision of each of the next events, and whether it has a previous value.
async fn previous_values(watch: &mut Response, count: usize) -> Vec<(String, bool)> {
    let mut found = Vec::new();
    while found.len() < count {
        let response = tokio::time::timeout(Duration::from_secs(60), next(watch)).await.expect("a response");
        for event in response["result"]["events"].as_array().expect("events") {
            let revision = event["kv"]["mod_revision"].as_str().expect("a revision");
            found.push((revision.to_owned(), event.get("prev_kv").is_some()));
        }
    }
    found
}

#[tokio::test]
async fn only_a_watcher_created_after_a_compaction_lacks_previous_values_at_that_revision() {
    let gateway = Gateway::start().await;
    let open = async |start: u8| {
        let create = json!({ "key": KEYS[0], "range_end": KEYS[2], "start_revision": start, "prev_kv": true });
        let mut watch = gateway.send("POST", "/v3/watch", json!({ "create_request": create })).await;
        assert_eq!(next(&mut watch).await["result"]["created"], true);
        watch
    };
    let put = |key: &str| json!({ "request_put": { "key": key } });
    gateway.post("kv/txn", json!({ "success": [put(KEYS[0]), put(KEYS[1])] })).await;
    let live = open(0).await;
    let future = open(3).await;
    let delete = json!({ "request_delete_range": { "key": KEYS[1] } });
    gateway.post("kv/txn", json!({ "success": [put(KEYS[0]), delete] })).await;
    let resumed = open(3).await;
    gateway.post("kv/compaction", json!({ "revision": 3, "physical": true })).await;
    let late = open(3).await;
    gateway.post("kv/put", json!({ "key": KEYS[0] })).await;

    // No client has read an event before the compaction.
    for (mut watch, has_previous) in [(live, true), (future, true), (resumed, true), (late, false)] {
        let expected = [("3", has_previous), ("3", has_previous), ("4", true)].map(|(at, has)| (at.to_owned(), has));
        assert_eq!(previous_values(&mut watch, 3).await, expected);
    }
}

#[tokio::test]
async fn a_missing_key_is_reported_before_a_missing_lease_only_in_a_transaction() {
    let gateway = Gateway::start().await;
    let put = json!({ "key": NAME, "lease": 9, "ignore_value": true });
    let txn = json!({ "success": [{ "request_put": put }] });
    assert_eq!(gateway.post("kv/txn", txn).await["message"], "etcdserver: key not found");
    assert_eq!(gateway.post("kv/put", put).await["message"], "etcdserver: requested lease not found");
}

#[tokio::test]
async fn quota_and_txn_limits_apply_to_every_api() {
    let gateway = Gateway::start().await;
    let long = json!({ "success": vec![json!({ "request_range": { "key": NAME } }); 129] });
    assert_eq!(gateway.post("kv/txn", long.clone()).await["code"], 3);
    gateway.send("PUT", "/cluster/limits", json!({ "quota_bytes": 10, "txn_ops_max": 129 })).await;
    assert_eq!(gateway.post("kv/txn", long).await["succeeded"], true);

    assert!(gateway.send("PUT", "/kv/a", 1).await.status().is_success());
    assert_eq!(gateway.send("PUT", "/kv/a", 1).await.status(), 507);
    assert_eq!(
        gateway.post("kv/put", json!({ "key": NAME })).await["message"],
        "etcdserver: mvcc: database space exceeded"
    );
    assert_eq!(gateway.post("maintenance/alarm", json!({})).await["alarms"][0]["alarm"], "NOSPACE");
    assert_eq!(next(&mut gateway.send("GET", "/health", "").await).await["reason"], "ALARM NOSPACE");
    assert_eq!(gateway.send("GET", "/health?exclude=NOSPACE", "").await.status(), 200);
    gateway.send("PUT", "/cluster/limits", json!({ "quota_bytes": 0 })).await;
    assert_eq!(gateway.send("GET", "/health", "").await.status(), 200);
}

/// The log encodes these puts differently, but each API must report the quota in one way.
#[tokio::test]
async fn full_quota_rejects_every_kind_of_put_and_allows_a_delete() {
    const FULL: &str = "etcdserver: mvcc: database space exceeded";
    let node = Node::start(NodeConfig::in_memory("n1"), Kv).await.expect("it starts");
    node.ready().await.expect("it leads");
    let server = crate::Server { app: quorate_server::app(node.clone(), Limits::default()), node };
    let gateway = Gateway(server.app.clone());
    server.put("/cluster/limits", r#"{"quota_bytes": 10}"#).await.ok();
    let revision = server.put("/kv/q", "1").await.ok().json()["revision"].as_u64().expect("a revision");

    let mut problems = Vec::new();
    for (content_type, value) in [("application/json", "2"), ("application/octet-stream", "not JSON")] {
        let response = server.send_with("PUT", "/kv/q", &[("content-type", content_type)], value).await;
        assert_eq!(response.header("retry-after"), Some("1"));
        problems.push(response.not_applied(507, "disk-full"));
    }
    assert_eq!(problems[0], problems[1]);
    assert!(problems[0]["detail"].to_string().contains("the store has reached its quota"), "{}", problems[0]);
    for prev_kv in [false, true] {
        let put = json!({ "key": NAME, "value": "Mg==", "prev_kv": prev_kv });
        let mut response = gateway.send("POST", "/v3/kv/put", put).await;
        assert_eq!(response.status(), 429);
        assert_eq!(next(&mut response).await, json!({ "error": FULL, "code": 8, "message": FULL }));
    }

    assert_eq!(server.get("/kv/q").await.ok().text(), "1");
    assert_eq!(server.delete("/kv/q").await.ok().json(), json!({ "revision": revision + 1, "deleted": true }));
}

#[tokio::test]
async fn probes_support_verbose_exclude_and_named_checks() {
    let gateway = Gateway::start().await;
    let body = gateway.send("GET", "/readyz?verbose", "").await.into_body().collect().await.expect("a body");
    assert!(body.to_bytes().starts_with(b"[+]serializable_read ok\n"));
    gateway.post("maintenance/alarm", json!({ "action": "ACTIVATE", "alarm": "CORRUPT" })).await;
    for (path, status) in [
        ("/readyz?verbose", 503),
        ("/readyz?verbose&exclude=data_corruption", 200),
        ("/readyz/data_corruption", 503),
        ("/readyz/linearizable_read", 200),
        ("/livez?verbose=true", 200),
        ("/livez/linearizable_read", 404),
    ] {
        assert_eq!(gateway.send("GET", path, "").await.status(), status, "{path}");
    }
}

#[tokio::test]
async fn bad_requests_get_the_errors_of_the_gateway() {
    let gateway = Gateway::start().await;
    for (path, body, status, expected) in [
        ("/v3/kv/put", "", 400, "key is not provided"),
        ("/v3beta/kv/put", "key=a", 400, "not valid JSON"),
        ("/v3/kv/put", r#"{"key": "a b"}"#, 400, "base64"),
        ("/v3/kv/put", &" ".repeat(4 << 20), 429, "at most"),
        ("/v3/lease/revoke", r#"{"ID": "9"}"#, 404, "lease not found"),
        ("/v3/election/resign", "{}", 500, "must be provided"),
        ("/v3/auth/authenticate", "{}", 400, "not enabled"),
        ("/v3/kv/other", "{}", 404, "Not Found"),
    ] {
        let mut response = gateway.send("POST", path, body).await;
        let message = next(&mut response).await["message"].to_string();
        assert!(response.status() == status && message.contains(expected), "{path}: {} {message}", response.status());
    }
}
