use super::*;

#[tokio::test]
async fn a_transaction_takes_one_branch_in_one_revision() {
    let server = Server::start().await;
    let swap = r#"{"if": [{"key": "a%20b", "exists": false}],
        "then": [{"put": {"key": "a%20b", "value": {"n": 1.50}}}, {"put": {"key": "a/1", "value": null}},
                 {"put": {"key": "a/2", "value_base64": "/wA="}}],
        "else": [{"get": {"prefix": "a", "limit": 2}}, {"delete": {"prefix": "a/"}}, {"get": {"key": "a/1"}}]}"#;
    let results = json!([{ "put": {} }, { "put": {} }, { "put": {} }]);
    assert_eq!(
        server.post("/txn", swap).await.ok().json(),
        json!({ "revision": 2, "succeeded": true, "results": results })
    );
    assert_eq!(server.get("/kv/a%20b").await.ok().text(), r#"{"n": 1.50}"#);
    let bytes = server.post_ok("/txn", json!({ "then": [{ "get": { "key": "a/2" } }] })).await;
    assert_eq!(bytes["results"][0]["get"]["items"][0]["value_base64"], "/wA=");

    let second = server.post("/txn", swap).await.ok();
    assert!(second.text().contains(r#"{"n": 1.50}"#), "{}", second.text());
    let item =
        |key, value| json!({ "key": key, "value": value, "create_revision": 2, "mod_revision": 2, "version": 1 });
    let items = [item("a%20b", json!({ "n": 1.5 })), item("a/1", Value::Null)];
    let results = json!([
        { "get": { "items": items, "count": 3, "more": true } },
        { "delete": { "count": 2 } },
        { "get": { "items": [], "count": 0, "more": false } },
    ]);
    assert_eq!(second.json(), json!({ "revision": 3, "succeeded": false, "results": results }));
}

#[tokio::test]
async fn every_kind_of_comparison_is_evaluated() {
    let server = Server::start().await;
    let lease = server.new_lease(600).await;
    server.put("/kv/a", "1").await.ok();
    server.post_ok("/txn", json!({ "then": [{ "put": { "key": "a", "value": 5, "lease": lease } }] })).await;
    server.put("/kv/ab", "null").await.ok();
    for (condition, holds) in [
        (json!({ "key": "a", "mod_revision": 3 }), true),
        (json!({ "key": "a", "mod_revision": 2 }), false),
        (json!({ "key": "a", "create_revision": 2 }), true),
        (json!({ "key": "a", "op": "!=", "version": 2 }), false),
        (json!({ "key": "a", "op": ">", "version": 1 }), true),
        (json!({ "key": "a", "value": 5 }), true),
        (json!({ "key": "a", "op": "!=", "value": 10 }), true),
        (json!({ "key": "a", "op": "<", "value_base64": "Ng==" }), true),
        (json!({ "key": "ab", "op": ">", "value": "2027-01-01" }), true),
        (json!({ "key": "a", "value_base64": "NQ==" }), true),
        (json!({ "key": "ab", "value": null }), true),
        (json!({ "key": "a", "lease": lease }), true),
        (json!({ "key": "ab", "lease": "0" }), true),
        (json!({ "key": "a", "exists": true }), true),
        (json!({ "key": "a", "op": "!=", "exists": true }), false),
        (json!({ "key": "x", "op": "!=", "exists": false }), false),
        (json!({ "key": "x", "mod_revision": 0 }), true),
        (json!({ "key": "x", "op": "!=", "value": 1 }), false),
        (json!({ "key": "a", "prefix": true, "op": "<", "mod_revision": 4 }), false),
        (json!({ "key": "", "prefix": true, "op": "<", "mod_revision": u64::MAX }), true),
        (json!({ "key": "x", "prefix": true, "exists": false }), true),
    ] {
        assert_eq!(server.post_ok("/txn", json!({ "if": [condition] })).await["succeeded"], holds, "{condition}");
    }
}

#[tokio::test]
async fn invalid_txn_is_rejected_with_a_reason_and_changes_nothing() {
    let server = Server::start().await;
    let put = json!({ "put": { "key": "a", "value": 1 } });
    let then = |op: Value| json!({ "then": [put, op] });
    for (body, words) in [
        (json!({ "iff": [] }), "iff"),
        (json!({ "if": [{ "key": "a" }] }), "if[0]: a condition has exactly one"),
        (json!({ "if": [{ "key": "a", "version": 1, "exists": true }] }), "exactly one"),
        (json!({ "if": [{ "key": "a", "op": "<", "exists": true }] }), "== or !="),
        (json!({ "if": [{ "key": "a", "op": "<", "value": 10 }] }), "10 would be less than 9"),
        (json!({ "if": [{ "key": "a", "op": ">", "value": -1.5 }] }), "10 would be less than 9"),
        (json!({ "if": [{ "key": "a", "op": ">=", "version": 1 }] }), ">="),
        (then(json!({ "put": { "key": "b" } })), "then[1]: a put needs"),
        (then(json!({ "put": { "key": "b", "value": 1, "ttl": 1 } })), "ttl"),
        (then(json!({ "put": { "key": "b", "value_base64": "*" } })), "base64"),
        (then(json!({ "put": { "key": "b", "value": 1, "lease": "xyz" } })), "lease"),
        (then(json!({ "get": { "key": "a", "prefix": "a" } })), "one of key and prefix"),
        (then(json!({ "get": { "prefix": "a", "limit": 6 } })), "from 1 to 5"),
        (then(json!({ "delete": { "prefix": "" } })), "\"all\": true"),
        (then(json!({ "delete": { "key": "a" } })), "each key once"),
        (json!({ "then": vec![json!({ "delete": { "key": "a" } }); 129] }), "txn_ops_max"),
    ] {
        assert_detail(&server.post("/txn", body.to_string()).await.not_applied(400, "invalid-request"), words);
    }
    for (op, status, name) in [
        (json!({ "get": { "key": "" } }), 400, "invalid-key"),
        (json!({ "get": { "key": "%" } }), 400, "invalid-key"),
        (json!({ "put": { "key": "b", "value": "x".repeat(1000) } }), 413, "too-large"),
        (json!({ "put": { "key": "b", "value": 1, "lease": "7" } }), 404, "lease-not-found"),
    ] {
        server.post("/txn", then(op).to_string()).await.not_applied(status, name);
    }
    server.post("/txn?x=1", "{}").await.not_applied(400, "invalid-query");
    assert_eq!(server.post("/txn", "{").await.status, 400);
    server.get("/kv/a").await.problem(404, "key-not-found");
}

#[tokio::test]
async fn read_only_txn_has_a_response_size_limit() {
    let server = Server::start().await;
    let server = Server { app: quorate_server::app(server.node.clone(), Limits::default()), ..server };
    server.put("/kv/a", format!("\"{}\"", "x".repeat(500_000))).await.ok();
    for op in [json!({ "get": { "key": "a" } }), json!({ "get": { "prefix": "a" } })] {
        let problem =
            server.post("/txn", json!({ "then": vec![op; 40] }).to_string()).await.not_applied(413, "too-large");
        assert_detail(&problem, "limit");
    }
}

#[tokio::test]
async fn retried_txn_returns_the_cached_response() {
    let server = Server::start().await;
    let create = r#"{"if": [{"key": "a", "exists": false}], "then": [{"put": {"key": "a", "value": 1}}]}"#;
    let first = server.idempotent("k", "POST", "/txn", create).await.ok();
    let again = server.idempotent("k", "POST", "/txn", create).await.ok();
    assert_eq!((first.header("idempotency-replayed"), again.header("idempotency-replayed")), (None, Some("true")));
    assert_eq!((again.text(), &again.json()["succeeded"]), (first.text(), &json!(true)));
    server.idempotent("k", "POST", "/txn", &create.replace('1', "2")).await.not_applied(422, "idempotency-key-reused");
}
