//! What continuous backup needs from a store: revisions, views of durable states, and applying without consensus.

use std::io;

use futures_util::stream;
use quorate_core::snapshot::Manifest;
use quorate_core::{Entry, RevisionSkip};

use super::StateMachineStore;
use super::commit::DiskFullPolicy;
use crate::raft::types::entry_to;
use crate::store::{BaseView, Layers, Result, StoreError, StoreView};

impl StateMachineStore {
    /// The state machine's revision in a view; or the applied index, if it has no revisions. It may read the disk.
    pub(crate) fn revision_of(&self, view: &StoreView) -> Result<u64> {
        match self.inner.machine.archive_revisions() {
            Some(revisions) => view.query(|state| revisions.current(state)),
            None => Ok(view.applied().map_or(0, |last| last.index)),
        }
    }

    /// See [`Revisions::skip_past`](quorate_core::Revisions::skip_past).
    pub(crate) fn skip_revisions(&self, view: &StoreView, used: u64, restores: u64) -> Result<RevisionSkip> {
        let revisions = self.inner.machine.archive_revisions();
        view.query(|state| revisions.map(|revisions| revisions.skip_past(state, used, restores)).unwrap_or_default())
    }

    /// A view of a [durable state](Self::durable_state). It reads the disk.
    pub(crate) fn view_of(&self, manifest: Manifest, base: BaseView) -> StoreView {
        Layers::new(0, base, manifest.into(), self.inner.setup.clone()).newest().clone()
    }

    /// Applies committed entries to a standalone store. It commits and defragments as needed, so memory and disk space
    /// are bounded however long the replay is.
    pub(crate) async fn replay(&self, entries: Vec<Entry>) -> Result<()> {
        let entries = entries.into_iter().map(|entry| Ok((entry_to(entry).map_err(io::Error::other)?, None)));
        let applied = self.apply_all(stream::iter(entries)).await;
        applied.map_err(|error| self.fault().unwrap_or_else(|| StoreError::Refused(error.to_string())))?;
        if self.dirty_bytes() > self.inner.dirty_bytes_max {
            self.commit_replayed().await?;
            while self.is_rewrite_due() && self.rewrite_step(None).await?.is_some() {}
        }
        Ok(())
    }

    /// Makes the applied entries of a standalone store durable. A full disk is an error.
    pub(crate) async fn commit_replayed(&self) -> Result<()> {
        self.commit_applied(DiskFullPolicy::Skip).await?;
        match &self.inner.disk {
            Some(disk) if self.durable() < self.applied() => {
                Err(StoreError::io(&disk.store_dir.dir, io::ErrorKind::StorageFull.into()))
            }
            _ => Ok(()),
        }
    }
}
