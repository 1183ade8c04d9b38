//! `/locks`.

use axum::body::Body;
use model::api::ByteString;
use model::api::lock::{Acquire, AcquireMethod, LeaderKey, LockRequest, LockResponse};
use model::call::Outcome;
use openraft_rt::Instant;
use quorate_sim::platform::SimInstant;
use serde_json::{Value, json};

use super::lease::{decoded, lease_id, number};
use super::transport::{Reply, Url, call, encoded, fetch};
use crate::workload::client::exchange::Exchange;

pub(super) fn supports(request: &LockRequest) -> bool {
    !matches!(request, LockRequest::Acquire(request) if !request.is_rest())
        && matches!(
            request,
            LockRequest::Acquire(_) | LockRequest::Get { .. } | LockRequest::Release { .. } | LockRequest::Malformed(_)
        )
}

pub(super) async fn send(exchange: &Exchange, request: &LockRequest) -> Result<LockResponse, Outcome> {
    match request {
        LockRequest::Acquire(request) => acquire(exchange, request).await,
        LockRequest::Get { name } => {
            let json = call(exchange, url(name).request("GET"), None).await?;
            let holder = Some(&json["holder"]).filter(|holder| !holder.is_null());
            let holder = holder.map(|it| (entry(&json["name"], it), it["holder"].as_str().expect("a text").into()));
            let revision = number(&json["revision"]);
            let waiting = number(&json["waiting"]) as usize;
            Ok(LockResponse::Status { revision, holder, waiting })
        }
        LockRequest::Release { name, token } => {
            let json = call(exchange, url(name).with("token", Some(token)).request("DELETE"), None).await?;
            let released = json["released"].as_bool().expect("a boolean");
            Ok(LockResponse::Released { revision: number(&json["revision"]), released })
        }
        LockRequest::Malformed([method, target, body, problem]) => {
            let request = Url((*target).to_owned()).request(method).header("content-type", "application/json");
            let reply = fetch(exchange, request, Body::from(*body)).await?;
            if is_problem(&reply, problem)? { Ok(LockResponse::Invalid) } else { Err(reply.problem(exchange)) }
        }
        _ => unreachable!("only etcd's API"),
    }
}

async fn acquire(exchange: &Exchange, request: &Acquire) -> Result<LockResponse, Outcome> {
    let Acquire { name, lease, value, method: AcquireMethod::Post { ttl_s, wait_ms } } = request else {
        unreachable!("only etcd's API")
    };
    let fields = [
        ("lease", (*lease != 0).then(|| json!(format!("{lease:016x}")))),
        ("ttl", ttl_s.map(Value::from)),
        ("wait", wait_ms.map(|ms| json!(ms as f64 / 1000.0))),
        ("holder", (!value.is_empty()).then(|| json!(String::from_utf8_lossy(value)))),
    ];
    let body: Value = fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
    let body = if body == json!({}) { String::new() } else { body.to_string() };
    let request = url(name).request("POST").header("content-type", "application/json");
    let started = SimInstant::now();
    let reply = fetch(exchange, request, body.into()).await?;
    let json = reply.json()?;
    if reply.status.is_success() {
        let is_replayed = reply.header("idempotency-replayed") == Some("true");
        return Ok(LockResponse::Held { entry: entry(&json["name"], &json), ttl_s: number(&json["ttl"]), is_replayed });
    }
    if reply.status != 409 || !is_problem(&reply, "locked")? {
        return Err(reply.problem(exchange));
    }
    let after_token = json["detail"].as_str().and_then(|detail| detail.rsplit_once("with the token "));
    let token =
        after_token.and_then(|(_, rest)| rest.split_once(';')?.0.parse().ok()).ok_or_else(|| reply.unexpected())?;
    Ok(LockResponse::TimedOut { token, waited_ms: started.elapsed().as_micros().div_ceil(1000) as u64 })
}

fn url(name: &ByteString) -> Url {
    Url(format!("/locks/{}", encoded(name)))
}

fn entry(name: &Value, json: &Value) -> LeaderKey {
    let rev = number(&json["token"]);
    let lease = lease_id(&json["lease"]);
    LeaderKey { name: decoded(name), key: decoded(&json["key"]), rev, lease }
}

fn is_problem(reply: &Reply, kind: &str) -> Result<bool, Outcome> {
    Ok(reply.status.is_client_error() && reply.json()?["type"] == format!("urn:quorate:problem:{kind}"))
}
