//! Writes and reads with conditions.

use quorate_server::dialect::Dialect;
use serde_json::json;

use crate::{Server, TestResponse};

impl Server {
    /// Sends a request with one more header.
    async fn send_if(&self, method: &str, uri: &str, header: (&str, &str), body: &'static str) -> TestResponse {
        self.send_with(method, uri, &[header], body).await
    }
}

impl TestResponse {
    /// The revision in the problem, and the revision in the key's tag.
    #[track_caller]
    fn precondition_failed(self) -> (u64, Option<u64>) {
        let tag = self.tag();
        (self.not_applied(412, "precondition-failed")["revision"].as_u64().expect("a revision"), tag)
    }
}

#[tokio::test]
async fn write_is_applied_only_if_its_precondition_holds() {
    let server = Server::start().await;
    // The key does not exist: only one client can create it, for instance as a lock.
    assert_eq!(server.send_if("PUT", "/kv/a", ("if-match", "*"), "0").await.precondition_failed(), (0, None));
    assert_eq!(server.send_if("PUT", "/kv/a", ("if-match", "\"1\""), "0").await.precondition_failed(), (0, None));
    let created = server.send_if("PUT", "/kv/a", ("if-none-match", "*"), "1").await.ok();
    assert_eq!((created.tag(), created.json()["revision"].as_u64()), (Some(1), Some(1)));
    assert_eq!(server.send_if("PUT", "/kv/a", ("if-none-match", "*"), "2").await.precondition_failed(), (1, Some(1)));

    // A write of another key changes the store's revision, and not the tag.
    server.put("/kv/b", "1").await.ok();
    assert_eq!(server.get("/kv/a").await.ok().tag(), Some(1));
    let changed = server.send_if("PUT", "/kv/a", ("if-match", "\"1\""), "3").await.ok();
    assert_eq!(changed.tag(), Some(3));
    for stale in ["\"1\"", "\"2\"", "W/\"3\"", "\"1\", \"2\"", "\"03\""] {
        for method in ["PUT", "DELETE"] {
            assert_eq!(
                server.send_if(method, "/kv/a", ("if-match", stale), "4").await.precondition_failed(),
                (3, Some(3)),
                "{stale}"
            );
        }
    }
    assert_eq!(
        server.send_if("DELETE", "/kv/a", ("if-none-match", "\"3\""), "").await.precondition_failed(),
        (3, Some(3))
    );
    assert_eq!(server.get("/kv/a").await.ok().text(), "3");

    let deleted = server.send_if("DELETE", "/kv/a", ("if-match", "\"1\", \"3\""), "").await.ok();
    assert_eq!(deleted.json(), json!({"revision": 4, "deleted": true}));
    assert_eq!(server.send_if("DELETE", "/kv/a", ("if-match", "*"), "").await.precondition_failed(), (4, None));
}

/// A restored cluster reuses revisions of the old cluster for different documents.
#[tokio::test]
async fn etag_of_another_cluster_never_matches() {
    let server = Server::start().await;
    let tag = server.put("/kv/a", "1").await.ok().header("etag").expect("a tag").to_owned();
    let other = tag.replace(|digit: char| digit.is_ascii_hexdigit(), "1");
    assert_ne!(tag, other, "a cluster's id is random");
    assert_eq!(server.send_if("PUT", "/kv/a", ("if-match", &other), "2").await.precondition_failed(), (1, Some(1)));
    assert_eq!(server.send_if("GET", "/kv/a", ("if-none-match", &other), "").await.ok().text(), "1");
    assert_eq!(server.send_if("GET", "/kv/a", ("if-none-match", &tag), "").await.status, 304);
    server.send_if("PUT", "/kv/a", ("if-match", &tag), "2").await.ok();
}

#[tokio::test]
async fn no_precondition_is_ignored() {
    let server = Server::start().await;
    server.put("/kv/a", "1").await.ok();
    let date = "Thu, 17 Dec 2026 00:00:00 GMT";
    for precondition in
        [("if-match", "1"), ("if-none-match", "\"1"), ("if-unmodified-since", date), ("if-modified-since", date)]
    {
        for method in ["PUT", "DELETE"] {
            let response = server.send_if(method, "/kv/a", precondition, "2").await;
            response.not_applied(400, "invalid-request");
        }
        // Requests that cannot have a condition.
        let member = r#"{"name": "n9", "peer_addrs": ["127.0.0.1:1"]}"#;
        server.send_if("POST", "/cluster/nodes", precondition, member).await.not_applied(400, "invalid-request");
        server.send_if("DELETE", "/cluster/nodes/n9", precondition, "").await.not_applied(400, "invalid-request");
    }
    for (dialect, method, uri, body) in [
        (Dialect::Raftstarter, "POST", "/key", r#"{"a": 2}"#),
        (Dialect::Hraftd, "POST", "/key", r#"{"a": "2"}"#),
        (Dialect::Hraftd, "DELETE", "/key/a", ""),
        (Dialect::Raftexample, "PUT", "/a", "2"),
    ] {
        let other = server.in_dialect(dialect);
        other.send_if(method, uri, ("if-match", "\"9\""), body).await.not_applied(400, "invalid-request");
        assert_ne!(other.send_if("GET", uri, ("if-none-match", "\"9\""), "").await.status, 412);
    }
    let unchanged = server.get("/kv/a").await.ok();
    assert_eq!((unchanged.text(), unchanged.header("quorate-revision")), ("1", Some("1")));
}

#[tokio::test]
async fn conditional_get_returns_304_or_412() {
    let server = Server::start().await;
    server.put("/kv/a", "1").await.ok();
    for matching in ["\"1\"", "W/\"1\"", "\"7\", \"1\"", "*"] {
        let same = server.send_if("GET", "/kv/a", ("if-none-match", matching), "").await;
        assert_eq!((same.status, same.text(), same.tag()), (304, "", Some(1)), "{matching}");
        assert_eq!(same.header("quorate-consistency"), Some("linearizable"));
        // The client has what the node would send.
        let stale = server.send_if("GET", "/kv/a?consistency=stale", ("if-none-match", matching), "").await;
        assert_eq!((stale.status, stale.header("quorate-consistency")), (304, Some("stale")), "{matching}");
    }
    assert_eq!(server.send_if("GET", "/kv/a", ("if-none-match", "\"2\""), "").await.ok().text(), "1");
    assert_eq!(server.send_if("GET", "/kv/a", ("if-match", "\"1\""), "").await.ok().text(), "1");
    let other = server.send_if("GET", "/kv/a", ("if-match", "\"2\""), "").await;
    assert_eq!(other.tag(), Some(1));
    let problem = other.problem(412, "precondition-failed");
    assert_eq!((&problem["revision"], problem.get("outcome")), (&json!(1), None));
    server.send_if("GET", "/kv/a", ("if-match", "1"), "").await.problem(400, "invalid-request");
    // A key that does not exist has nothing to compare (RFC 9110 §13.2.1).
    server.send_if("GET", "/kv/b", ("if-match", "*"), "").await.problem(404, "key-not-found");
    // There are no dates to compare, either.
    let date = ("if-modified-since", "Thu, 17 Dec 2026 00:00:00 GMT");
    assert_eq!(server.send_if("GET", "/kv/a", date, "").await.ok().text(), "1");
}
