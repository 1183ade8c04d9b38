//! The write batch that `apply` modifies.

use std::borrow::Cow;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::state_keys::stored;
use quorate_core::{Stamp, StateMut, StateRef, StoredMembership, Value};

use super::Result;
use super::base::ApplyState;
use super::cached_rows::{CacheSlot, StaleSlots};
use super::key::LayerKey;
use super::layer::{MemLayer, SMALL_ROWS_MAX, ScanDirection, WriteSet};
use super::read_cache::ReadCache;
use super::system_state::{SystemState, counts_restores};
use super::tail::{StoreTail, split_tail};
use super::view::{StoreSetup, StoreView, with_values};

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
    /// Why the state machine failed the command.
    pub(crate) failure: Option<String>,
}

impl ApplyBatch {
    pub(crate) fn new(view: StoreView) -> Self {
        let (position, system) = (view.position.clone(), view.system.clone());
        Self {
            view,
            read_cache: ReadCache::default(),
            changes: WriteSet::default(),
            stale: StaleSlots::default(),
            merged: None,
            position,
            system,
            command: 0..0,
            failure: None,
        }
    }

    /// Advances the cluster time: the leader of `term` had led for `led_ns` when it proposed the next command.
    pub(crate) fn advance_time(&mut self, term: u64, led_ns: u64) {
        self.system.time = self.system.time.after(term, led_ns);
    }

    /// Whether the command with this stamp is not a duplicate, and so must be applied.
    pub(crate) fn is_first(&mut self, stamp: &Stamp) -> bool {
        let is_member = self.position.membership.membership.members.contains_key(&stamp.origin);
        Arc::make_mut(&mut self.system.writes).begin(stamp, is_member)
    }

    pub(crate) fn set_membership(&mut self, membership: StoredMembership) {
        // A node that was just removed may still complete its writes in flight.
        let known = [&self.position.membership.membership, &membership.membership];
        Arc::make_mut(&mut self.system.writes).retain(|id| known.iter().any(|it| it.members.contains_key(&id)));
        if counts_restores(&membership) && !known[0].leads_to(known[1]) {
            self.system.restores += 1;
        }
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

    /// Prepares a value for a layer: detaches it from the command, and splits off the tail that the commit will store.
    fn adopt(&self, key: &[u8], value: Value) -> Value {
        let StoreSetup { hooks, layout, thresholds } = &*self.view.setup;
        let is_shared = StoreTail::of(&value).is_some_and(|tail| tail.belongs_to(hooks));
        let (head, tail) = if is_shared { value.into_parts() } else { (value.read().unwrap_or_default(), None) };
        let mut head = self.detach(head);
        if let Some(meter) = hooks.meter {
            meter(Some(key), Some(head.clone()));
        }
        let tail = tail.or_else(|| {
            let bytes = split_tail(layout, thresholds, self.view.base.splits_values().then_some(key), &mut head)?;
            Some(StoreTail::in_memory(bytes, hooks))
        });
        Value::from_parts(head, tail)
    }

    /// Looks up a state machine's key.
    fn lookup(&self, key: &[u8]) -> Option<Value> {
        if let Some(slot) = CacheSlot::of(&self.view.setup.layout, key).filter(|slot| !self.stale.contains(*slot)) {
            return self.view.lookup_cached(slot, key);
        }
        let key = &LayerKey::copy_of(&stored(key));
        self.changes.rows.get(key).cloned().unwrap_or_else(|| self.read_cache.get(key, || self.view.lookup(key)))
    }

    fn set(&mut self, key: &[u8], stored: LayerKey, value: Option<Value>) {
        let (layout, exists) = (&self.view.setup.layout, value.is_some());
        if let Some(slot) = CacheSlot::of(layout, key) {
            self.stale.insert(slot);
        }
        let was_read = self.read_cache.remove(&stored);
        let counted = layout.counted.iter().any(|prefix| key.starts_with(prefix)).then(|| stored.clone());
        let was_written = self.changes.rows.insert(stored, value).map(|old| old.is_some());
        // Creations and removals of a key alternate, so two cancel out.
        if let Some(stored) = counted
            && was_written.or(was_read).unwrap_or_else(|| self.view.lookup(&stored).is_some()) != exists
            && self.changes.created.remove(&stored).is_none()
        {
            self.changes.created.insert(stored, if exists { 1 } else { -1 });
        }
    }

    /// Ends the batch. Merges many changes into a copy of the active layer here, so that publishing is instant.
    pub(crate) fn finish(&mut self) {
        if self.changes.rows.len() > SMALL_ROWS_MAX {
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

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        self.view.metered(&stored(key), self.lookup(key))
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
        self.position.digest.put(&key, &value);
        let stored = match stored(&key) {
            Cow::Borrowed(_) => LayerKey::inline(&key).unwrap_or_else(|| LayerKey::Shared(self.detach(key.clone()))),
            Cow::Owned(key) => LayerKey::copy_of(&key),
        };
        self.set(&key, stored, Some(value));
    }

    fn delete(&mut self, key: &[u8]) {
        self.position.digest.changed(key, None);
        self.view.metered(key, None);
        self.set(key, LayerKey::copy_of(&stored(key)), None);
    }

    fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }
}
