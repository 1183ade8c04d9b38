//! The write batch that `apply` modifies.

use std::borrow::Cow;
use std::collections::btree_map::Entry;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::state_keys::stored;
use quorate_core::{Stamp, StateMut, StateRef, StoredMembership, Value};

use super::Result;
use super::base::ApplyState;
use super::bounds::ScanDirection;
use super::cached_rows::{CacheSlot, StaleSlots};
use super::key::BatchKey;
use super::layer::{BatchRow, MemLayer, WriteSet};
use super::read_cache::ReadCache;
use super::system_state::SystemState;
use super::tail::{StoreTail, split_tail};
use super::view::{StoreSetup, StoreView, with_values};
use crate::tuning::storage::{APPLY, LAYER};

/// The changes of the entries being applied, over the newest view. [`publish`](super::Layers::publish) makes them
/// visible atomically. They are kept out of the active layer, so publishing usually finds that layer unshared and
/// copies no tree path.
#[derive(Debug)]
pub(crate) struct ApplyBatch {
    pub(super) view: StoreView,
    read_cache: ReadCache,
    pub(super) changes: WriteSet,
    pub(super) stale: StaleSlots,
    /// The active layer merged with the changes, if there are many.
    pub(super) merged: Option<MemLayer>,
    pub(crate) position: ApplyState,
    pub(crate) system: SystemState,
    /// The memory addresses of the command being applied.
    command: Range<usize>,
    /// How many puts and deletes the state machine has made.
    pub(crate) writes: u64,
    /// Why the state machine failed the command.
    pub(crate) failure: Option<String>,
}

impl ApplyBatch {
    pub(crate) fn new(view: StoreView) -> Self {
        let position = view.position.clone();
        let system = view.system.clone();
        Self {
            view,
            read_cache: ReadCache::default(),
            changes: WriteSet::default(),
            stale: StaleSlots::default(),
            merged: None,
            position,
            system,
            command: 0..0,
            writes: 0,
            failure: None,
        }
    }

    /// Advances the cluster time: the leader of `term` had led for `led_ns` when it proposed the next command.
    pub(crate) fn advance_time(&mut self, term: u64, led_ns: u64) {
        self.system.time = self.system.time.after(term, led_ns);
    }

    /// Whether the command with this stamp is not a duplicate, and so must be applied.
    pub(crate) fn is_first(&mut self, stamp: &Stamp) -> bool {
        self.system.is_first(stamp, &self.position.membership)
    }

    pub(crate) fn set_membership(&mut self, membership: StoredMembership) {
        self.system.change_membership(&self.position.membership, &membership);
        self.position.membership = Arc::new(membership);
    }

    /// Subsequently written values may be slices of this command.
    pub(crate) fn set_command(&mut self, command: &Bytes) {
        let begin = command.as_ptr().addr();
        self.command = begin..begin + command.len();
    }

    /// Copies a slice of the command, which would otherwise retain the whole buffer until the key is overwritten.
    fn detach(&self, bytes: Bytes) -> Bytes {
        if self.command.contains(&bytes.as_ptr().addr()) { Bytes::copy_from_slice(&bytes) } else { bytes }
    }

    /// Prepares a value for a layer: detaches it from the command, and splits off a long tail, which rows can then
    /// share. A short one is cheaper to copy, and is left to the commit.
    fn adopt(&self, key: &[u8], value: Value) -> Value {
        let StoreSetup { hooks, layout, thresholds } = &*self.view.setup;
        let is_shared = StoreTail::of(&value).is_some_and(|tail| tail.belongs_to(hooks));
        let (head, tail) = if is_shared { value.into_parts() } else { (value.read().unwrap_or_default(), None) };
        let mut head = self.detach(head);
        if let Some(meter) = hooks.meter {
            meter(Some(key), Some(head.clone()));
        }
        let factor = &APPLY.shared_tail_factor;
        let is_long =
            factor.record(head.len() / factor.get() >= thresholds.tail_bytes_min) && self.view.base.splits_values();
        let tail = tail.or_else(|| {
            let bytes = split_tail(layout, thresholds, is_long.then_some(key), &mut head)?;
            Some(StoreTail::in_memory(bytes, hooks))
        });
        Value::from_parts(head, tail)
    }

    fn set(&mut self, key: &[u8], stored: BatchKey, value: Option<Value>) {
        let layout = &self.view.setup.layout;
        if let Some(slot) = CacheSlot::of(layout, key) {
            self.stale.insert(slot);
        }
        let was_read = self.read_cache.remove(&stored);
        let exists = value.is_some();
        let is_counted = layout.counted.iter().any(|prefix| key.starts_with(prefix));
        let created =
            |existed: &dyn Fn() -> bool| if is_counted { i32::from(exists) - i32::from(existed()) } else { 0 };
        match self.changes.entry(stored) {
            Entry::Occupied(mut row) => {
                let old = row.get_mut();
                *old = BatchRow { value, created: old.created + created(&|| old.value.is_some()) };
            }
            Entry::Vacant(row) => {
                let created = created(&|| was_read.unwrap_or_else(|| self.view.lookup(row.key()).is_some()));
                row.insert(BatchRow { value, created });
            }
        }
    }

    /// Ends the batch. Merges many changes into a copy of the active layer here, so that publishing is instant.
    pub(crate) fn finish(&mut self) {
        if LAYER.small_batch_rows_max.is_exceeded_by(self.changes.len()) {
            let merged = self.merged.insert(self.view.active.clone());
            merged.add(std::mem::take(&mut self.changes));
        }
    }

    pub(crate) fn check(&self) -> Result<()> {
        self.view.check()
    }
}

impl StateRef for ApplyBatch {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.get_value(key)?.read()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.range_values(from, to, &mut with_values(each));
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.view.walk(&self.changes, (from, to), ScanDirection::Reverse, &|| true, &mut with_values(each));
    }

    fn last_key(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Option<Bytes> {
        self.view.last_key_with(&self.changes, (from, to))
    }

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        let slot = CacheSlot::of(&self.view.setup.layout, key);
        if slot.is_some_and(|slot| !self.stale.contains(slot)) {
            return self.view.get_value_in(slot, key);
        }
        let key = &BatchKey::copy_of(&stored(key));
        let written = self.changes.get(key).map(|row| row.value.clone());
        self.view.metered(key, written.unwrap_or_else(|| self.read_cache.get(key, || self.view.lookup(key))))
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        self.view.walk(&self.changes, (from, to), ScanDirection::Forward, &|| true, each);
    }

    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        self.view.count_with(&self.changes, (from, to), &|| true)
    }
}

impl StateMut for ApplyBatch {
    fn put(&mut self, key: Bytes, value: Bytes) {
        self.put_value(key, value.into());
    }

    fn put_value(&mut self, key: Bytes, value: Value) {
        let value = self.adopt(&key, value);
        self.writes += 1;
        self.position.digest.put(&key, &value);
        let stored = match stored(&key) {
            Cow::Borrowed(_) => BatchKey::inline(&key).unwrap_or_else(|| BatchKey::Shared(self.detach(key.clone()))),
            Cow::Owned(key) => BatchKey::copy_of(&key),
        };
        self.set(&key, stored, Some(value));
    }

    fn delete(&mut self, key: &[u8]) {
        self.writes += 1;
        self.position.digest.changed(key, None);
        self.view.metered(key, None);
        self.set(key, BatchKey::copy_of(&stored(key)), None);
    }

    fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }
}
