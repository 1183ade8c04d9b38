//! The dialects' routes: what their own clients send and expect.

use quorate_server::dialect::Dialect;
use serde_json::json;

use crate::{LIMITS, Server, TestResponse};

impl TestResponse {
    #[track_caller]
    fn empty(self, status: u16) {
        assert_eq!((self.status, self.text()), (status, ""));
    }
}

#[tokio::test]
async fn raftstarter_stores_any_json_and_returns_null_for_missing_keys() {
    let server = Server::start().await;
    let starter = server.in_dialect(Dialect::Raftstarter);
    assert_eq!(starter.get("/key/missing").await.ok().text(), r#"{"missing":null}"#);
    let values = ["9007199254740993", "1.10", "\"text\"", "[1, 2, {\"a\": null}]", "{\"b\": 1e400, \"a\": []}", "null"];
    for value in values {
        starter.post("/key", format!("{{\"k\": {value}}}")).await.empty(200);
        let got = starter.get("/key/k").await.ok();
        assert_eq!(got.header("content-type"), Some("text/plain; charset=utf-8"));
        assert_eq!(got.text(), format!("{{\"k\":{value}}}"));
        assert_eq!(server.get("/kv/k").await.ok().text(), value, "the REST API returns another value");
    }
    starter.post("/key", r#"{"a/b": 1, "\u0022": 2, "a/b": 3}"#).await.empty(200);
    assert_eq!(starter.get("/key/a/b").await.ok().json(), json!({"a/b": 3}));
    assert_eq!(starter.get("/key/a%2Fb").await.ok().json(), json!({"a/b": 3}));
    assert_eq!(starter.get("/key/%22").await.ok().text(), r#"{"\"":2}"#);
    starter.delete("/key/k").await.empty(200);
    starter.delete("/key/k").await.empty(200);
    assert_eq!(starter.get("/key/k").await.ok().text(), r#"{"k":null}"#);
    starter.post("/key", "{}").await.empty(200);
    for path in ["/join", "/status", "/", "/keys"] {
        assert_eq!(starter.get(path).await.status, 404, "{path}");
    }
}

#[tokio::test]
async fn raftstarter_rejects_invalid_key_requests() {
    let server = Server::start().await;
    let starter = server.in_dialect(Dialect::Raftstarter);
    for body in ["", "{", "[1]", "1", "{\"k\":}", "{\"k\":01}", "{\"k\":1} x", "{1:2}"] {
        starter.post("/key", body).await.not_applied(400, "invalid-request");
    }
    starter.post("/key", r#"{"": 1}"#).await.not_applied(400, "invalid-key");
    let large = format!("{{\"k\": \"{}\"}}", "x".repeat(LIMITS.value_bytes_max));
    starter.post("/key", large).await.not_applied(413, "too-large");
    for path in ["/key", "/key/"] {
        starter.get(path).await.problem(400, "invalid-key");
        starter.delete(path).await.not_applied(400, "invalid-key");
    }
    starter.get("/key/%ff").await.problem(400, "invalid-key");
    starter.delete("/key/%f").await.not_applied(400, "invalid-key");
    assert_eq!(starter.put("/key", "{}").await.status, 405);
    // Nothing is written if anything is wrong.
    starter.post("/key", r#"{"good": 1, "": 2}"#).await.not_applied(400, "invalid-key");
    assert_eq!(starter.get("/key/good").await.ok().text(), r#"{"good":null}"#);
}

#[tokio::test]
async fn post_ignores_the_path_key_and_limits_each_value() {
    let server = Server::start().await;
    for dialect in [Dialect::Raftstarter, Dialect::Hraftd] {
        let api = server.in_dialect(dialect);
        for path in ["/key/", "/key/foo"] {
            api.post(path, json!({ "k": path }).to_string()).await.empty(200);
            assert_eq!(api.get("/key/k").await.ok().text(), json!({ "k": path }).to_string());
        }
        assert_eq!(server.get("/kv/foo").await.status, 404);
        let longest = json!("x".repeat(LIMITS.value_bytes_max - 2));
        let many = |keys| (0..keys).map(|key: u8| (key.to_string(), longest.clone())).collect::<serde_json::Value>();
        api.post("/key", many(15).to_string()).await.empty(200);
        assert_eq!(server.get("/kv/14").await.ok().json(), longest);
        api.post("/key", many(16).to_string()).await.not_applied(413, "too-large");
    }
}

#[tokio::test]
async fn hraftd_stores_strings_and_serves_status_and_join() {
    let server = Server::start().await;
    let hraftd = server.in_dialect(Dialect::Hraftd);
    assert_eq!(hraftd.get("/key/user1").await.ok().text(), r#"{"user1":""}"#);
    hraftd.post("/key", r#"{"user1": "batman", "user2": "rob\u0069n"}"#).await.empty(200);
    assert_eq!(hraftd.get("/key/user1").await.ok().json(), json!({"user1": "batman"}));
    assert_eq!(hraftd.get("/key/user2").await.ok().json(), json!({"user2": "robin"}));
    hraftd.post("/key", r#"{"a": "good", "n": 1}"#).await.not_applied(400, "invalid-request");
    assert_eq!(hraftd.get("/key/a").await.ok().json(), json!({"a": ""}));
    hraftd.delete("/key/user1").await.empty(200);
    assert_eq!(hraftd.get("/key/user1").await.ok().json(), json!({"user1": ""}));

    let me = json!({"id": "n1", "address": "127.0.0.1:2380"});
    let status = hraftd.get("/status").await.ok().json();
    assert_eq!(status, json!({"me": me, "leader": me, "followers": []}));
    hraftd.post("/join", r#"{"addr": "127.0.0.1:2380", "id": "n1"}"#).await.empty(200);
    for body in
        ["", "{}", r#"{"addr": "a:1"}"#, r#"{"addr": "a:1", "id": "b", "x": "y"}"#, r#"{"addr": "a", "id": "b"}"#]
    {
        hraftd.post("/join", body).await.not_applied(400, "invalid-request");
    }
    assert_eq!(hraftd.get("/other").await.status, 404);
}

#[tokio::test]
async fn raftexample_stores_raw_values_under_any_path() {
    let server = Server::start().await;
    let example = server.in_dialect(Dialect::Raftexample);
    let missing = example.get("/key").await;
    assert_eq!((missing.status, missing.text()), (404, "Failed to GET\n"));
    assert_eq!(missing.header("content-type"), Some("text/plain; charset=utf-8"));
    for value in [&b"foo"[..], b"", b"{\"not\": json", b"\xff\x00\xfe", b"\"quoted\""] {
        example.put("/key", value.to_vec()).await.empty(204);
        assert_eq!(example.get("/key").await.ok().body, value);
        let guessed = if value.contains(&0) { "application/octet-stream" } else { "text/plain; charset=utf-8" };
        assert_eq!(example.get("/key").await.header("content-type"), Some(guessed));
    }
    example.put("/my/key?with=query", "bar").await.empty(204);
    assert_eq!(example.get("/my/key?with=query").await.ok().text(), "bar");
    assert_eq!(example.get("/my/key").await.status, 404);
    assert_eq!(server.get("/kv/my/key%3Fwith=query").await.ok().json(), json!("bar"));
    example.put("/", "x").await.not_applied(400, "invalid-key");
    let large = "x".repeat(LIMITS.value_bytes_max + 1);
    example.put("/large", large.clone()).await.not_applied(413, "too-large");
    example.post("/2", large).await.not_applied(413, "too-large");

    for (method, text) in [("POST", "Failed on POST\n"), ("DELETE", "Failed on DELETE\n")] {
        let response = example.send(method, "/two", "http://127.0.0.1:22379").await;
        assert_eq!((response.status, response.text()), (400, text));
    }
    assert_eq!(example.post("/2", "tcp://nowhere").await.text(), "Failed on POST\n");
    let rejected = example.send("PATCH", "/key", "").await;
    let allowed: Vec<_> =
        rejected.headers.get_all("allow").iter().map(|method| method.to_str().expect("ascii")).collect();
    assert_eq!((rejected.status, allowed), (405, vec!["PUT", "GET", "POST", "DELETE"]));
}
