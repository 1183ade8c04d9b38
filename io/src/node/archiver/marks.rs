//! Records marks for the applied state, and releases those that are archived.

use std::sync::atomic::Ordering;

use quorate_core::archive::{Observation, Point, Timestamp};

use super::{Archiver, POLL_INTERVAL};
use crate::node::context::ArchivePosition;
use crate::platform::{AsyncRuntime, Instant, Runtime};
use crate::sync::lock;

impl Archiver {
    pub(super) async fn record_marks(&self) {
        let mut committed = 0;
        loop {
            // A node that lags would claim that the cluster was idle meanwhile.
            let applied = self.ctx.store.applied().map_or(0, |last| last.index);
            let is_current = self.leaders.check_leader().is_ok() && applied >= committed;
            committed = self.ctx.log.committed().map_or(0, |last| last.index);
            committed = committed.max(self.ctx.leader_commit.load(Ordering::Relaxed));
            self.request_corrupt_entries();
            self.observe(is_current.then(Runtime::wall_time)).await;
            self.release_marks();
            Runtime::sleep(POLL_INTERVAL).await;
        }
    }

    /// A leader deletes a corrupt segment only when its entries are archived, even those that change nothing.
    fn request_corrupt_entries(&self) {
        if self.ctx.is_leader()
            && let Some(last) = self.ctx.log.purgeable_for_repair().may
        {
            lock(&self.state).marks.request(last);
        }
    }

    async fn observe(&self, current_at: Option<Timestamp>) {
        let view = self.ctx.store.view();
        let time = Runtime::wall_time();
        let uptime = self.started.elapsed();
        let Some(index) = view.applied().map(|last| last.index) else { return };
        let digest = view.digest();
        let mut point = Point { index, revision: 0, time };
        let is_change = lock(&self.state).marks.is_change(index, digest);
        if is_change {
            // The revision may have to be read from the disk.
            let store = self.ctx.store.clone();
            let Ok(Ok(revision)) = Runtime::spawn_blocking(move || store.revision_of(&view)).await else { return };
            point.revision = revision;
        }
        lock(&self.state).marks.observe(Observation { point, digest, current_at, uptime });
    }

    /// Follows the leader's position in the archive, or on the leader publishes it.
    pub(super) fn release_marks(&self) {
        let term = self.ctx.leader_term();
        let state = &mut *lock(&self.state);
        let mut position = lock(&self.ctx.archive_position);
        let Some(listed) = state.listed.as_ref().filter(|listed| Some(listed.term) == term) else {
            if let Some(archived) = position.archived.filter(|_| term.is_none()) {
                state.marks.release(archived);
            }
            return;
        };
        if let Some(restorable) = listed.head.restorable() {
            state.marks.release(restorable);
        }
        *position = ArchivePosition { next_upload: listed.head.next_index(), archived: state.marks.archived() };
    }
}
