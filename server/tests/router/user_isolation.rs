//! A user can neither use another user's leases nor exhaust the idempotency records. `ann` may access the keys below
//! `k`, and `bob` none.

use quorate::{Consistency, Context, Layout, NodeConfig, StateMachine, StateMut};

use super::limits::{leader_and_learner, text};
use super::users::basic;
use super::wait::until;
use super::*;

const PERMISSION_DENIED: &str = "7";

fn request(user: &str, method: &str, uri: &str) -> axum::http::request::Builder {
    Request::builder().method(method).uri(uri).header("authorization", basic(user, "secret"))
}

impl Server {
    async fn as_user(&self, user: &str, method: &str, uri: &str, body: &str) -> TestResponse {
        self.call(request(user, method, uri).body(body.to_owned().into()).expect("a request")).await
    }

    async fn post_idempotent(&self, user: &str, key: &str, uri: &str, body: &str) -> TestResponse {
        let request = request(user, "POST", uri).header("idempotency-key", key);
        self.call(request.body(body.to_owned().into()).expect("a request")).await
    }

    /// The status of a gRPC call with one short message.
    async fn grpc(&self, user: &str, method: &str, message: &[u8]) -> String {
        let body = [&[0, 0, 0, 0, message.len() as u8], message].concat();
        let request = request(user, "POST", method).header("content-type", "application/grpc");
        let response = self.app.clone().oneshot(request.body(Body::from(body)).expect("a request")).await;
        let (head, body) = response.expect("a response").into_parts();
        let trailers = body.collect().await.expect("a body").trailers().cloned().unwrap_or(head.headers);
        trailers["grpc-status"].to_str().expect("a number").to_owned()
    }

    /// Lease 1 has a key of `ann`, and the leases 2 and 3 have none.
    async fn with_leases() -> Self {
        let server = Self::with_users().await;
        for id in 1..=3 {
            assert_eq!(server.grpc("root", "/etcdserverpb.Lease/LeaseGrant", &[0x08, 120, 0x10, id]).await, "0");
        }
        server.as_user("ann", "PUT", "/kv/k1?lease=1", "1").await.ok();
        server
    }

    async fn attach_foreign_key(&self) {
        self.as_user("root", "PUT", "/kv/other?lease=3", "1").await.ok();
    }
}

#[tokio::test]
async fn a_renewal_needs_write_permission_on_the_keys_of_the_lease() {
    let server = Server::with_leases().await;
    server.attach_foreign_key().await;
    server.as_user("root", "PUT", "/auth/roles/app/permissions?key=other", r#"{"access": "read"}"#).await;
    for (user, id, is_permitted) in
        [("ann", 1, true), ("ann", 3, false), ("bob", 1, false), ("bob", 2, true), ("root", 3, true)]
    {
        let uri = format!("/leases/{id}/renew");
        for response in
            [server.as_user(user, "POST", &uri, "").await, server.post_idempotent(user, &uri, &uri, "").await]
        {
            assert_eq!(response.status, if is_permitted { 200 } else { 403 }, "{user}, lease {id}");
        }
        let status = server.grpc(user, "/etcdserverpb.Lease/LeaseKeepAlive", &[0x08, id]).await;
        assert_eq!(status, if is_permitted { "0" } else { PERMISSION_DENIED }, "{user}, lease {id}");
    }
}

/// The last version that does not authorize renewals. Its leases never expire.
struct Version3;

impl StateMachine for Version3 {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        Kv.apply(context, command, state)
    }

    fn version(&self) -> u32 {
        3
    }

    fn layout(&self) -> Layout {
        Kv.layout()
    }
}

#[tokio::test]
async fn the_first_request_after_a_start_cannot_renew_a_foreign_lease_at_version_3() {
    let node = Node::start(NodeConfig::in_memory("n1"), Version3).await.expect("it starts");
    node.ready().await.expect("it leads");
    let server = Server::add_users(Server { app: quorate_server::app(node.clone(), LIMITS), node }).await;
    assert_eq!(server.grpc("root", "/etcdserverpb.Lease/LeaseGrant", &[0x08, 120, 0x10, 1]).await, "0");
    server.as_user("ann", "PUT", "/kv/k1?lease=1", "1").await.ok();
    for (user, status) in [("bob", 403), ("ann", 200)] {
        let started = Server { app: quorate_server::app(server.node.clone(), LIMITS), node: server.node.clone() };
        assert_eq!(started.as_user(user, "POST", "/leases/1/renew", "").await.status, status, "{user}");
    }
}

#[tokio::test]
async fn a_node_that_is_removed_before_its_first_request_serves_no_anonymous_caller() {
    let (leader, removed) = leader_and_learner().await;
    let leader = Server::add_users(leader).await;
    until("it has the users", async || removed.node.read(Consistency::Linearizable).await.is_ok()).await;
    until("it is removed", async || leader.node.remove_member("n2", false).await.is_ok()).await;
    until("it serves no reads", async || removed.node.read(Consistency::Stale).await.is_err()).await;
    for uri in ["/cluster/nodes", "/cluster/slow", "/metrics"] {
        assert_eq!(removed.get(uri).await.status, 503, "{uri}");
    }
}

#[tokio::test]
async fn lease_list_hides_leases_with_unreadable_keys() {
    let server = Server::with_leases().await;
    let list = async |user| server.grpc(user, "/etcdserverpb.Lease/LeaseLeases", &[]).await;
    assert_eq!([list("ann").await, list("bob").await], ["0", PERMISSION_DENIED]);
    server.attach_foreign_key().await;
    assert_eq!([list("root").await, list("ann").await], ["0", PERMISSION_DENIED]);
    for (user, query, ids, has_more) in [
        ("root", "", &[1, 2, 3][..], false),
        ("ann", "", &[1, 2], false),
        ("ann", "limit=1", &[1], true),
        ("ann", "limit=1&after=1", &[2], false),
        ("bob", "limit=1", &[2], false),
    ] {
        let page = server.as_user(user, "GET", &format!("/leases?{query}"), "").await.ok().json();
        let id = |lease: &Value| lease["id"].as_str().and_then(|id| u8::from_str_radix(id, 16).ok());
        let listed = Vec::from_iter(page["leases"].as_array().expect("a list").iter().filter_map(id));
        assert_eq!((&listed[..], page["next"].is_string()), (ids, has_more), "{user}, {query}");
    }
}

#[tokio::test]
async fn no_lock_or_election_takes_a_foreign_lease() {
    let server = Server::with_leases().await;
    server.attach_foreign_key().await;
    server.as_user("ann", "POST", "/locks/k", r#"{"lease": "3"}"#).await.problem(403, "forbidden");
    for method in ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"] {
        assert_eq!(server.grpc("ann", method, &[0x0a, 1, b'k', 0x10, 3]).await, PERMISSION_DENIED, "{method}");
    }
    server.as_user("root", "GET", "/kv/other", "").await.ok();
    server.as_user("ann", "POST", "/locks/k", r#"{"lease": "2", "wait": 0}"#).await.ok();
}

/// A retry inherits the existing key and its lease, and revokes the lease when it leaves the queue.
#[tokio::test]
async fn lock_retry_revokes_an_inherited_lease_only_with_permission() {
    for is_foreign in [false, true] {
        let server = Server::with_leases().await;
        let lock = "/locks/k";
        let body = r#"{"ttl": 600}"#;
        let held = server.post_idempotent("ann", "1", lock, body).await.ok().json();
        let key = format!("/kv/{}", held["key"].as_str().expect("a key"));
        server.as_user("ann", "DELETE", &key, "").await.ok();
        server.as_user("ann", "POST", lock, body).await.ok();
        server.as_user("ann", "PUT", &format!("{key}?lease=3"), "1").await.ok();
        let meanwhile = async {
            let is_taken_over =
                async || server.as_user("ann", "GET", &key, "").await.header("quorate-version") == Some("2");
            until("the retry waits", is_taken_over).await;
            server.as_user("ann", "PUT", &format!("{key}?lease=2"), "1").await.ok();
            if is_foreign {
                server.attach_foreign_key().await;
            }
            server.as_user("ann", "DELETE", &key, "").await.ok();
        };
        let (retried, ()) = tokio::join!(server.post_idempotent("ann", "1", lock, body), meanwhile);
        assert_ne!(retried.status, 200);
        for uri in ["/leases/3", "/kv/other"] {
            assert_eq!(
                server.as_user("root", "GET", uri, "").await.status,
                if is_foreign { 200 } else { 404 },
                "{uri}"
            );
        }
    }
}

#[tokio::test]
async fn exhausted_idempotency_quota_of_one_user_blocks_no_other_user() {
    let server = Server::with_users().await.with_default_limits();
    server.as_user("ann", "PUT", "/kv/k", &text(64_000)).await.ok();
    let read = async |key: usize| {
        server.post_idempotent("ann", &key.to_string(), "/txn", r#"{"then": [{"get": {"key": "k"}}]}"#).await
    };
    // Two thirds of 64 MiB hold 697 of these records. The whole would hold about 790, and then only short ones.
    let mut stored = 0;
    while stored < 780 && read(stored).await.status == 200 {
        stored += 1;
    }
    assert!((690..780).contains(&stored), "{stored} records");
    read(stored).await.not_applied(503, "overloaded");
    assert_eq!(read(stored - 1).await.ok().header("idempotency-replayed"), Some("true"));
    server.as_user("ann", "PUT", "/kv/k", "1").await.ok();
    for user in ["bob", "root"] {
        server.post_idempotent(user, "1", "/leases", r#"{"ttl": 60}"#).await.ok();
    }
}
