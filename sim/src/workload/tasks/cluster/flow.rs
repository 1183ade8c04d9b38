//! Requests that depend on a response, on the node or on the plan.

use std::time::Duration;

use model::api::Response;
use model::api::cluster::{ClusterRequest, ClusterResponse, member_id};
use model::call::{Outcome, Protocol};
use openraft_rt::AsyncRuntime;
use quorate_sim::platform::{SimRuntime, global_now};

use crate::workload::client::Session;
use crate::workload::options;

/// How long, and at which interval, a client asks whether the cluster has become healthy.
const HEALTHY_WITHIN_NS: u64 = 2_000_000_000;
const HEALTH_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub(crate) enum Flow {
    /// A request that can delay other clients. It is not sent in a run that must serve all of them.
    Disruptive(ClusterRequest),
    /// The operator removes a node.
    Remove {
        node_id: u64,
    },
    /// The operator transfers the leadership. Only the leader accepts etcd's request.
    Transfer {
        name: String,
        node_id: Option<u64>,
    },
    /// As `etcdctl alarm disarm`.
    DisarmAll,
    /// Hashes the current revision, and again after this pause.
    Rehash {
        ms: u64,
    },
    AwaitHealth,
}

impl Flow {
    pub(crate) async fn run(&self, session: &Session) {
        let send = async |request: ClusterRequest| match session.send(request.into()).await {
            Outcome::Ok(Response::Cluster(response)) => Some(response),
            _ => None,
        };
        let server = &session.server;
        let is_etcd = session.protocol != Protocol::Rest;
        match self {
            Self::Disruptive(_) if server.setup.plan.maintenance().is_some() => {}
            Self::Disruptive(request) => drop(send(request.clone()).await),
            // Without `strict_reconfig`, etcd's request forces a removal that costs the quorum.
            Self::Remove { node_id }
                if is_etcd && options::of_node(&server.setup, server.node.node_id().0).1.strict_reconfig =>
            {
                send(ClusterRequest::MemberRemove { id: member_id(*node_id) }).await;
            }
            Self::Remove { node_id } => {
                send(ClusterRequest::NodeRemove { node: format!("{node_id:016x}"), force: false }).await;
            }
            Self::Transfer { name, node_id } => {
                let id = node_id.map_or(0, member_id);
                if !is_etcd || send(ClusterRequest::MoveLeader { id }).await.is_none() {
                    send(ClusterRequest::Transfer { to: Some(name.clone()) }).await;
                }
            }
            Self::DisarmAll => {
                let Some(ClusterResponse::Alarms(alarms)) = send(ClusterRequest::AlarmList { kind: None }).await else {
                    return;
                };
                for alarm in alarms {
                    send(ClusterRequest::AlarmDisarm(alarm)).await;
                }
            }
            Self::Rehash { ms } => {
                if let Some(ClusterResponse::Hash { hashed, .. }) = send(ClusterRequest::HashKv { revision: 0 }).await {
                    SimRuntime::sleep(Duration::from_millis(*ms)).await;
                    send(ClusterRequest::HashKv { revision: hashed }).await;
                }
            }
            Self::AwaitHealth => {
                let deadline_ns = global_now() + HEALTHY_WITHIN_NS;
                while global_now() < deadline_ns {
                    match send(ClusterRequest::Health).await {
                        Some(ClusterResponse::Health { is_healthy: false, .. }) => {
                            SimRuntime::sleep(HEALTH_INTERVAL).await
                        }
                        _ => return,
                    }
                }
            }
        }
    }

    pub(crate) fn may_write(&self) -> bool {
        !matches!(self, Self::Rehash { .. } | Self::AwaitHealth)
    }
}
