use super::*;

#[tokio::test]
async fn a_lease_is_made_renewed_and_revoked_with_its_keys() {
    let server = Server::start().await;
    let id = server.new_lease(600).await;
    let path = format!("/leases/{id}");
    assert_eq!(id.len(), 16);
    server.post_ok("/txn", json!({ "then": [{ "put": { "key": "a%20b", "value": 1, "lease": id } }] })).await;
    let shown = server.get(&path).await.ok().json();
    assert_eq!((&shown["id"], &shown["ttl"], &shown["keys"]), (&json!(id), &json!(600), &json!(["a%20b"])));
    assert!((1..=600).contains(&shown["remaining"].as_u64().expect("seconds")), "{shown}");
    assert_eq!(server.post(&format!("{path}/renew"), "").await.ok().json(), json!({ "id": id, "ttl": 600 }));

    assert_eq!(server.delete(&path).await.ok().json(), json!({ "revision": 3 }));
    server.get("/kv/a%20b").await.problem(404, "key-not-found");
    assert_eq!(server.get(&path).await.problem(404, "lease-not-found").get("outcome"), None);
    assert_detail(&server.delete(&path).await.not_applied(404, "lease-not-found"), &id);
    server.post(&format!("{path}/renew"), "").await.not_applied(404, "lease-not-found");
}

#[tokio::test]
async fn leases_are_listed_in_pages_with_those_of_etcd() {
    let server = Server::start().await;
    let mut ids = Vec::new();
    for _ in 0..3 {
        ids.push(server.new_lease(600).await);
    }
    ids.sort();
    let etcd = Request::post("/v3/lease/grant").body(Body::from(r#"{"ID": -2, "TTL": 600}"#)).expect("a request");
    assert_eq!(server.app.clone().oneshot(etcd).await.expect("a response").status(), 200);
    let first = server.get("/leases").await.ok().json();
    let listed = first["leases"].as_array().expect("a list").iter().map(|lease| lease["id"].as_str().expect("an id"));
    assert_eq!((Vec::from_iter(listed.map(str::to_owned)), &first["next"]), (ids.clone(), &json!(ids[2])));
    let second = server.get(&format!("/leases?limit=1&after={}", ids[2])).await.ok().json();
    assert_eq!((&second["leases"][0]["ttl"], &second["next"]), (&json!(600), &Value::Null));
    server.delete(&format!("/leases/{}", second["leases"][0]["id"].as_str().expect("an id"))).await.ok();
}

#[tokio::test]
async fn grants_and_revocations_are_replayed_but_renewals_never() {
    let server = Server::start().await;
    let grant = async || server.idempotent("grant", "POST", "/leases", r#"{"ttl": 600}"#).await.ok().json();
    let lease = grant().await;
    assert_eq!(grant().await, lease);
    let path = format!("/leases/{}", lease["id"].as_str().expect("an id"));
    let renew = async || server.idempotent("renew", "POST", &format!("{path}/renew"), "").await;
    for _ in 0..2 {
        let renewed = renew().await.ok();
        assert_eq!((renewed.json(), renewed.header("idempotency-replayed")), (lease.clone(), None));
    }
    let first = server.idempotent("revoke", "DELETE", &path, "").await.ok();
    let again = server.idempotent("revoke", "DELETE", &path, "").await.ok();
    assert_eq!((again.text(), again.header("idempotency-replayed")), (first.text(), Some("true")));
    renew().await.not_applied(404, "lease-not-found");
    assert_eq!(server.get("/leases").await.ok().json(), json!({ "leases": [], "next": null }));
}

#[tokio::test]
async fn invalid_lease_requests_are_rejected() {
    let server = Server::start().await;
    for body in ["{}", r#"{"ttl": 0}"#, r#"{"ttl": 9000000001}"#, r#"{"ttl": "5"}"#, r#"{"ttl": 5, "id": "1"}"#] {
        assert_detail(&server.post("/leases", body).await.not_applied(400, "invalid-request"), "ttl");
    }
    assert_detail(
        &server.post("/leases/1/renew", r#"{"ttl": 5}"#).await.not_applied(400, "invalid-request"),
        "no body",
    );
    for id in ["xyz", "12345678901234567"] {
        assert_detail(&server.get(&format!("/leases/{id}")).await.problem(400, "invalid-request"), "lease");
    }
    for uri in ["/leases?limit=0", "/leases?after=z", "/leases?x=1", "/leases/1?x=1"] {
        server.get(uri).await.problem(400, "invalid-query");
    }
    server.post("/leases?ttl=5", "").await.not_applied(400, "invalid-query");
}
