//! A caller's key in the queue of a lock, and its removal.

use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use quorate_core::probe;

use super::Store;
use super::error::Result;
use super::lease::Lease;
use super::range::Range;
use super::tasks::Unfinished;
use super::time::{RETRY_DELAY, retry, timeout, unless};
use super::txn::{Compare, Op, Txn};
use crate::runtime;

/// How long a write with an unknown outcome is expected after its entry was given up.
const LATE_ENTRY_TIMEOUT: Duration = Duration::from_secs(600);

/// Dropping it removes the key: by the end of its lease if nothing else uses that, and otherwise by a deletion.
#[derive(Debug)]
pub(super) struct QueueEntry {
    key: Bytes,
    lease: Lease,
    presence: Presence,
    /// Asks the task to delete the key. Dropping it only ends the task.
    delete: Option<oneshot::Sender<(Unfinished, Presence)>>,
}

/// What the writes of an entry may have left in the store, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Absent,
    Written,
    /// A write has an unknown outcome, so it may be applied even after a deletion.
    MayArriveLate,
}

impl QueueEntry {
    /// Not in the queue yet. The task exists from the start, because a value may be dropped outside a runtime.
    pub(super) fn new(key: Bytes, lease: Lease) -> Self {
        let (delete, deletion) = oneshot::channel();
        let deleting = unless(lease.lost(), delete_on_request(lease.store().clone(), key.clone(), deletion));
        lease.store().spawn_own(Box::pin(async move { _ = deleting.await }));
        Self { key, lease, presence: Presence::Absent, delete: Some(delete) }
    }

    pub(super) fn key(&self) -> &Bytes {
        &self.key
    }

    pub(super) fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Creates the key, unless an earlier call has. Returns its create revision, the fencing token.
    pub(super) async fn create(&mut self, value: &Bytes) -> Result<u64> {
        let put = Op::put_with_lease(&self.key, value.clone(), self.lease.id());
        let get = Op::range(Range::key(&self.key).keys_only());
        let create = Txn::new().when(Compare::absent(&self.key)).then(put).otherwise(get);

        // This future may be dropped while the write is in flight.
        let before = std::mem::replace(&mut self.presence, Presence::MayArriveLate);
        let created = self.lease.store().txn(create).await;
        self.presence = before.max(match &created {
            Ok(_) => Presence::Written,
            Err(error) if error.may_be_applied() => Presence::MayArriveLate,
            Err(_) => Presence::Absent,
        });

        let created = created?;
        let earlier = created.ranges.first().and_then(|range| range.entries.first());
        Ok(earlier.map_or(created.revision, |entry| entry.create_revision))
    }

    /// As dropping it, but waits until the key is gone.
    pub(super) async fn remove(mut self) -> Result<()> {
        if self.lease.ends_when_dropped() {
            self.delete = None;
            return self.lease.share().revoke().await;
        }
        self.lease.store().delete(&self.key).await?;
        if self.presence == Presence::Written {
            self.presence = Presence::Absent;
        }
        Ok(())
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        let needs_deletion = self.presence != Presence::Absent && !self.lease.ends_when_dropped();
        if needs_deletion && let Some(delete) = self.delete.take() {
            _ = delete.send((self.lease.store().shared.tasks.begin(), self.presence));
        }
    }
}

async fn delete_on_request(store: Store, key: Bytes, request: oneshot::Receiver<(Unfinished, Presence)>) {
    let Ok((unfinished, presence)) = request.await else { return };
    let Ok(revision) = delete(&store, &key).await else { return };
    drop(unfinished);
    if presence == Presence::MayArriveLate {
        probe!("handle: an entry with a shared lease may arrive after it was given up");
        timeout(LATE_ENTRY_TIMEOUT, delete_late_entries(&store, &key, revision)).await;
    }
}

/// A late entry would hold the lock for as long as its lease lives.
async fn delete_late_entries(store: &Store, key: &Bytes, mut revision: u64) -> Result<()> {
    loop {
        if store.watch_after(key, revision).next_event().await.is_err() {
            runtime::sleep(RETRY_DELAY).await;
        }
        revision = delete(store, key).await?;
    }
}

/// Returns a revision at which the key is absent.
async fn delete(store: &Store, key: &Bytes) -> Result<u64> {
    Ok(retry(|| store.txn(Txn::new().then(Op::delete(key)))).await?.revision)
}
