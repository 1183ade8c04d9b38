//! The storage quota: the store's size, and its replicated limits. The state machine enforces the quota.

use quorate::Consistency;
use quorate_kv::{KvCommand, LimitsChange, Settings, Usage, V9_COMPLETE_HISTORY};

use super::{Idempotency, Result, Service};

/// The sizes of this node's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoreSizes {
    /// The size of the store's files at the last commit; 0 in memory mode.
    pub(crate) file_bytes: u64,
    /// etcd's `dbSize`: the size of the files, but at least `in_use_bytes`, so that alerts see the quota approaching.
    pub(crate) total_bytes: u64,
    /// etcd's `dbSizeInUse`: about what defragmentation would leave, and at least what counts against the quota.
    pub(crate) in_use_bytes: u64,
    /// What counts against the quota. Without settings nothing is counted: then the larger of the file and the log.
    pub(crate) used_bytes: u64,
    /// 0 means no quota.
    pub(crate) quota_bytes: u64,
}

impl Service {
    /// Needs no leader.
    pub(crate) fn sizes(&self) -> StoreSizes {
        let file_bytes = self.node().store().file_bytes();
        let usage = quorate_kv::usage(&self.node().store().view());
        let used_bytes = usage.used_bytes.unwrap_or_else(|| file_bytes.max(self.node().log().bytes() as u64));
        // Clients and alerts divide by this value.
        let used_bytes = used_bytes.max(1);
        let in_use_bytes = match file_bytes {
            0 => used_bytes,
            _ => self.node().store().in_use_bytes().max(usage.used_bytes.unwrap_or(1)),
        };
        let quota_bytes = usage.settings.unwrap_or_default().quota_bytes;
        StoreSizes { file_bytes, total_bytes: file_bytes.max(in_use_bytes), in_use_bytes, used_bytes, quota_bytes }
    }

    pub(crate) async fn usage(&self) -> Result<Usage> {
        Ok(self.node.read(Consistency::Linearizable).await?.query(|state| quorate_kv::usage(state))?)
    }

    /// Changes the quota or the other replicated limits. Returns the settings, without any concurrent change.
    pub(crate) async fn change_limits(&self, change: LimitsChange) -> Result<Settings> {
        let view = self.node.read(Consistency::Linearizable).await?;
        let settings = view.query(|state| change.result(state))?;
        // Older members can only replace all settings.
        let is_atomic = view.membership().machine_version() >= V9_COMPLETE_HISTORY;
        let command = if is_atomic { KvCommand::ChangeLimits(change) } else { KvCommand::SetLimits(settings) };
        drop(view);
        self.execute(&command, Idempotency::NONE).await?;
        // If this fails, the leader counts.
        drop(self.count_usage(Consistency::Linearizable).await);
        Ok(settings)
    }

    /// Counts what a large store held before its first settings, if still needed. The quota applies from then on.
    pub(super) async fn count_usage(&self, consistency: Consistency) -> Result<()> {
        let view = self.node.read(consistency).await?;
        let usage = view.query(|state| quorate_kv::usage(state))?;
        if usage.settings.is_some()
            && usage.used_bytes.is_none()
            && let Some(bytes) = self.full_scan(view, |_, state| quorate_kv::uncounted_bytes(state)).await?
        {
            self.execute(&KvCommand::AddUsage { bytes }, Idempotency::NONE).await?;
        }
        Ok(())
    }
}
