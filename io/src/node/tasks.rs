//! What a node does in the background. Every task ends when the node shuts down.

use std::io;
use std::path::Path;
use std::time::Duration;

use super::{Inner, Node, StopError, Storage};
use crate::platform::Platform;
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;

impl<P: Platform> Node<P> {
    /// Starts the background tasks.
    pub(crate) fn start_tasks(&self, quiet: Option<Duration>) {
        let node = self.clone();
        self.spawn(async move { node.watch_consensus().await });
        let node = self.clone();
        self.spawn(async move { node.send_heartbeats().await });
        let node = self.clone();
        self.spawn(async move { node.keep_time().await });
        let node = self.clone();
        self.spawn(async move { node.ping_peers().await });
        let node = self.clone();
        self.spawn(async move { node.watch_leaders().await });
        let node = self.clone();
        self.spawn(async move { node.watch_identity().await });
        let node = self.clone();
        self.spawn(async move { node.compare_lists().await });
        let node = self.clone();
        self.spawn(async move { node.compact().await });
        let node = self.clone();
        self.spawn(async move { node.watch_members().await });
        let node = self.clone();
        self.spawn(async move { node.tend_members().await });
        let node = self.clone();
        self.spawn(async move { node.campaign_or_not(quiet).await });
        let node = self.clone();
        self.spawn(async move { node.watch_hanging_disk().await });
        let node = self.clone();
        self.spawn(async move { node.watch_directory().await });
        if self.inner.dir.reserve.is_some() {
            let node = self.clone();
            self.spawn(async move { node.watch_full_disk().await });
        }
    }

    /// Consensus stops permanently at the first storage error, and the node with it.
    async fn watch_consensus(&self) {
        self.inner.consensus.watch().ended().await;
        if !self.is_stopping() {
            let Inner { config, log, store, consensus, .. } = &*self.inner;
            self.fail(why_ended(&config.storage, log, store, &consensus.why_ended()));
        }
    }
}

/// Why consensus has ended on this log and store. An error of the storage is clearer than its own.
pub(crate) fn why_ended<P: Platform>(
    storage: &Storage,
    log: &LogStore<P>,
    store: &StateMachineStore<P>,
    raft: &str,
) -> StopError {
    if let Some(error) = log.failure() {
        let dir = storage.dir().map(Path::to_owned).unwrap_or_default();
        return match error.kind() {
            io::ErrorKind::InvalidData => StopError::LogDamaged { dir, what: error.to_string() },
            _ => StopError::Storage(error.to_string()),
        };
    }
    match store.fault() {
        Some(error) => StopError::from(&error),
        None => StopError::Raft(raft.to_owned()),
    }
}
