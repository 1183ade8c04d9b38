//! HTTP requests and responses of the REST API.

use std::fmt::Display;

use axum::body::Body;
use axum::http::request::Builder;
use axum::http::{HeaderMap, Request, StatusCode};
use bytes::Bytes;
use http_body_util::BodyExt;
use model::call::Outcome;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use quorate::Health;
use quorate_sim::subject::HealthReport;
use serde_json::Value;
use tower::ServiceExt;

use super::errors::outcome_of;
use crate::workload::client::exchange::Exchange;
use crate::workload::client::quote;
use crate::workload::server::Server;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// Percent-encodes bytes for a path or a query. A slash needs no encoding.
pub(super) fn encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, RESERVED).to_string()
}

/// A path with a query.
pub(super) struct Url(pub(super) String);

impl Url {
    /// Adds a parameter, if it has a value. The value must be [`encoded`].
    pub(super) fn with(self, name: &str, value: Option<impl Display>) -> Self {
        let separator = if self.0.contains('?') { '&' } else { '?' };
        match value {
            Some(value) => Self(format!("{}{separator}{name}={value}", self.0)),
            None => self,
        }
    }

    pub(super) fn request(self, method: &str) -> Builder {
        Request::builder().method(method).uri(self.0)
    }
}

/// A complete response.
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Reply {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(super) fn json(&self) -> Result<Value, Outcome> {
        serde_json::from_slice(&self.body).map_err(|_| self.unexpected())
    }

    /// The outcome that this problem reports.
    pub(super) fn problem(&self, exchange: &Exchange) -> Outcome {
        self.json().map_or_else(|outcome| outcome, |problem| outcome_of(exchange, &problem))
    }

    pub(super) fn unexpected(&self) -> Outcome {
        Outcome::Unexpected(format!("{}: {}", self.status, quote::rest_body(&self.body)))
    }
}

/// Sends a request, and returns the response whatever its status.
pub(super) async fn fetch(exchange: &Exchange, request: Builder, body: Body) -> Result<Reply, Outcome> {
    let (head, body) = exchange.http(request, body).await.into_parts();
    // The connection would be reset.
    let body = body.collect().await.map_err(|_| Outcome::Unknown)?.to_bytes();
    Ok(Reply { status: head.status, headers: head.headers, body })
}

/// Sends a request with an optional JSON body, and returns the JSON of a successful response.
pub(super) async fn call(exchange: &Exchange, request: Builder, body: Option<Value>) -> Result<Value, Outcome> {
    let reply = match body {
        Some(json) => {
            fetch(exchange, request.header("content-type", "application/json"), json.to_string().into()).await?
        }
        None => fetch(exchange, request, Body::empty()).await?,
    };
    if reply.status.is_success() { reply.json() } else { Err(reply.problem(exchange)) }
}

/// Probes liveness and readiness, as Kubernetes does. An alarm that a client has left behind does not count.
pub(crate) async fn probe(server: &Server) -> Option<Health> {
    let check = async |path| {
        let response = server.router.clone().oneshot(Request::get(path).body(Body::empty()).ok()?).await.ok()?;
        let is_ok = response.status() == StatusCode::OK;
        let why = response.into_body().collect().await.ok()?.to_bytes();
        Some(if is_ok { Ok(()) } else { Err(String::from_utf8_lossy(&why).into_owned()) })
    };
    Some(Health::new(check("/livez").await?, check("/readyz?exclude=data_corruption").await?))
}

/// The response of `GET /cluster/health`, which every running node must send.
pub(crate) async fn health_report(server: &Server) -> HealthReport {
    let request = Request::get("/cluster/health").body(Body::empty()).expect("the path is valid");
    let response = server.router.clone().oneshot(request).await.expect("a router is infallible");
    let body = response.into_body().collect().await.expect("the body is in memory").to_bytes();
    let json: Value = serde_json::from_slice(&body).expect("the report is JSON");
    let items = |name: &str| json[name].as_array().unwrap_or_else(|| panic!("no {name} in {json}")).iter();
    let text = |value: &Value| value.as_str().expect("the field is text").to_owned();
    let safe = items("members").filter(|member| member["if_stopped"]["safe"] == true);
    let findings = items("findings").map(|it| format!("{} {}", text(&it["reason"]), text(&it["next_step"])));
    HealthReport {
        is_down: json["verdict"] == "down",
        safe_to_stop: safe.map(|member| text(&member["name"])).collect(),
        findings: findings.collect(),
    }
}
