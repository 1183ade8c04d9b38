//! The `grpc.health.v1.Health` service, and etcd's `GET /health`. Neither starts the MVCC history.

use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use futures_util::stream;
use openraft_rt::AsyncRuntime;
use quorate::Consistency;
use quorate::inside::Runtime;
use serde_json::json;

use super::gateway;
use super::messages::{CLIENT_SERVICE, HealthRequest, HealthResponse};
use super::routes::GrpcRoutes;
use crate::service::{Authz, Service, ServiceError};

const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;
const SERVICE_UNKNOWN: i32 = 3;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .service("grpc.health.v1.Health")
        .unary("Check", &[], Authz::Public, |store, HealthRequest { service }| async move {
            match serving_status(&store, &service) {
                SERVICE_UNKNOWN => Err(ServiceError::UnknownService.into()),
                status => Ok(HealthResponse { status }),
            }
        })
        .server_streaming("Watch", &[], Authz::Public, |store, HealthRequest { service }| {
            stream::unfold((store, service, None), |(store, service, sent)| async move {
                while sent == Some(serving_status(&store, &service)) {
                    Runtime::sleep(POLL_INTERVAL).await;
                }
                let status = serving_status(&store, &service);
                Some((Ok(HealthResponse { status }), (store, service, Some(status))))
            })
        })
}

fn serving_status(store: &Service, service: &str) -> i32 {
    match service {
        "" | CLIENT_SERVICE if store.node().health().live.is_ok() => SERVING,
        "" | CLIENT_SERVICE => NOT_SERVING,
        _ => SERVICE_UNKNOWN,
    }
}

/// `GET /health?serializable=true&exclude=NOSPACE`
pub(super) async fn get(State(store): State<Service>, uri: Uri) -> Response {
    let (status, health, reason) = match check(&store, uri.query().unwrap_or_default()).await {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
    };
    gateway::json(status, json!({ "health": health, "reason": reason }).to_string().into())
}

async fn check(store: &Service, query: &str) -> Result<(), String> {
    let has = |name: &str, value: &str| query.split('&').any(|pair| pair.split_once('=') == Some((name, value)));
    let consistency = if has("serializable", "true") { Consistency::Stale } else { Consistency::Linearizable };
    if consistency == Consistency::Linearizable {
        // Unlike in etcd, the read below succeeds without any disk.
        store.node().check_disks().map_err(|why| format!("DISK STALLED: {why}"))?;
        if !store.node().has_leader() {
            return Err("RAFT NO LEADER".to_owned());
        }
    }
    if store.node().is_in_wrong_cluster() {
        return Err("WRONG CLUSTER: other nodes of this node's list are in another cluster".to_owned());
    }
    let view = store.node().read(consistency).await.map_err(|error| format!("RANGE ERROR:{error}"))?;
    let alarms = store.alarms(&view).map_err(|error| format!("ALARM ERROR:{error}"))?;
    let raised = alarms.into_iter().find(|alarm| !has("exclude", alarm.name()));
    raised.map_or(Ok(()), |alarm| Err(format!("ALARM {}", alarm.name())))
}
