//! A node's background tasks. Every task ends when the node shuts down.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;

use super::disk::{commit_when_idle, reclaim};
use super::inner::NodeInner;

impl NodeInner {
    /// Starts the background tasks. This node does not campaign for the first `quiet`.
    pub(crate) fn start_tasks(self: &Arc<Self>, quiet: Option<Duration>) {
        self.run(|node| async move { node.life.watch_consensus().await });
        self.run(|node| async move { node.leaders.send_heartbeats().await });
        self.run(|node| async move { node.writes.run_ticker().await });
        self.run(|node| async move { node.peers.ping_peers().await });
        self.run(|node| async move { node.leaders.watch_leaders().await });
        self.run(|node| async move { node.peers.watch_identity().await });
        self.run(|node| async move { node.peers.watch_cluster_ids().await });
        self.run(|node| async move { node.compaction.compact().await });
        if self.ctx.config.storage.dir().is_some() {
            self.run(|node| async move {
                join(reclaim(&node.ctx), node.scrubber.run()).await;
            });
            self.run(|node| async move { commit_when_idle(&node.ctx, &node.space).await });
        }
        self.run(|node| async move { node.members.watch_members().await });
        self.run(|node| async move { node.members.reconcile().await });
        self.run(|node| async move { node.members.agree_on_secret().await });
        self.run(|node| async move { node.leaders.run_election_timer(quiet).await });
        self.run(|node| async move { node.leaders.follow_priorities().await });
        self.run(|node| async move { node.watch_disk_stall().await });
        self.run(|node| async move { node.watch_directory().await });
        if self.ctx.dir.reserve.is_some() {
            self.run(|node| async move { node.watch_full_disk().await });
        }
        self.run(|node| async move {
            join(node.watch_storage(), node.repair_values()).await;
        });
        if let Some(archiver) = self.archiver.clone() {
            self.life.spawn(async move { archiver.run().await });
        }
    }

    /// Runs a task until it ends or the node shuts down.
    pub(crate) fn run<F: Future<Output = ()> + Send + 'static>(self: &Arc<Self>, task: impl FnOnce(Arc<Self>) -> F) {
        self.life.spawn(task(self.clone()));
    }
}
