//! `GET /cluster/health`, and whether its predictions are correct.

use std::time::Duration;

use quorate::{Node, NodeConfig};
use quorate_kv::Kv;
use serde_json::Value;

use crate::wait::holds_within;
use crate::{LIMITS, Server};

const DEADLINE: Duration = Duration::from_secs(30);

async fn health_when(server: &Server, holds: impl Fn(&Value) -> bool) -> Value {
    let mut health = Value::Null;
    let poll = async || {
        health = server.get("/cluster/health").await.json();
        holds(&health)
    };
    assert!(holds_within(DEADLINE, poll).await, "it stays {health:#}");
    health
}

/// Repeatedly stops the leader of a five-node cluster.
#[tokio::test]
async fn writes_continue_iff_the_stopped_node_was_reported_safe_to_stop() {
    let mut servers = Vec::new();
    for config in NodeConfig::local_cluster(5).expect("there are ports") {
        let node = Node::start(config, Kv).await.expect("it starts");
        servers.push(Server { app: quorate_server::app(node.clone(), LIMITS), node });
    }
    for (verdict, tolerates) in [("healthy", 2), ("degraded", 1), ("at-risk", 0)] {
        let is_settled = |health: &Value| {
            let members = health["members"].as_array().into_iter().flatten();
            let work = members.filter(|it| it["lag_entries"] == 0 && it["role"] != "unreachable").count();
            health["verdict"] == verdict
                && health["tolerates"] == tolerates
                && work == servers.len()
                && health["leader"].is_string()
        };
        let health = health_when(&servers[0], is_settled).await;
        let leader = health["members"].as_array().and_then(|all| all.iter().find(|it| it["role"] == "leader"));
        let leader = leader.expect("one of the members leads");
        let at = servers.iter().position(|server| leader["name"] == server.node.name()).expect("it runs");
        servers.remove(at).node.stop().await.expect("it stops");

        let is_written = async || servers[0].put("/kv/a", "1").await.status == 200;
        let is_safe = leader["if_stopped"]["safe"] == true;
        let continues = holds_within(if is_safe { DEADLINE } else { Duration::from_secs(2) }, is_written).await;
        assert_eq!((is_safe, continues), (tolerates > 0, tolerates > 0), "{health:#}");
    }
    let health = health_when(&servers[0], |health| health["verdict"] == "down").await;
    assert!(health["leader"].is_null() && health["reason"].to_string().contains("2 of 5 voters"), "{health:#}");
}

#[tokio::test]
async fn node_without_a_cluster_reports_down() {
    let server = Server::start_with(&["--initial-cluster-state", "existing"]).await;
    let health = server.get("/cluster/health").await.json();
    assert!(health["verdict"] == "down" && health["reason"].to_string().contains("not a member"), "{health:#}");
    server.get("/cluster/health?verbose").await.problem(400, "invalid-query");
}
