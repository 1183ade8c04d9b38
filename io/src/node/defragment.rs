//! Defragmentation: returns disk space to the file system on an operator's request.

use crate::node::Node;
use crate::node::disk::durable_state;
use crate::platform::Platform;
use crate::request::{Consistency, ReadError};

/// Why a defragmentation failed. The state is unchanged.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DefragmentError {
    /// The applied state cannot be made durable.
    #[error(transparent)]
    Commit(#[from] ReadError),
    /// There is no space for the copy.
    #[error(
        "not defragmented: the disk has no space for a copy of the index beside the reserve; free some space, and retry"
    )]
    NoSpace,
    /// The disk failed, or the node is stopping.
    #[error("not defragmented: {0}")]
    Failed(String),
}

impl<P: Platform> Node<P> {
    /// Returns the space of deleted and overwritten rows to the file system, and waits for completion. Reads and writes
    /// continue. A node also does this automatically when it would free much space. Views and backups keep their files
    /// until they are dropped.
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
        durable_state(&self.inner.ctx, &self.inner.space, applied).await?;
        self.inner.ctx.store.defragment().await.map_err(|error| {
            if error.is_full() { DefragmentError::NoSpace } else { DefragmentError::Failed(error.cause()) }
        })
    }
}
