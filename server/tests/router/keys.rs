//! Keys at earlier revisions, with leases and with any bytes; listings that are pinned, grouped or whole.

use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt;
use quorate::Consistency;
use quorate_kv::KvCommand;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::Server;

const RAW: (&str, &str) = ("content-type", "Application/Octet-Stream; charset=binary");

impl Server {
    async fn put_all(&self, keys: &[&str]) {
        for key in keys {
            self.put(&format!("/kv/{key}"), "1").await.ok();
        }
    }

    async fn list(&self, query: &str) -> Value {
        self.get(&format!("/kv?{query}")).await.ok().json()
    }

    /// Drops the history before now.
    async fn compact(&self) {
        let revision = self.list("limit=1").await["revision"].as_i64().expect("a revision");
        self.node.write(KvCommand::Compact { revision }.encode()).await.expect("it is written");
    }
}

fn keys(page: &Value) -> Vec<&str> {
    page["items"].as_array().expect("items").iter().map(|item| item["key"].as_str().expect("a key")).collect()
}

#[tokio::test]
async fn a_plus_is_a_space_in_a_query_and_a_plus_in_a_path() {
    let server = Server::start().await;
    server.put_all(&["good%20day", "good+day"]).await;
    assert_eq!(keys(&server.list("prefix=good+day").await), ["good%20day"]);
    assert_eq!(keys(&server.list("prefix=good%2Bday").await), ["good%2Bday"]);
    assert_eq!(keys(&server.list("after=good+day").await), ["good%2Bday"]);
}

#[tokio::test]
async fn non_portable_json_is_listed_as_base64() {
    let server = Server::start().await;
    for (value, base64) in [("1e400", "MWU0MDA="), (r#""\ud800""#, "Ilx1ZDgwMCI=")] {
        server.put("/kv/a", value).await.ok();
        let read = server.get("/kv/a").await.ok();
        assert_eq!((read.text(), read.header("content-type")), (value, Some("application/json")));
        let item = &server.list("").await["items"][0];
        assert_eq!((item.get("value"), &item["value_base64"]), (None, &json!(base64)));
    }
}

#[tokio::test]
async fn partial_compressed_or_bom_body_is_rejected_with_the_cause() {
    let server = Server::start().await;
    for (header, name) in
        [(("content-range", "bytes 0-0/9"), "Content-Range"), (("content-encoding", "gzip"), "Content-Encoding")]
    {
        let problem = server.send_with("PUT", "/kv/a", &[RAW, header], "1").await.not_applied(400, "invalid-request");
        assert!(problem["detail"].to_string().contains(name), "{problem}");
    }
    for (path, kind) in [("/kv/a", "invalid-json"), ("/cluster/history", "invalid-request")] {
        let problem = server.put(path, "\u{feff}{}").await.not_applied(400, kind);
        assert!(problem["detail"].to_string().contains("byte order mark"), "{problem}");
    }
    assert_eq!(server.list("").await["revision"], 0);
}

#[tokio::test]
async fn raw_bytes_round_trip_with_their_content_type() {
    let server = Server::start().await;
    for (value, kind, base64) in [
        ("[1]", "application/json", None),
        ("[1]\n", "application/json", Some("WzFdCg==")),
        ("<b>\0", "application/octet-stream", Some("PGI+AA==")),
        ("", "application/octet-stream", Some("")),
    ] {
        server.send_with("PUT", "/kv/a", &[RAW], value).await.ok();
        let read = server.get("/kv/a").await.ok();
        assert_eq!((read.text(), read.header("content-type")), (value, Some(kind)));
        let item = &server.list("limit=all").await["items"][0];
        assert_eq!((item["value_base64"].as_str(), item["value"] == json!([1])), (base64, kind == "application/json"));
    }
    server.send_with("PUT", "/kv/a", &[RAW, ("if-match", "\"3\"")], "x").await.not_applied(412, "precondition-failed");
    assert_eq!(server.send_with("PUT", "/kv/a", &[RAW, ("if-match", "\"4\"")], "x").await.ok().tag(), Some(5));
}

#[tokio::test]
async fn keys_expire_with_their_lease() {
    let server = Server::start().await;
    let put = server.put("/kv/a?ttl=600", " 1 ").await.ok().json();
    let lease = put["lease"].as_str().expect("a lease");
    assert_eq!(server.put(&format!("/kv/b?lease={lease}"), "2").await.ok().json()["lease"], lease);
    let read = server.get("/kv/a").await.ok();
    assert_eq!((read.text(), read.header("quorate-lease"), lease.len()), ("1", Some(lease), 16));
    assert_eq!(server.list("prefix=b").await["items"][0]["lease"], lease);
    // A condition that does not hold leaves no lease behind.
    server
        .send_with("PUT", "/kv/a?ttl=600", &[("if-none-match", "*")], "1")
        .await
        .not_applied(412, "precondition-failed");
    let view = server.node.read(Consistency::Linearizable).await.expect("a view");
    assert_eq!(view.query(|state| quorate_kv::leases(state).len()).expect("it is read"), 1);
    server.put("/kv/c?lease=ff", "1").await.not_applied(404, "lease-not-found");
    for query in ["ttl=0", "ttl=9000000001", "lease=0", "lease=x", "ttl=1&lease=1"] {
        server.put(&format!("/kv/c?{query}"), "1").await.not_applied(400, "invalid-query");
    }
    server.put("/kv/c?ttl=1", "x").await.not_applied(400, "invalid-json");
    server.put("/kv/c?ttl=1", "1").await.ok();
    let mut applied = server.node.applied();
    let expired = async {
        while server.get("/kv/c").await.status == 200 {
            applied.changed().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), expired).await.expect("the key expires");
}

#[tokio::test]
async fn a_prefix_is_deleted_in_one_revision() {
    let server = Server::start().await;
    server.put_all(&["a", "a/1", "a/%FF", "b"]).await;
    for query in ["", "prefix=", "prefix=a&all=true", "all=false", "all=1", "limit=1"] {
        server.delete(&format!("/kv?{query}")).await.not_applied(400, "invalid-query");
    }
    server.send_with("DELETE", "/kv?prefix=a", &[("if-match", "*")], "").await.not_applied(400, "invalid-request");
    for (query, revision, count) in [("prefix=a/", 5, 2), ("prefix=a/", 5, 0), ("prefix=&all=true", 6, 2)] {
        assert_eq!(
            server.delete(&format!("/kv?{query}")).await.ok().json(),
            json!({"revision": revision, "count": count})
        );
    }
}

#[tokio::test]
async fn the_pages_of_a_pinned_listing_have_one_revision() {
    let server = Server::start().await;
    server.put_all(&["a", "b", "c"]).await;
    let first = server.list("limit=1&revision=now").await;
    let next = first["next"].as_str().expect("there are more");
    server.delete("/kv/b").await.ok();
    server.put_all(&["bb", "c"]).await;
    for query in ["", "&revision=now", "&revision=3", "&limit=all"] {
        let rest = server.list(&format!("after={next}{query}")).await;
        assert_eq!(
            (keys(&rest), &rest["revision"], &rest["items"][1]["version"]),
            (vec!["b", "c"], &json!(3), &json!(1))
        );
    }
    for query in [&format!("after={next}&revision=4"), "revision=0", "revision=soon", "delimiter=", "keys_only=1"] {
        server.get(&format!("/kv?{query}")).await.problem(400, "invalid-query");
    }
    server.get("/kv?revision=7").await.problem(400, "future-revision");
    server.compact().await;
    let gone = server.get(&format!("/kv?after={next}")).await.problem(410, "compacted");
    assert_eq!((&gone["begins"], gone.get("outcome")), (&json!(6), None));
}

#[tokio::test]
async fn a_delimiter_groups_keys_as_folders_do() {
    let server = Server::start().await;
    server.put_all(&["d/a", "d/b%20/1", "d/b%20/2/x", "d/c", "d/e/", "e/f"]).await;
    let first = server.list("prefix=d/&delimiter=/&limit=2&keys_only=true").await;
    assert_eq!(first["items"], json!([{"key": "d/a", "create_revision": 1, "mod_revision": 1, "version": 1}]));
    assert_eq!(first["prefixes"], json!(["d/b%20/"]));
    let rest = server.list(&format!("prefix=d/&delimiter=/&after={}", first["next"].as_str().expect("more"))).await;
    assert_eq!((keys(&rest), &rest["prefixes"], &rest["next"]), (vec!["d/c"], &json!(["d/e/"]), &Value::Null));
}

#[tokio::test]
async fn unlimited_listing_is_streamed_at_one_revision() {
    let server = Server::start().await;
    let names: Vec<_> = (100..200).map(|n| format!("{n}{}", "k".repeat(2_000))).collect();
    for name in &names {
        server.put_all(&[name, &format!("{name}/x")]).await;
    }
    let grouped = server.list("limit=all&delimiter=/").await;
    assert_eq!(keys(&grouped), names);
    assert_eq!(grouped["prefixes"], json!(Vec::from_iter(names.iter().map(|name| format!("{name}/")))));

    let open = async || {
        let request = Request::get("/kv?limit=all").body(Body::empty()).expect("a request");
        server.app.clone().oneshot(request).await.expect("a response").into_body()
    };
    let mut body = open().await;
    let overtaken = open().await;
    server.delete("/kv?all=true").await.ok();
    let mut json = Vec::new();
    while let Some(frame) = body.frame().await {
        let part = frame.expect("it goes on").into_data().expect("data");
        assert!(part.len() < 80 << 10, "{}", part.len());
        json.extend_from_slice(&part);
    }
    let all: Value = serde_json::from_slice(&json).expect("JSON");
    assert_eq!((keys(&all).len(), &all["revision"], &all["next"]), (200, &json!(200), &Value::Null));
    server.compact().await;
    assert!(overtaken.collect().await.is_err(), "an incomplete listing must not look complete");
}

#[tokio::test]
async fn old_revisions_and_key_history_are_readable() {
    let server = Server::start().await;
    server.put_all(&["a", "a"]).await;
    assert_eq!(server.get("/kv/a?revision=1").await.ok().tag(), Some(1));
    server.compact().await;
    assert_eq!(server.get("/kv/a?revision=1").await.problem(410, "compacted")["begins"], 2);
    server.put("/kv/a", "{ \"n\": 1.50 }").await.ok();
    server.delete("/kv/a").await.ok();
    server.put_all(&["a"]).await;
    let old = server.get("/kv/a?revision=3").await.ok();
    assert_eq!((old.text(), old.tag(), old.header("quorate-revision")), ("{ \"n\": 1.50 }", Some(3), Some("3")));
    server.get("/kv/a?revision=4").await.problem(404, "key-not-found");
    server.get("/kv/a?revision=6").await.problem(400, "future-revision");

    let newest = server.get("/history/a?limit=2").await.ok().json();
    let put = json!({"type": "put", "key": "a", "value": 1, "create_revision": 5, "mod_revision": 5, "version": 1});
    let changes = json!([put, {"type": "delete", "key": "a", "mod_revision": 4}]);
    assert_eq!(newest, json!({"revision": 5, "begins": 2, "changes": changes, "next": 4}));
    let rest = server.get("/history/a?before=4").await.ok();
    assert!(rest.text().contains("\"value\":{ \"n\": 1.50 },"), "{}", rest.text());
    assert_eq!((&rest.json()["changes"][1]["mod_revision"], &rest.json()["next"]), (&json!(2), &Value::Null));
    assert_eq!(server.get("/history/b?before=99").await.ok().json()["changes"], json!([]));
    server.get("/history/a?before=2").await.problem(410, "compacted");
    server.get("/history/").await.problem(400, "invalid-key");
}
