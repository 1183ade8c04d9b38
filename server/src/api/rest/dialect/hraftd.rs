//! hraftd: `/key` with strings, `POST /join`, `GET /status`. A node that joins sends `POST /join` to a member.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use quorate::inside::Platform;
use quorate_core::MemberStatus;
use serde_json::{Value, json};

use super::add_voter;
use super::keys::{self, ValueType};
use crate::api::problem::Problem;
use crate::api::rest::api::{RestApi, RestResult};
use crate::api::rest::body::read_body;
use crate::api::rest::response::json;
use crate::client;
use crate::service::{Authz, RootCheck};
use crate::util::address::Address;

/// The delay between join attempts.
const JOIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn router<P: Platform>(api: &RestApi<P>) -> Router {
    keys::routes(api, ValueType::Strings)
        .route("/join", post(api.auth(Authz::Root(RootCheck::Quorum), join::<P>)))
        .route("/status", get(api.auth(Authz::User, status::<P>)))
}

async fn join<P: Platform>(State(api): State<RestApi<P>>, body: Body) -> RestResult<()> {
    let body = read_body(body, api.limits.value_bytes_max).await?;
    let mut fields: BTreeMap<String, String> = serde_json::from_slice(&body).unwrap_or_default();
    let (Some(address), Some(id), true) = (fields.remove("addr"), fields.remove("id"), fields.is_empty()) else {
        let detail = r#"the body must be {"addr": "host:port of the node's -raddr", "id": "its -id"}"#;
        return Err(Problem::invalid(detail).for_write());
    };
    let address = address.parse().map_err(|error| Problem::invalid(format!("{address:?}: {error}")).for_write())?;
    Ok(add_voter(api.store.node(), id, &address).await?)
}

async fn status<P: Platform>(State(api): State<RestApi<P>>) -> Response {
    let cluster = api.store.node().cluster();
    let node = |node: Option<&MemberStatus>| -> Value {
        let address = node.and_then(|node| node.member.peer_addrs.first());
        json!({ "id": node.map_or("", |node| &node.member.name), "address": address.map_or("", String::as_str) })
    };
    let by_id = |id| cluster.nodes.iter().find(|node| Some(node.id) == id);
    let others = cluster.nodes.iter().filter(|node| Some(node.id) != cluster.leader);
    json(&json!({
        "me": node(by_id(Some(cluster.node_id))),
        "leader": node(by_id(cluster.leader)),
        "followers": others.map(|other| node(Some(other))).collect::<Vec<_>>(),
    }))
}

/// Sends join requests to `to` until one succeeds. hraftd tries only once, but the new node may be started first.
pub(crate) async fn request_join(to: Address, request: String) {
    let mut last = String::new();
    loop {
        let body = Some(request.clone().into_bytes());
        let why = match client::send_json(&to.clone().into(), Method::POST, "/join", body).await {
            Ok(response) if response.is_success() => return tracing::info!(%to, "joined the cluster"),
            Ok(response) => format!("{} ({})", response.detail(), response.status),
            Err(error) => error.to_string(),
        };
        if why != last {
            tracing::warn!(%to, %why, "the cluster has not admitted this node yet; retrying every second");
            last = why;
        }
        tokio::time::sleep(JOIN_RETRY_INTERVAL).await;
    }
}
