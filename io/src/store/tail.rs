//! The tails that a store attaches to a [`Value`]: in memory until they are committed, then in a value file.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_core::probe;
use quorate_core::state_keys::stored;
use quorate_core::store_index::Extent;
use quorate_core::wire::CorruptValue;
use quorate_core::{Layout, Value, ValueTail};

use super::corrupt_values::CorruptValues;
use super::tail_origin::TailOrigin;
use super::thresholds::Thresholds;
use super::values::ValuePointer;
use super::{Result, StoreError, StoreFault};
use crate::platform::{AsyncRuntime, RowMeter, Runtime};

/// Where readers report failures and metered work.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadHooks {
    pub(crate) fault: StoreFault,
    pub(crate) corrupt_values: CorruptValues,
    pub(crate) meter: Option<RowMeter>,
}

impl ReadHooks {
    /// Reads a tail. A corrupt one is reported for repair, with the row that `origin` returns.
    pub(super) fn read_tail(&self, tail: &ValuePointer, origin: impl FnOnce() -> TailOrigin) -> Result<Bytes> {
        tail.read().map_err(|error| {
            if error.is_bad_data() { self.corrupt_values.report(tail, &origin(), error) } else { error }
        })
    }

    /// Records the error of a read. Only a corrupt value leaves the store usable.
    pub(crate) fn record_error(&self, error: &StoreError) {
        if !matches!(error, StoreError::CorruptValue(_)) {
            self.fault.set(error.clone());
        }
    }

    /// Returns whether a read of the value is worth a retry.
    pub(crate) async fn wait_for_repair(&self, value: &CorruptValue) -> bool {
        let Some(timeout) = self.corrupt_values.request_timeout() else { return false };
        Runtime::timeout(timeout, self.corrupt_values.wait_for_repair(value)).await.unwrap_or(false)
    }
}

/// Splits the tail off a value if it is long enough. `key` is the state machine's key; system rows have none, and are
/// never split.
pub(super) fn split_tail(layout: &Layout, limits: &Thresholds, key: Option<&[u8]>, value: &mut Bytes) -> Option<Bytes> {
    let head_len = (layout.head_len)(key.filter(|_| value.len() >= limits.tail_bytes_min)?, value);
    let tail_len = value.len().saturating_sub(head_len);
    if tail_len < limits.tail_bytes_min.max(1) {
        probe!("value files: a tail below tail_bytes_min stays in its row");
        return None;
    }
    probe!("value files: a tail is split off");
    probe!("value files: a tail has exactly tail_bytes_min", tail_len == limits.tail_bytes_min);
    Some(value.split_off(head_len))
}

/// A lazily read part of a value.
pub(super) struct StoreTail {
    /// The bytes, if the tail came from a put rather than from the index.
    memory: Option<Bytes>,
    /// Set by the first commit that stores the tail, so that later commits reference the same bytes.
    stored: OnceLock<ValuePointer>,
    crc: u32,
    /// Empty if the bytes are in memory.
    origin: TailOrigin,
    hooks: ReadHooks,
}

impl StoreTail {
    pub(super) fn in_memory(bytes: Bytes, hooks: &ReadHooks) -> Arc<dyn ValueTail> {
        let crc = crc32c::crc32c(&bytes);
        let origin = TailOrigin::default();
        Arc::new(Self { memory: Some(bytes), stored: OnceLock::new(), crc, origin, hooks: hooks.clone() })
    }

    pub(super) fn in_file(stored: ValuePointer, origin: TailOrigin, hooks: &ReadHooks) -> Arc<dyn ValueTail> {
        Arc::new(Self { memory: None, crc: stored.extent.crc, stored: stored.into(), origin, hooks: hooks.clone() })
    }

    /// The tail of a value, if a store created it.
    pub(super) fn of(value: &Value) -> Option<&Self> {
        Self::downcast(value.parts().1?)
    }

    pub(super) fn downcast(tail: &dyn ValueTail) -> Option<&Self> {
        (tail as &dyn Any).downcast_ref()
    }

    /// Whether the store with these hooks created the tail.
    pub(super) fn belongs_to(&self, hooks: &ReadHooks) -> bool {
        self.hooks.fault.is_same(&hooks.fault)
    }

    pub(super) fn stored(&self) -> &OnceLock<ValuePointer> {
        &self.stored
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.memory.as_ref().map_or(0, Bytes::len)
    }

    pub(super) fn bytes(&self) -> Result<Bytes> {
        match (&self.memory, self.stored.get()) {
            (None, Some(stored)) => self.hooks.read_tail(stored, || self.origin.clone()),
            (memory, _) => Ok(memory.clone().unwrap_or_default()),
        }
    }
}

impl ValueTail for StoreTail {
    fn size(&self) -> usize {
        self.stored.get().map_or(self.memory_bytes(), |stored| stored.extent.len as usize)
    }

    fn crc(&self) -> u32 {
        self.crc
    }

    fn prefetch(&self) -> bool {
        self.memory.is_none() && self.stored.get().is_some_and(ValuePointer::prefetch)
    }

    fn extent(&self) -> Option<Extent> {
        self.stored.get().filter(|_| self.memory.is_none()).map(|stored| stored.extent)
    }

    fn in_same_file(&self, extent: Extent, key: &[u8], head: &[u8]) -> Option<Arc<dyn ValueTail>> {
        let own = self.stored.get().filter(|own| own.extent.file == extent.file)?;
        let origin = TailOrigin::new(&stored(key), head);
        Some(Self::in_file(ValuePointer { file: own.file.clone(), extent }, origin, &self.hooks))
    }

    fn read(&self) -> Option<Bytes> {
        let bytes = self.bytes().map_err(|error| match error {
            StoreError::CorruptValue(value) => self.hooks.corrupt_values.fail_scope(value.extent),
            error => self.hooks.fault.set(error),
        });
        let bytes = bytes.ok();
        match self.hooks.meter {
            Some(meter) => meter(None, bytes),
            None => bytes,
        }
    }
}
