//! Cluster membership: list the members as this node sees them, add, remove and promote one, or transfer leadership.

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::Uri;
use axum::response::Response;
use quorate::{MemberError, MissingPeer, NewMember};
use quorate_core::NodeId;
use serde::{Deserialize, Serialize};

use super::api::{RestApi, RestResult};
use super::query::QueryParams;
use super::response::json;
use crate::api::problem::Problem;
use crate::util::name::validate_member;

/// The `{name}` of a route: the name or the id of a member.
type NamePath = Result<Path<String>, PathRejection>;

/// The response of `GET /cluster/nodes`. Ids are 16 hexadecimal digits.
#[derive(Deserialize, Serialize)]
pub struct NodesResponse {
    #[serde(default)]
    pub cluster_id: String,
    /// The responding node.
    #[serde(default)]
    pub node_id: String,
    #[serde(default)]
    pub term: u64,
    pub leader: Option<String>,
    pub nodes: Vec<NodeJson>,
    /// Configured peers that are not members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingNodeJson>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct MissingNodeJson {
    pub name: String,
    pub peer_addrs: Vec<String>,
    pub why: String,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct NodeJson {
    pub id: String,
    pub name: String,
    pub status: String,
    pub voter: bool,
    pub peer_addrs: Vec<String>,
    pub api_addrs: Vec<String>,
    /// The member's disk is known to be full, so it accepts no writes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// The member cannot keep up with the write rate: it lags and receives snapshots.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub too_slow: bool,
    /// The member's state has diverged from this node's: one of the two applied the log differently.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub state_differs: bool,
    /// Why the member is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

pub(crate) async fn nodes(State(api): State<RestApi>) -> Response {
    let mut cluster = api.store.node().cluster();
    let nodes = cluster.nodes.into_iter().map(|node| NodeJson {
        why: cluster.unreachable.remove(&node.id),
        id: node.id.to_string(),
        disk_full: cluster.disk_full.contains(&node.id),
        too_slow: cluster.too_slow.contains(&node.id),
        state_differs: cluster.differ.contains(&node.id),
        name: node.member.name,
        status: node.status.as_str().to_owned(),
        voter: node.voter,
        peer_addrs: node.member.peer_addrs,
        api_addrs: node.member.api_addrs,
    });
    let missing = cluster.missing.into_iter();
    let missing = missing.map(|MissingPeer { name, peer_addrs, why }| MissingNodeJson { name, peer_addrs, why });
    json(&NodesResponse {
        cluster_id: cluster.cluster_id.to_string(),
        node_id: cluster.node_id.to_string(),
        term: cluster.term,
        leader: cluster.leader.map(|id| id.to_string()),
        nodes: nodes.collect(),
        missing: missing.collect(),
    })
}

/// Body of `POST /cluster/nodes`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberAddBody {
    name: String,
    peer_addrs: Vec<String>,
    #[serde(default)]
    learner: bool,
}

/// Body of `POST /cluster/leader`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TransferBody {
    to: Option<String>,
}

/// The response to a membership change or a leadership transfer.
#[derive(Deserialize, Serialize)]
pub struct ChangedMember {
    pub id: String,
    /// The name of the new leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

fn changed(done: Result<NodeId, MemberError>) -> RestResult {
    Ok(json(&ChangedMember { id: done?.to_string(), name: None }))
}

pub(crate) async fn add(State(api): State<RestApi>, body: Body) -> RestResult {
    let example = r#"{"name": "n4", "peer_addrs": ["10.0.0.4:2380"]}, and "learner": true for a non-voting member"#;
    let add: MemberAddBody = api.read_json(body, example).await?;
    let member = NewMember { name: add.name, peer_addrs: add.peer_addrs, learner: add.learner };
    let member = validate_member(member).map_err(|why| invalid(format!("{why}; the body must be {example}")))?;
    changed(api.store.node().add_member(member).await)
}

pub(crate) async fn remove(State(api): State<RestApi>, who: NamePath, uri: Uri) -> RestResult {
    let force = QueryParams::parse(&uri, &["force"]).and_then(|query| query.flag("force"));
    let force = force.map_err(Problem::for_write)?;
    let name = name(who)?;
    api.store.boxed_cutover().await.map_err(|error| Problem::from(error).for_write())?;
    changed(api.store.node().remove_member(&name, force).await)
}

pub(crate) async fn promote(State(api): State<RestApi>, who: NamePath) -> RestResult {
    changed(api.store.node().promote_member(&name(who)?).await)
}

pub(crate) async fn transfer(State(api): State<RestApi>, body: Body) -> RestResult {
    let example = r#"{"to": "n2"}, or {} for the most up-to-date voter"#;
    let TransferBody { to } = api.read_json(body, example).await?;
    let id = api.store.node().transfer_leadership(to.as_deref()).await.map_err(|error| {
        let is_single_voter = api.store.node().cluster().nodes.iter().filter(|node| node.voter).count() == 1;
        match error {
            // A retry would not help.
            MemberError::Unreachable(_) if is_single_voter && to.is_none() => {
                MemberError::Conflict("this cluster has only one voter; add a member, or promote a learner".to_owned())
            }
            other => other,
        }
    })?;
    let leader = api.store.node().cluster().nodes.into_iter().find(|node| node.id == id);
    Ok(json(&ChangedMember { id: id.to_string(), name: leader.map(|node| node.member.name) }))
}

fn invalid(detail: String) -> Problem {
    Problem::invalid(detail).for_write()
}

fn name(who: NamePath) -> RestResult<String> {
    who.map(|Path(name)| name).map_err(|error| invalid(error.body_text()))
}
