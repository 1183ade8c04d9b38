//! Lazy initialization: binds the store to this cluster, proposes its initial settings, and loads the member id.
//!
//! Reads take their state from [`Service::view`], which initializes the store first. That takes an empty store to
//! revision 1, where etcd's clients expect it. So the put of a document into an empty store does not wait for it: the
//! put gets revision 1, and the state machine starts the history with it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, Reason, View};
use quorate_core::probe;
use quorate_kv::{KvCommand, KvError, LimitsChange, Retention, RetentionChange, V2_QUOTAS, V9_COMPLETE_HISTORY};

use super::{Error, Idempotency, InitialSettings, MemberTable, RequestPhase, Result, Service, ServiceError};

/// How long a stale read waits for a write that this node has acknowledged.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Service {
    /// Reads a state whose history belongs to this cluster. Its revision is never 0, which means "now" to clients.
    pub(crate) async fn view(&self, consistency: Consistency) -> Result<View> {
        let last_write = self.last_write_index.load(Ordering::Acquire);
        let mut view = self.read_timed(consistency).await?;
        if view.applied().is_some_and(|applied| applied.index < last_write) {
            drop(view);
            Box::pin(self.wait_for_own_write(last_write)).await?;
            view = self.read_timed(consistency).await?;
        }
        if self.is_initialized() || self.load_identity(&view)? {
            // The term in the response must not be older than the state.
            self.observe_cutover(&view)?;
            return Ok(view);
        }
        Box::pin(self.initialize()).await?;
        Ok(self.read_timed(consistency).await?)
    }

    /// Waits until the node is a member, has a leader and has caught up.
    pub(crate) async fn wait_until_ready(&self) {
        while self.node.health().ready.is_err() || self.view(Consistency::Linearizable).await.is_err() {
            Runtime::sleep(READY_POLL_INTERVAL).await;
        }
    }

    /// Waits until an acknowledged write is applied here; a follower relays the leader's response earlier. etcd's
    /// clients expect that a new watch does not report their last write. A partitioned node stops waiting.
    pub(super) async fn wait_for_own_write(&self, index: u64) -> Result<()> {
        let _timer = self.timer(RequestPhase::ReadIndex);
        let mut applied = self.node.applied();
        let reached = async {
            while applied.changed().await.ok_or(Error::NotApplied(Reason::Stopping))?.index < index {}
            Ok(())
        };
        Runtime::timeout(APPLY_TIMEOUT, reached).await.unwrap_or_else(|_| {
            probe!("service: a stale read stops waiting for the last write of its node");
            let _ = self.last_write_index.compare_exchange(index, 0, Ordering::AcqRel, Ordering::Acquire);
            Ok(())
        })
    }

    /// Rejects a request if this node is a learner in etcd's sense. Clients then try another member.
    pub(crate) async fn check_not_learner(&self) -> Result<()> {
        if !self.is_initialized() || self.is_etcd_learner.load(Ordering::Acquire) {
            self.load_identity(&Box::pin(self.view(Consistency::Stale)).await?)?;
        }
        if self.is_etcd_learner.load(Ordering::Acquire) { Err(ServiceError::Learner.into()) } else { Ok(()) }
    }

    /// Whether the store must be initialized even for a request that needs no history: a write has started its history,
    /// or it was restored, and its revisions must continue above any that clients remember.
    pub(super) async fn has_unbound_history(&self) -> Result<bool> {
        let mut view = self.node.read(Consistency::Stale).await?;
        // A node that has just started may not have applied the entry that made it a new cluster.
        if view.applied().is_none() || self.node.health().ready.is_err() {
            view = self.read_timed(Consistency::Linearizable).await?;
        }
        let restores = self.node.store().view().restores();
        let is_restored = restores > 0 && view.membership().machine_version() >= V2_QUOTAS;
        let has_history = is_restored || view.query(|state| quorate_kv::keeps_history(state))?;
        // Once the identity is loaded, requests skip this check.
        Ok(has_history && !self.load_identity(&view)? && !self.is_own_cluster(&view)?)
    }

    pub(super) fn is_initialized(&self) -> bool {
        self.public_id.load(Ordering::Acquire) != 0
    }

    /// Binds the store to this cluster, if necessary: after a restore it belongs to another one.
    pub(super) async fn initialize(&self) -> Result<()> {
        let view = self.read_timed(Consistency::Linearizable).await?;
        if self.load_identity(&view)? {
            return Ok(());
        }
        for command in self.volume_command(&view).await?.into_iter().chain(self.init_commands(&view)?) {
            match self.as_node().propose(&command, Idempotency::NONE).await {
                Ok(_) | Err(Error::Kv(KvError::Outdated)) => {}
                // The client's own request is not applied, whatever the outcome of this command.
                Err(error) => return Err(error.before_write()),
            }
        }
        if self.load_identity(&self.read_timed(Consistency::Linearizable).await?)? {
            Ok(())
        } else {
            Err(Error::NotApplied(Reason::NotReady("this node is not a member of the cluster".to_owned())))
        }
    }

    /// Gives a new history a size limit that fits the volume, unless flags set one.
    async fn volume_command(&self, view: &View) -> Result<Option<KvCommand>> {
        let is_new = view.query(|state| quorate_kv::cluster(state).is_none())? && self.options.initial.is_none();
        if !is_new || self.host().is_none() || view.membership().machine_version() < quorate_kv::V4_WORK_BUDGET {
            return Ok(None);
        }
        let store = self.clone();
        let space = Runtime::spawn_blocking(move || store.host()?.disk_space()).await.ok().flatten();
        // Other processes may have filled most of a shared volume.
        let usable = space.map(|space| space.total_bytes.min(2 * (space.free_bytes + space.data_bytes)));
        Ok(usable.map(|bytes| KvCommand::SetVolumeSize { bytes }))
    }

    /// Loads this node's member id and role from an initialized state. Returns whether the state is initialized.
    pub(super) fn load_identity(&self, view: &View) -> Result<bool> {
        let own = self.node.node_id();
        if !view.membership().members.contains_key(&own) || !self.init_commands(view)?.is_empty() {
            return Ok(false);
        }
        let table = MemberTable::of(view)?;
        self.observe_cutover(view)?;
        self.is_etcd_learner.store(table.is_etcd_learner(own), Ordering::Release);
        self.public_id.store(table.public_id(own), Ordering::Release);
        Ok(true)
    }

    fn is_own_cluster(&self, view: &View) -> Result<bool> {
        let cluster = self.node.cluster_id().0;
        Ok(view.query(|state| quorate_kv::cluster(state) == Some(cluster))?)
    }

    /// The commands that initialization still has to propose.
    fn init_commands(&self, view: &View) -> Result<Vec<KvCommand>> {
        let mut commands = Vec::new();
        if !self.is_own_cluster(view)? {
            commands.push(KvCommand::Init { cluster: self.node.cluster_id().0 });
        }
        let Some(first) = self.options.initial else { return Ok(commands) };
        let version = view.membership().machine_version();
        if version < V2_QUOTAS || view.query(|state| quorate_kv::usage(state).settings.is_some())? {
            return Ok(commands);
        }
        let sets_retention = view.query(|state| Retention::is_default(state))?;
        if version < V9_COMPLETE_HISTORY {
            commands.extend(sets_retention.then_some(KvCommand::SetRetention(first.retention)));
            commands.push(KvCommand::SetLimits(first.settings()));
            return Ok(commands);
        }
        // Another node may be faster, and a client may then change the settings before these commands are applied.
        let InitialSettings { retention: Retention { seconds, bytes }, quota_bytes, txn_ops_max } = first;
        let retention = RetentionChange { seconds: Some(seconds), bytes: Some(bytes), is_initial: true };
        commands.extend(sets_retention.then_some(KvCommand::ChangeRetention(retention)));
        commands.push(KvCommand::ChangeLimits(LimitsChange {
            quota_bytes: Some(quota_bytes),
            txn_ops_max: Some(txn_ops_max),
            is_initial: true,
            ..LimitsChange::default()
        }));
        Ok(commands)
    }
}
