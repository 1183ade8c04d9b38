//! How large the store is.

use quorate::inside::Platform;

use crate::service::Store;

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
}
