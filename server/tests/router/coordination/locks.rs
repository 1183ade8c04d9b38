use tokio::task::JoinHandle;

use super::*;

impl Server {
    /// Sends a request in the background.
    fn spawn_post(&self, key: &'static str, uri: &'static str, body: Value) -> JoinHandle<TestResponse> {
        let server = Self { node: self.node.clone(), app: self.app.clone() };
        tokio::spawn(async move {
            match key {
                "" => server.post(uri, body.to_string()).await,
                key => server.idempotent(key, "POST", uri, &body.to_string()).await,
            }
        })
    }

    /// Requests the lock `a` through etcd's API, in the background.
    fn spawn_etcd_lock(&self, lease: &str) -> JoinHandle<StatusCode> {
        let body = json!({ "name": "YQ==", "lease": i64::from_str_radix(lease, 16).expect("a lease id").to_string() });
        let request = Request::post("/v3/lock/lock").body(Body::from(body.to_string())).expect("a request");
        let response = self.app.clone().oneshot(request);
        tokio::spawn(async move { response.await.expect("a response").status() })
    }

    /// Requests the lock `a`, and waits until the queue has `waiting` waiters.
    async fn queue(&self, key: &'static str, body: Value, waiting: u8) -> JoinHandle<TestResponse> {
        let waiter = self.spawn_post(key, "/locks/a", body);
        self.until("/locks/a", "waiting", json!(waiting)).await;
        waiter
    }

    async fn release(&self, held: &Value) -> Value {
        let uri = format!("/locks/{}?token={}", held["name"].as_str().expect("a name"), held["token"]);
        self.delete(&uri).await.ok().json()["released"].clone()
    }

    async fn until_leases_are(&self, count: usize) {
        let leases = async || self.get("/leases?limit=5").await.json()["leases"].as_array().expect("a list").len();
        until("no lease is left over", async || leases().await == count).await;
    }
}

async fn response_of<T>(waiter: JoinHandle<T>) -> T {
    tokio::time::timeout(DEADLINE, waiter).await.expect("a response").expect("it does not panic")
}

#[tokio::test]
async fn lock_is_granted_in_fifo_order_and_fences_the_old_holder() {
    let server = Server::start().await;
    let first = server.post_ok("/locks/a", json!({ "ttl": 600, "holder": "one" })).await;
    let lease = server.new_lease(500).await;
    let second = server.queue("", json!({ "lease": lease }), 1).await;
    let third = server.queue("", json!({ "wait": 600 }), 2).await;
    let holder = json!({ "key": first["key"], "lease": first["lease"], "token": first["token"], "holder": "one" });
    assert_eq!(server.get("/locks/a").await.ok().json()["holder"], holder);
    assert_eq!(server.release(&json!({ "name": "a", "token": 3 })).await, false, "that is a waiter");

    assert_eq!(server.release(&first).await, true);
    let second = response_of(second).await.ok().json();
    assert_eq!((&second["lease"], &second["ttl"], &second["token"]), (&json!(lease), &json!(500), &json!(3)));
    assert_eq!((server.release(&first).await, third.is_finished()), (json!(false), false));
    for (held, may_write) in [(&first, false), (&second, true)] {
        let fenced = json!({ "if": [{ "key": held["key"], "create_revision": held["token"] }] });
        assert_eq!(server.post_ok("/txn", fenced).await["succeeded"], may_write);
    }
    server.delete(&format!("/leases/{lease}")).await.ok();
    let third = response_of(third).await.ok().json();
    assert_eq!((&third["ttl"], &third["token"], server.release(&third).await), (&json!(60), &json!(4), json!(true)));
    assert_eq!(server.get("/locks/a").await.ok().json()["holder"], Value::Null);
}

#[tokio::test]
async fn abandoned_wait_leaves_no_lock_key_or_lease_behind() {
    let server = Server::start().await;
    server.post_ok("/locks/a", json!({ "ttl": 600, "holder": "the backup", "wait": 0 })).await;
    let lease = server.new_lease(600).await;
    for body in [json!({ "wait": 0 }), json!({ "wait": 0.05 }), json!({ "wait": 0.05, "lease": lease })] {
        assert_detail(&server.post("/locks/a", body.to_string()).await.not_applied(409, "locked"), "the backup");
        assert_eq!(server.get("/locks/a").await.json()["waiting"], 0);
    }
    for (key, body) in [
        ("", json!({ "ttl": 600 })),
        ("", json!({ "lease": lease })),
        ("k", json!({ "ttl": 600 })),
        ("l", json!({ "lease": lease })),
    ] {
        server.queue(key, body, 1).await.abort();
        server.until("/locks/a", "waiting", json!(0)).await;
    }
    server.until_leases_are(2).await;
    let waiter = server.queue("", json!({ "lease": lease }), 1).await;
    server.delete(&format!("/leases/{lease}")).await.ok();
    assert_detail(&response_of(waiter).await.not_applied(404, "lease-not-found"), "lost its place");
}

#[tokio::test]
async fn waiter_outlives_its_ttl_but_a_held_lock_expires() {
    let server = Server::start().await;
    server.post_ok("/locks/a", json!({ "ttl": 5 })).await;
    assert_eq!(server.post_ok("/locks/a", json!({ "ttl": 3 })).await["token"], 3);
}

#[tokio::test]
async fn retry_keeps_its_queue_position_when_the_first_request_is_cancelled() {
    let server = Server::start().await;
    let first = server.post_ok("/locks/a", json!({ "ttl": 600 })).await;
    let abandoned = server.queue("k", json!({ "ttl": 600 }), 1).await;
    let later = server.queue("", json!({ "ttl": 600 }), 2).await;
    // The two requests share state only through the store.
    let other = Server { node: server.node.clone(), app: quorate_server::app(server.node.clone(), LIMITS) };
    let retry = other.spawn_post("k", "/locks/a", json!({ "ttl": 600 }));
    server.until("/locks/a", "revision", json!(5)).await;
    abandoned.abort();
    // This request is abandoned later, so once it is gone the first one has also tried to leave.
    server.queue("marker", json!({ "ttl": 600 }), 3).await.abort();
    server.until("/locks/a", "waiting", json!(2)).await;
    server.until_leases_are(3).await;

    server.release(&first).await;
    let held = response_of(retry).await.ok();
    assert_eq!((&held.json()["token"], held.header("idempotency-replayed")), (&json!(3), Some("true")));
    let again = response_of(server.spawn_post("k", "/locks/a", json!({ "ttl": 600 }))).await.ok();
    assert_eq!((again.text(), later.is_finished()), (held.text(), false));
    response_of(server.spawn_post("k", "/locks/a", json!({ "ttl": 5 })))
        .await
        .not_applied(422, "idempotency-key-reused");
    for _ in 0..2 {
        assert_eq!(server.idempotent("r", "DELETE", "/locks/a?token=3", "").await.ok().json()["released"], true);
    }
    server.release(&response_of(later).await.ok().json()).await;
    let anew = response_of(server.spawn_post("k", "/locks/a", json!({ "ttl": 600 }))).await.ok();
    assert!(anew.json()["token"].as_u64() > Some(4) && anew.header("idempotency-replayed").is_none());
}

#[tokio::test]
async fn retry_immediately_renews_the_inherited_lease() {
    let server = Server::start().await;
    server.post_ok("/locks/a", json!({ "ttl": 3000 })).await;
    let _first = server.queue("k", json!({ "ttl": 3000 }), 1).await;
    tokio::time::sleep(Duration::from_secs(4)).await;
    let _retry = server.spawn_post("k", "/locks/a", json!({ "ttl": 3000 }));
    // The holder's lease is as old as the first request's. The retry grants a lease of its own and revokes it.
    let is_renewed = async || match server.get("/leases?limit=5").await.json()["leases"].as_array().map(Vec::as_slice) {
        Some([a, b]) => a["remaining"].as_i64().zip(b["remaining"].as_i64()).is_some_and(|(a, b)| a.abs_diff(b) >= 3),
        _ => false,
    };
    until("it is renewed", is_renewed).await;
}

#[tokio::test]
async fn a_lock_does_not_wait_for_longer_names_or_for_documents() {
    let server = Server::start().await;
    let puts = (0..100).map(|n| json!({ "put": { "key": format!("a/0/{n}"), "value": n } }));
    server.post_ok("/txn", json!({ "then": Vec::from_iter(puts) })).await;
    server.put("/kv/a/1", "1").await.ok();
    for name in ["a/b/c", "a/b", "a/", "a", "a%20%FF"] {
        let path = format!("/locks/{name}");
        let held = server.post_ok(&path, json!({ "wait": 0 })).await;
        let shown = server.get(&path).await.ok().json();
        assert_eq!(
            (&shown["name"], &shown["holder"]["key"], &shown["waiting"]),
            (&json!(name), &held["key"], &json!(0))
        );
    }
    server.post("/locks/a%2Fb", r#"{"wait": 0}"#).await.not_applied(409, "locked");
    assert_eq!(server.release(&json!({ "name": "a", "token": 3 })).await, false, "that is the document");
}

#[tokio::test]
async fn rest_and_etcd_locks_exclude_each_other() {
    let server = Server::start().await;
    let held = server.post("/locks/a", "").await.ok().json();
    let etcd = Request::post("/v3/lock/lock").body(Body::from(r#"{"name": "YQ=="}"#)).expect("a request");
    let etcd = tokio::spawn(server.app.clone().oneshot(etcd));
    server.until("/locks/a", "waiting", json!(1)).await;
    assert!(!etcd.is_finished());
    server.release(&held).await;
    assert_eq!(etcd.await.expect("it does not panic").expect("a response").status(), 200);
    server.post("/locks/a", r#"{"wait": 0}"#).await.not_applied(409, "locked");
}

#[tokio::test]
async fn rest_waiter_that_leaves_does_not_release_the_lock_of_an_etcd_client() {
    let server = Server::start().await;
    let first = server.post_ok("/locks/a", json!({ "ttl": 600 })).await;
    server.post_ok("/locks/b", json!({ "ttl": 600 })).await;
    let lease = server.new_lease(600).await;
    let etcd = server.spawn_etcd_lock(&lease);
    server.until("/locks/a", "revision", json!(4)).await;
    let rest = server.spawn_post("k", "/locks/a", json!({ "lease": lease }));
    server.until("/locks/a", "revision", json!(5)).await;
    let marker = server.spawn_post("marker", "/locks/b", json!({ "ttl": 600 }));
    server.until("/locks/b", "waiting", json!(1)).await;
    rest.abort();
    server.release(&first).await;
    assert_eq!(response_of(etcd).await, 200);

    // This request is abandoned later, so once it is gone the other one has also tried to leave.
    marker.abort();
    server.until("/locks/b", "waiting", json!(0)).await;
    assert_eq!(server.get("/locks/a").await.json()["holder"]["lease"], lease);
}

#[tokio::test]
async fn etcd_waiter_that_leaves_does_not_release_the_lock_of_a_rest_client() {
    let server = Server::start().await;
    // Only etcd's clients wait for this lock.
    server.post_ok("/locks/a/b", json!({ "ttl": 600 })).await;
    let [shared, other] = [server.new_lease(600).await, server.new_lease(600).await];
    let sharing = server.spawn_etcd_lock(&shared);
    server.until("/locks/a", "revision", json!(3)).await;
    let held = server.post_ok("/locks/a", json!({ "lease": shared })).await;
    let marker = server.spawn_etcd_lock(&other);
    server.until("/locks/a", "waiting", json!(1)).await;
    sharing.abort();
    marker.abort();
    server.until("/locks/a", "waiting", json!(0)).await;
    assert_eq!(server.get("/locks/a").await.json()["holder"]["token"], held["token"]);
}

#[tokio::test]
async fn invalid_lock_requests_are_rejected() {
    let server = Server::start().await;
    for (body, words) in [
        (json!({ "ttl": 5, "lease": "1" }), "not both"),
        (json!({ "ttl": 0 }), "ttl must"),
        (json!({ "wait": -1 }), "wait must"),
        (json!({ "wait": 1e300 }), "wait must"),
        (json!({ "lease": "z" }), "lease"),
        (json!({ "timeout": 1 }), "timeout"),
    ] {
        assert_detail(&server.post("/locks/a", body.to_string()).await.not_applied(400, "invalid-request"), words);
    }
    server.post("/locks/a", r#"{"lease": "7"}"#).await.not_applied(404, "lease-not-found");
    server.post("/locks/a", json!({ "holder": "x".repeat(1025) }).to_string()).await.not_applied(413, "too-large");
    server.post(&format!("/locks/{}", "x".repeat(4079)), "").await.not_applied(413, "too-large");
    for uri in ["/locks/", "/locks/%z"] {
        server.post(uri, "").await.not_applied(400, "invalid-key");
    }
    for uri in ["/locks/a", "/locks/a?token=x", "/locks/a?token=1&force=true"] {
        server.delete(uri).await.not_applied(400, "invalid-query");
    }
    server.until_leases_are(0).await;
}
