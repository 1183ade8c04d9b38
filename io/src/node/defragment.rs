//! Giving disk space back now, at an operator's request.

use crate::error::{Consistency, ReadError};
use crate::node::Node;
use crate::platform::Platform;

/// Why a defragmentation is incomplete. The state is unchanged.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DefragmentError {
    /// The applied state cannot be made durable.
    #[error(transparent)]
    Commit(#[from] ReadError),
    /// There is no room for the copy.
    #[error(
        "not defragmented: the disk has no room for a copy of the index beside the reserve; free some space, and retry"
    )]
    NoSpace,
    /// The disk fails, or the node stops.
    #[error("not defragmented: {0}")]
    Failed(String),
}

impl<P: Platform> Node<P> {
    /// Returns the space of deleted and overwritten rows to the file system, and waits until that is done. Reads and writes go on meanwhile. A
    /// node does the same by itself once there is much to gain. Views and backups that are held keep their files until they are dropped.
    ///
    /// ```
    /// # async fn example(node: quorate::Node) -> Result<(), quorate::DefragmentError> {
    /// node.defragment().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`DefragmentError`].
    pub async fn defragment(&self) -> Result<(), DefragmentError> {
        let applied = self.read(Consistency::Stale).await?.applied();
        self.durable_state(applied).await?;
        self.inner.ctx.store.defragment().await.map_err(|error| match error.is_full() {
            true => DefragmentError::NoSpace,
            false => DefragmentError::Failed(error.cause()),
        })
    }
}
