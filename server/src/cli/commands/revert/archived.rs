//! The keys of an earlier state, replayed from an archive.

use bytes::Bytes;
use quorate::archive::{Archive, Replayed, Target, TimelineId};
use quorate_kv::{Kv, Limits, ListPage, Listing};

use crate::cli::common::archive::{ScratchDir, with_progress};
use crate::cli::common::{AdminError, CmdResult};

pub(super) struct ArchivedState {
    // Declared first, so that it is dropped before its directory.
    replayed: Replayed,
    _scratch: ScratchDir,
}

impl ArchivedState {
    pub(super) async fn replay(archive: &Archive, target: Target) -> CmdResult<Self> {
        let scratch = ScratchDir::temporary()?;
        let replayed = with_progress(archive, archive.replay(Kv, target, scratch.path())).await?;
        Ok(Self { replayed, _scratch: scratch })
    }

    pub(super) fn timeline(&self) -> TimelineId {
        self.replayed.timeline()
    }

    pub(super) fn revision(&self) -> u64 {
        self.replayed.point().revision
    }

    pub(super) fn page(&self, prefix: &Bytes, after: Option<&Bytes>) -> CmdResult<ListPage> {
        let limits = Limits::default();
        let listing = Listing {
            prefix: prefix.clone(),
            after: after.cloned(),
            items_max: limits.page_items_max,
            bytes_max: limits.page_bytes_max,
            ..Listing::default()
        };
        self.replayed.query(|state| listing.page(state))?.map_err(AdminError::new)
    }
}
