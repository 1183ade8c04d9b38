//! Readiness notification for systemd, and for scripts that read etcd's log.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::{ClusterId, Consistency, InitialState, Node, NodeStatus};
use quorate_store::Store;
use quorate_store::inside::util::url::Url;
use tokio::time::{Instant, sleep};

use super::systemd::{Systemd, status};
use crate::config::{ETCD_VERSION, ServerConfig};

const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The poll interval after startup.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node without data needs to discover an existing cluster among its initial members.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Reports readiness when etcd would, and with its log messages.
pub(super) async fn notify_as_etcd(store: Store, node: Node) {
    if store.ready().await.is_err() {
        return;
    }
    tracing::info!("published local member to cluster through raft");
    tracing::info!(version = ETCD_VERSION, "enabled capabilities for version");
    tracing::info!("ready to serve client requests");
    for url in store.api_urls().iter().filter_map(|url| url.parse::<Url>().ok()) {
        let address = &url.address;
        if url.is_https() {
            tracing::info!(%address, "serving client traffic securely")
        } else {
            tracing::info!(%address, "serving client traffic insecurely; this is strongly discouraged!")
        }
    }
    if let Some(systemd) = Systemd::find()
        && systemd.notify("READY=1").await
    {
        tracing::info!("successfully notified init daemon");
    }
    log_peer_connections(&node).await;
}

/// Logs etcd's line for each peer that becomes reachable. Bitnami's start script takes it as proof that the node is
/// still a member, so it must not be logged before the node is ready.
async fn log_peer_connections(node: &Node) {
    let mut connected = BTreeSet::new();
    loop {
        let mut peers = node.cluster().nodes;
        peers.retain(|peer| peer.id != node.node_id() && peer.status != NodeStatus::Unreachable);
        for peer in peers.iter().filter(|peer| !connected.contains(&peer.id)) {
            tracing::info!(peer = peer.member.name, "established TCP streaming connection with remote peer");
        }
        connected = peers.iter().map(|peer| peer.id).collect();
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the node, if it has no data, bootstraps a cluster together with peers.
pub(super) fn bootstraps_with_peers(config: &ServerConfig) -> bool {
    config.initial_cluster_state == InitialState::New
        && config.initial_cluster.iter().any(|(name, _)| *name != config.name)
}

/// Notifies systemd when startup completes, and whenever the result of `/readyz` changes.
///
/// A member has started once it has caught up: only then may a rolling restart stop the next one. A node that waits to
/// bootstrap counts as started earlier: no quorum depends on it, and the next node may be started only afterwards.
pub(super) async fn notify_systemd(systemd: Systemd, node: Node, has_peers: bool) {
    let start = Instant::now();
    let mut has_started = false;
    let mut has_caught_up = false;
    let mut sent = String::new();
    loop {
        let mut ready = node.health().ready;
        if ready.is_ok() && !has_caught_up {
            has_caught_up = node.read(Consistency::Linearizable).await.is_ok();
            ready = has_caught_up.then_some(()).ok_or_else(|| "this node has not caught up yet".to_owned());
        }
        let waits_for_others =
            has_peers && node.cluster_id() == ClusterId::NONE && start.elapsed() >= DISCOVERY_TIMEOUT;
        let starts_now = !has_started && (ready.is_ok() || waits_for_others);
        let line = status(&ready.map_or_else(|why| format!("not ready: {why}"), |()| "ready".to_owned()));
        if starts_now || line != sent {
            let message = if starts_now { format!("READY=1\n{line}") } else { line.clone() };
            if !systemd.notify(&message).await {
                return;
            }
            sent = line;
        }
        has_started |= starts_now;
        sleep(if has_started { POLL_INTERVAL } else { STARTUP_POLL_INTERVAL }).await;
    }
}
