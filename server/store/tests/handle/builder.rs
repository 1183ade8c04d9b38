//! Starting, serving and stopping.

use std::net::TcpListener;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use futures_util::FutureExt;
use quorate_store::{Json, NodeConfig, Store};
use tempfile::TempDir;

use crate::{LONG, eventually, free_addresses, http, start, within};

#[tokio::test]
async fn clients_and_the_application_share_the_store_and_the_address() {
    let name = async |State(store): State<Store>| store.name().to_owned();
    let builder = Store::builder(NodeConfig::in_memory("n1")).serve("127.0.0.1:0");
    let store = builder.routes(Router::new().route("/", get(name))).start().await.expect("it starts");
    within(store.ready()).await.expect("it runs");
    let send = async |request, body| http(&store.api_urls()[0], request, body).await.expect("a response");
    assert_eq!(send("GET /", "").await, (200, "n1".to_owned()));
    assert_eq!(send("GET /ui", "").await.0, 200);
    store.put("a", Json([1])).await.expect("it is written");
    assert_eq!(send("GET /kv/a", "").await, (200, "[1]".to_owned()));
    assert_eq!(send("POST /v3/kv/put", r#"{"key": "Yg==", "value": "Mg=="}"#).await.0, 200);
    assert_eq!(store.get("b").await.expect("it is read").expect("it exists").value, "2");
    let advertised = store.status().nodes[0].member.api_addrs.clone();
    assert_eq!(advertised, [store.api_urls()[0].trim_start_matches("http://")]);

    let lock = store.lock("l", LONG).await.expect("it is free");
    let (_, holder) = send("GET /locks/l", "").await;
    assert!(holder.contains(&format!("\"token\":{}", lock.token())), "{holder}");
    store.stop().await.expect("it stops");
    assert!(!http(&store.api_urls()[0], "GET /", "").await.is_ok_and(|(_, body)| body == "n1"));
}

#[tokio::test]
async fn lone_store_has_no_peer_port_and_advertises_its_current_client_address() {
    let dir = TempDir::new().expect("a directory");
    for _ in 0..2 {
        let builder = Store::builder(NodeConfig::durable("n1", dir.path())).serve("127.0.0.1:0");
        let store = builder.start().await.expect("it starts");
        within(store.ready()).await.expect("it runs");
        assert!(store.status().nodes[0].member.peer_addrs.is_empty());
        let url = &store.api_urls()[0];
        let members = async || http(url, "POST /v3/cluster/member/list", "{}").await.expect("a response").1;
        eventually(async || members().await.contains(url)).await;
        store.stop().await.expect("it stops");
    }
}

#[tokio::test]
async fn foreign_host_is_rejected_with_the_method_that_allows_it() {
    let mut node = NodeConfig::in_memory("n1");
    node.api_addrs = vec!["advertised.example:80".to_owned()];
    let store = Store::builder(node).serve("127.0.0.1:0").allow_host("lb.example").start().await.expect("it starts");
    within(store.ready()).await.expect("it runs");
    let get = async |host| http(&store.api_urls()[0], &format!("GET http://{host}/kv"), "").await.expect("a response");
    let (status, body) = get("rebound.example").await;
    assert!(status == 403 && body.contains("Builder::allow_host"), "{body}");
    assert_eq!([get("advertised.example").await.0, get("lb.example").await.0], [200, 200]);
}

#[tokio::test]
async fn metrics_address_has_no_routes_of_the_application() {
    let [address] = free_addresses(73);
    let builder = Store::builder(NodeConfig::in_memory("n1")).serve("127.0.0.1:0").serve_metrics(&address);
    let store = builder.routes(Router::new().route("/{any}", get("secret"))).start().await.expect("it starts");
    assert_eq!(http(&store.api_urls()[0], "GET /livez", "").await.expect("a response").1, "secret");
    assert_eq!(http(&address, "GET /livez", "").await.expect("a response").1.trim(), "ok");
    store.stop().await.expect("it stops");
}

#[tokio::test]
async fn shutdown_continues_when_its_future_is_dropped() {
    let store = Store::builder(NodeConfig::in_memory("n1")).serve("127.0.0.1:0").start().await.expect("it starts");
    assert!(store.stop().now_or_never().is_none());
    within(store.stopped()).await.expect("it stops");
}

#[tokio::test]
async fn application_keeps_its_permissions_when_authentication_is_enabled() {
    let store = Store::builder(NodeConfig::in_memory("n1")).serve("127.0.0.1:0").start().await.expect("it starts");
    within(store.ready()).await.expect("it runs");
    let mut changes = store.watch("a").await.expect("it begins");
    let send = async |request, body| http(&store.api_urls()[0], request, body).await.expect("a response").0;
    assert_eq!(send("POST /v3/auth/user/add", r#"{"name": "root", "password": "secret"}"#).await, 200);
    assert_eq!(send("POST /v3/auth/user/grant", r#"{"user": "root", "role": "root"}"#).await, 200);
    assert_eq!(send("POST /v3/auth/enable", "{}").await, 200);
    assert_eq!(send("GET /kv/a", "").await, 401);
    let lock = store.lock("l", LONG).await.expect("it is free");
    let revision = store.put_with_lease("a", "1", lock.lease().id()).await.expect("it is written");
    assert_eq!(within(changes.next_event()).await.expect("it is permitted").revision(), revision);
    assert_eq!(store.list("").await.expect("it is permitted").entries.len(), 2);
    assert!(store.backup().await.is_ok());
    lock.unlock().await.expect("it is permitted");
}

#[tokio::test]
async fn invalid_settings_name_their_method_and_change_nothing() {
    let dir = TempDir::new().expect("a directory");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let builder = || Store::builder(NodeConfig::durable("n1", dir.path().join("data")));
    for (builder, part) in [
        (builder().serve("nowhere"), "Builder::serve(\"nowhere\")"),
        (builder().serve_metrics(taken.local_addr().expect("it is bound").to_string()), "Builder::serve_metrics"),
        (builder().routes(Router::new()), "call Builder::serve"),
        (builder().memory_limit_mib(1), "at least 256"),
        (builder().serve("127.0.0.1:0").tls(quorate_store::TlsFiles::new("no.pem", "no-key.pem")), "no.pem"),
        (Store::builder(NodeConfig::in_memory("a=b")), "name"),
    ] {
        let error = builder.start().await.expect_err(part).to_string();
        assert!(error.contains(part), "{error}");
    }
    assert!(!dir.path().join("data").exists());
}

#[tokio::test]
async fn directory_is_released_by_a_stop_and_by_the_last_drop() {
    let dir = TempDir::new().expect("a directory");
    let builder = || Store::builder(NodeConfig::durable("n1", dir.path())).serve("127.0.0.1:0");
    let stopped = builder().start().await.expect("it starts");
    within(stopped.ready()).await.expect("it runs");
    stopped.put("a", "1").await.expect("it is written");
    assert!(builder().start().await.is_err());
    for _ in 0..2 {
        stopped.stop().await.expect("it stops");
    }

    let dropped = builder().start().await.expect("the directory is free");
    within(dropped.ready()).await.expect("it runs");
    let mut watch = dropped.watch_after("a", 0);
    let lock = dropped.lock("l", LONG).await.expect("it is free");
    within(watch.next_event()).await.expect("the key is there");
    drop((dropped, watch, lock));
    eventually(async || async { builder().start().await.ok()?.stop().await.ok() }.await.is_some()).await;

    let last = start(NodeConfig::durable("n1", dir.path())).await;
    within(last.ready()).await.expect("it runs");
    assert_eq!(last.list("").await.expect("it is read").entries.len(), 1);
    last.stop().await.expect("it stops");
}
