//! Logs the catch-up progress of a joining node. Snapshot transfers log their own progress.

use std::time::Duration;

use quorate::Node;

const LOG_INTERVAL: Duration = Duration::from_secs(2);

/// Ends when the node is a voter or a caught-up learner. Logs nothing if that happens quickly.
pub(super) async fn log_progress(node: Node) {
    let mut logged = None;
    loop {
        // Under load, some of the entries that are committed at any moment are not applied yet.
        let committed = node.metrics().committed_index;
        tokio::time::sleep(LOG_INTERVAL).await;
        let cluster = node.cluster();
        let metrics = node.metrics();
        let own = cluster.nodes.iter().find(|member| member.id == cluster.node_id);
        let applied = metrics.applied_index;
        let received = metrics.last_index;
        let is_caught_up = applied >= committed && node.health().ready.is_ok();
        if own.is_some_and(|own| own.voter || own.member.stays_learner && is_caught_up) {
            return logged.map_or((), |_| tracing::info!(applied, "this node has joined, and has caught up"));
        }
        if applied > logged.unwrap_or(0) {
            tracing::info!(applied, received, "this node is catching up with the log of the cluster");
            logged = Some(applied);
        }
    }
}
