//! The values of the keys that a state machine's [layout](Layout::cached) names. Nearly every command and query reads
//! them, and each such read would search all layers and the index.

use std::sync::OnceLock;

use quorate_core::{Layout, Value};

use crate::tuning::storage::APPLY;

/// The cache of one view, filled by the first read of each key.
#[derive(Clone, Debug, Default)]
pub(super) struct CachedRows([OnceLock<Option<Value>>; APPLY.cached_rows_max.default]);

/// A key's position in the cache.
#[derive(Clone, Copy, Debug)]
pub(super) struct CacheSlot(usize);

/// The slots whose keys a batch has written.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StaleSlots([bool; APPLY.cached_rows_max.default]);

impl CacheSlot {
    /// The slot of a state machine's key, if it has one.
    pub(super) fn of(layout: &Layout, key: &[u8]) -> Option<Self> {
        let position = layout.cached.iter().position(|cached| *cached == key)?;
        (!APPLY.cached_rows_max.is_reached_by(position)).then_some(Self(position))
    }
}

impl StaleSlots {
    pub(super) fn insert(&mut self, slot: CacheSlot) {
        self.0[slot.0] = true;
    }

    pub(super) fn contains(self, slot: CacheSlot) -> bool {
        self.0[slot.0]
    }
}

impl CachedRows {
    /// Returns the cached value, or calls `read`. A read may wait for the disk, so other readers do not wait for it.
    pub(super) fn get(&self, slot: CacheSlot, read: impl FnOnce() -> Option<Value>) -> Option<Value> {
        let cached = &self.0[slot.0];
        cached.get().cloned().unwrap_or_else(|| {
            let value = read();
            cached.get_or_init(|| value).clone()
        })
    }

    pub(super) fn invalidate(&mut self, stale: StaleSlots) {
        for (cached, _) in self.0.iter_mut().zip(stale.0).filter(|(_, is_stale)| *is_stale) {
            cached.take();
        }
    }
}
