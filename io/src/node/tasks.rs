//! What a node does in the background. Every task ends when the node shuts down.

use std::sync::Arc;
use std::time::Duration;

use super::disk::reclaim;
use super::parts::Parts;
use crate::platform::Platform;

impl<P: Platform> Parts<P> {
    /// Starts the background tasks. For the first `quiet` this node does not ask for votes.
    pub(crate) fn start_tasks(self: &Arc<Self>, quiet: Option<Duration>) {
        self.run(|node| async move { node.life.watch_consensus().await });
        self.run(|node| async move { node.leaders.send_heartbeats().await });
        self.run(|node| async move { node.writes.keep_time().await });
        self.run(|node| async move { node.peers.ping_peers().await });
        self.run(|node| async move { node.leaders.watch_leaders().await });
        self.run(|node| async move { node.peers.watch_identity().await });
        self.run(|node| async move { node.peers.compare_lists().await });
        self.run(|node| async move { node.compaction.compact().await });
        if self.base.config.storage.dir().is_some() {
            self.run(|node| async move { reclaim(&node.base).await });
        }
        self.run(|node| async move { node.members.watch_members().await });
        self.run(|node| async move { node.members.follow_up().await });
        self.run(|node| async move { node.leaders.campaign_or_not(quiet).await });
        self.run(|node| async move { node.disk_watch.watch_hanging_disk().await });
        self.run(|node| async move { node.disk_watch.watch_directory().await });
        if self.base.dir.reserve.is_some() {
            self.run(|node| async move { node.disk_watch.watch_full_disk().await });
        }
        self.run(|node| async move { node.disk_watch.watch_store().await });
    }

    /// Runs a task until it ends or the node shuts down.
    pub(crate) fn run<F>(self: &Arc<Self>, task: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.life.spawn(task(self.clone()));
    }
}
