//! hraftd: `/key` with strings, `POST /join`, `GET /status`. A node that joins sends `POST /join` to a member.

use std::collections::BTreeMap;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use axum::routing::{get, post};
use quorate_core::MemberStatus;
use serde_json::{Value, json};

use super::add_voter;
use super::keys::{self, ValueType};
use crate::api::problem::Problem;
use crate::api::rest::api::{RestApi, RestResult};
use crate::api::rest::body::read_body;
use crate::api::rest::response::json;
use crate::service::{Authz, RootCheck};

pub(super) fn router(api: &RestApi) -> Router {
    keys::routes(api, ValueType::Strings)
        .route("/join", post(api.auth(Authz::Root(RootCheck::Quorum), join)))
        .route("/status", get(api.auth(Authz::User, status)))
}

async fn join(State(api): State<RestApi>, body: Body) -> RestResult<()> {
    let body = read_body(body, api.limits.value_bytes_max).await?;
    let mut fields: BTreeMap<String, String> = serde_json::from_slice(&body).unwrap_or_default();
    let (Some(address), Some(id), true) = (fields.remove("addr"), fields.remove("id"), fields.is_empty()) else {
        let detail = r#"the body must be {"addr": "host:port of the node's -raddr", "id": "its -id"}"#;
        return Err(Problem::invalid(detail).for_write());
    };
    let address = address.parse().map_err(|error| Problem::invalid(format!("{address:?}: {error}")).for_write())?;
    Ok(add_voter(api.store.node(), id, &address).await?)
}

async fn status(State(api): State<RestApi>) -> Response {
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
