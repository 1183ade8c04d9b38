//! How large the store is.

use quorate::inside::Platform;

use super::Store;

/// The sizes of this node's state, without its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sizes {
    /// The length of its file, as of the last snapshot; 0 in memory mode.
    pub(crate) file_bytes: u64,
    /// What is in use of that. Free pages count, too: they are used again, and only a pass over the whole file finds them.
    pub(crate) used_bytes: u64,
    /// What it may use; 0 if there is no limit.
    pub(crate) quota_bytes: u64,
}

impl<P: Platform> Store<P> {
    /// It needs no leader, and waits for no disk.
    pub(crate) fn sizes(&self) -> Sizes {
        let file_bytes = self.node().store().file_bytes();
        Sizes { file_bytes, used_bytes: file_bytes, quota_bytes: 0 }
    }
}
