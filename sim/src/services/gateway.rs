//! A client that calls a node's JSON gateway directly, without a connection.

use std::sync::{Arc, Once};

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::BodyExt;
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate_server::Budgets;
use quorate_sim::platform::{SimPlatform, SimRuntime};
use serde_json::Value;
use tower::ServiceExt;

use super::op::Outcome;

const UNAVAILABLE: u64 = 14;

#[derive(Clone)]
pub struct GatewayClient {
    pub(super) node: Node<SimPlatform>,
    router: Router,
    leader_tasks: Arc<Once>,
}

impl GatewayClient {
    pub(super) fn new(node: Node<SimPlatform>, budgets: Budgets) -> Self {
        Self {
            router: quorate_server::etcd_with_budgets(node.clone(), budgets),
            node,
            leader_tasks: Arc::new(Once::new()),
        }
    }

    /// Starts the server's leader tasks, once. Call it in the node's process.
    pub(super) fn start_leader_tasks(&self) {
        self.leader_tasks.call_once(|| drop(SimRuntime::spawn(quorate_server::admit_reserved(self.node.clone()))));
    }

    /// The response to a unary request, or the outcome that its error implies.
    pub(super) async fn call(&self, path: &str, request: Value) -> Result<Value, Outcome> {
        let response = next(&mut self.open(path, request).await).await.expect("every call gets a response");
        let Some(error) = response["error"].as_str() else { return Ok(response) };
        Err(match error.trim_start_matches("etcdserver: ") {
            "no leader" | "leader changed" | "server stopped" | "too many requests" => Outcome::Failed,
            "mvcc: database space exceeded" => Outcome::NoSpace,
            _ if response["code"] == UNAVAILABLE => Outcome::Unknown,
            why => Outcome::Rejected(why.to_owned()),
        })
    }

    pub(super) async fn open(&self, path: &str, request: Value) -> Body {
        let request = Request::post(format!("/v3/{path}")).body(Body::from(request.to_string()));
        let response = self.router.clone().oneshot(request.expect("a well-formed request")).await;
        response.expect("the router does not fail").into_body()
    }
}

pub(super) async fn next(responses: &mut Body) -> Option<Value> {
    let chunk = responses.frame().await?.ok()?.into_data().ok()?;
    Some(serde_json::from_slice(&chunk).expect("each chunk is one response"))
}

pub(super) fn encoded(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

pub(super) fn decoded(field: &Value) -> String {
    String::from_utf8_lossy(&BASE64_STANDARD.decode(text(field)).expect("bytes are in base64")).into_owned()
}

pub(super) fn text(field: &Value) -> String {
    field.as_str().unwrap_or_default().to_owned()
}

/// 0 if the field is missing or negative.
pub(super) fn number(field: &Value) -> u64 {
    field.as_u64().or_else(|| field.as_str()?.parse().ok()).unwrap_or_default()
}
