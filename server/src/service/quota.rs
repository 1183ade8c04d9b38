//! The storage quota: the store's size, and its replicated limits. The state machine enforces the quota.

use quorate::Consistency;
use quorate::inside::Platform;
use quorate_kv::{KvCommand, Settings, Usage};

use super::{Error, Idempotency, Result, Store};

/// The sizes of this node's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoreSizes {
    /// The length of its files, as of the last commit; 0 in memory mode.
    pub(crate) file_bytes: u64,
    /// etcd's `dbSize`: the length of the files. It is never less than what is in use, so alerts see a quota coming.
    pub(crate) total_bytes: u64,
    /// etcd's `dbSizeInUse`: about what a defragmentation would leave, and at least what counts against the quota.
    pub(crate) in_use_bytes: u64,
    /// What counts against the quota. A store without settings does not count: then the file, or the log if that is longer.
    pub(crate) used_bytes: u64,
    /// What it may use; 0 if there is no limit.
    pub(crate) quota_bytes: u64,
}

impl<P: Platform> Store<P> {
    /// It needs no leader.
    pub(crate) fn sizes(&self) -> StoreSizes {
        let file_bytes = self.node().store().file_bytes();
        let usage = quorate_kv::usage(&self.node().store().view());
        let used_bytes = usage.used_bytes.unwrap_or_else(|| file_bytes.max(self.node().log().bytes() as u64));
        // Clients and alerts divide by it.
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

    /// Sets the quota and the other replicated limits.
    pub(crate) async fn configure(&self, settings: Settings) -> Result<()> {
        self.execute(&KvCommand::SetLimits(settings), Idempotency::NONE).await?;
        self.count_usage(Consistency::Linearizable).await.map_err(Error::after_write)
    }

    /// Counts the data that a large store held before its first settings, if still needed. The quota applies from then on.
    pub(super) async fn count_usage(&self, consistency: Consistency) -> Result<()> {
        let view = self.node.read(consistency).await?;
        let usage = view.query(|state| quorate_kv::usage(state))?;
        if usage.settings.is_some()
            && usage.used_bytes.is_none()
            && let Some(bytes) = self.full_scan(&view, |state| quorate_kv::uncounted_bytes(state)).await?
        {
            self.execute(&KvCommand::AddUsage { bytes }, Idempotency::NONE).await?;
        }
        Ok(())
    }
}
