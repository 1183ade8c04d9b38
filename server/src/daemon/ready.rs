//! Readiness notification for systemd, and for scripts that read etcd's log.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::inside::Platform;
use quorate::{ClusterId, Consistency, InitialState, Node, NodeStatus};
use tokio::time::{Instant, sleep};

use super::systemd::{Systemd, status};
use crate::config::{ETCD_VERSION, ServerConfig};
use crate::service::Store;
use crate::util::url::Url;

const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The poll interval after startup.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node without data needs to discover an existing cluster among its initial members.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Waits until the node is a member, has a leader and has caught up.
pub(super) async fn wait_until_ready<P: Platform>(store: Store<P>) {
    while store.node().health().ready.is_err() || store.view(Consistency::Linearizable).await.is_err() {
        sleep(STARTUP_POLL_INTERVAL).await;
    }
}

/// Reports readiness when etcd would, and with its log messages.
pub(super) async fn notify_as_etcd<P: Platform>(store: Store<P>, urls: Vec<Url>) {
    wait_until_ready(store.clone()).await;
    // A changed limit holds when the node reports that it is ready. After a failure, a background task retries.
    drop(store.report_flags().await);
    tracing::info!("published local member to cluster through raft");
    tracing::info!(version = ETCD_VERSION, "enabled capabilities for version");
    tracing::info!("ready to serve client requests");
    for url @ Url { address, .. } in &urls {
        match url.is_https() {
            true => tracing::info!(%address, "serving client traffic securely"),
            false => tracing::info!(%address, "serving client traffic insecurely; this is strongly discouraged!"),
        }
    }
    if let Some(systemd) = Systemd::find()
        && systemd.notify("READY=1").await
    {
        tracing::info!("successfully notified init daemon");
    }
    log_peer_connections(store.node()).await;
}

/// Logs etcd's line for each peer that becomes reachable. Bitnami's start script takes it as proof that the node is
/// still a member, so it must not be logged before the node is ready.
async fn log_peer_connections<P: Platform>(node: &Node<P>) {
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
pub(super) async fn notify_systemd<P: Platform>(systemd: Systemd, node: Node<P>, has_peers: bool) {
    let start = Instant::now();
    let (mut has_started, mut has_caught_up, mut sent) = (false, false, String::new());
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
