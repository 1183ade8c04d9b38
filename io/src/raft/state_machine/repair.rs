//! The store's part in finding and repairing corruption. `apply` and the readers of snapshots wait here for a value.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::probe;
use quorate_core::wire::CorruptValue;

use super::StateMachineStore;
use crate::disk::jobs::Priority;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::snapshot::corrupt_value_of;
use crate::store::{CorruptValues, Result, StoreError, StoreWriter};
use crate::sync::lock;

/// How often a blocked `apply` retries although no repair was reported.
const APPLY_RETRY_INTERVAL: Duration = Duration::from_millis(500);

impl StateMachineStore {
    pub(crate) fn corrupt_values(&self) -> &CorruptValues {
        &self.inner.setup.hooks.corrupt_values
    }

    /// Sets whether `apply` waits for the repair of a corrupt value. Otherwise it returns an error, and applies nothing
    /// more. Only a node that can reach its peers may wait.
    pub(crate) fn set_awaits_repairs(&self, awaits: bool) {
        self.inner.awaits_repairs.store(awaits, Ordering::Release);
    }

    /// The corrupt value that `apply` waits for, and for how long it has waited.
    pub(crate) fn awaited_value(&self) -> Option<(CorruptValue, Duration)> {
        lock(&self.inner.awaited_value).as_ref().map(|(value, since)| (value.clone(), since.elapsed()))
    }

    /// The size of the good copies that only a rewrite can release from memory.
    pub(crate) fn patch_bytes(&self) -> u64 {
        lock(&self.inner.layers).durable().1.index().map_or(0, |index| index.patch_bytes())
    }

    /// Whether the files have corruption that only a rewrite can remove.
    pub(crate) fn is_repair_pending(&self) -> bool {
        lock(&self.inner.layers).durable().1.index().is_some_and(|index| index.is_repair_pending())
    }

    pub(crate) fn is_rewriting(&self) -> bool {
        self.inner.is_rewriting.load(Ordering::Relaxed)
    }

    /// Verifies a group of the index's blocks between two commits. Returns its size and how long that took; `None`
    /// after the last group.
    pub(crate) async fn scrub_index(&self, group: u64) -> Result<Option<(u64, Duration)>> {
        let Some(disk) = &self.inner.disk else { return Ok(None) };
        self.check()?;
        let step = move |writer: &mut StoreWriter, disk: &_| {
            let started = Moment::now();
            Ok(writer.scrub_index(disk, group).map(|bytes| (bytes, started.elapsed())))
        };
        disk.write(Priority::Low, step).await
    }

    /// Fails the store as corrupt, so that the node stops, and its next start rebuilds the store.
    pub(crate) fn demand_rebuild(&self, cause: StoreError) {
        self.inner.fault.set(match cause {
            StoreError::Io { file, source } => StoreError::corrupt(&file, source.to_string()),
            other => other,
        });
    }

    /// Waits until a read that has failed on a corrupt value can be retried.
    ///
    /// # Errors
    /// `error`, if it has another cause or the value is not repaired in time.
    pub(super) async fn wait_for_repair(&self, error: io::Error) -> io::Result<()> {
        let is_repaired = match corrupt_value_of(&error) {
            Some(value) => self.inner.setup.hooks.wait_for_repair(value).await,
            None => false,
        };
        if is_repaired { Ok(()) } else { Err(error) }
    }

    /// Waits until it is worth applying the entry again that needs `value`. Skipping it would make replicas diverge.
    pub(super) async fn wait_to_reapply(&self, value: Box<CorruptValue>) -> Result<()> {
        self.check()?;
        if !self.inner.awaits_repairs.load(Ordering::Acquire) {
            return Err(StoreError::CorruptValue(value));
        }
        probe!("repair: apply waits for a corrupt value");
        {
            let mut awaited = lock(&self.inner.awaited_value);
            awaited.take_if(|(before, _)| before.extent != value.extent);
            awaited.get_or_insert_with(|| ((*value).clone(), Moment::now()));
        }
        let repair = Runtime::timeout(APPLY_RETRY_INTERVAL, self.corrupt_values().wait_for_repair(&value));
        if matches!(repair.await, Ok(false)) {
            Runtime::sleep(APPLY_RETRY_INTERVAL).await;
        }
        Ok(())
    }
}
