//! An immutable view of the layers and the base, through which the state is read.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::{Bound, Deref, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::cluster_time::ClusterTime;
use quorate_core::state_keys::{INTERNAL_KEYS, machine_key, stored, stored_bound};
use quorate_core::{Digest, Layout, LogId, StateRef, StoredMembership, Value};

use super::base::{ApplyState, BaseView};
use super::bounds::ScanDirection::{self, Forward, Reverse};
use super::bounds::{KeyBounds, is_empty, is_within};
use super::cached_rows::{CacheSlot, CachedRows};
use super::layer::{MemLayer, WriteSet};
use super::memtable::RowValue;
use super::overlay::{ScanKey, overlay};
use super::read_scope::ReadScope;
use super::system_state::SystemState;
use super::tail::ReadHooks;
use super::thresholds::Thresholds;
use super::{Result, StoreError};

/// Reading this many bytes costs as much as scanning one row.
const BYTES_PER_ROW: usize = 512;

/// The settings that all views of a store share.
#[derive(Clone, Debug)]
pub(crate) struct StoreSetup {
    pub(crate) hooks: ReadHooks,
    pub(crate) layout: Layout,
    pub(crate) thresholds: Thresholds,
}

/// The state after some entry: immutable, cheap to clone, and readable as long as it is held.
///
/// [`StateRef`] cannot return errors. A failed read returns nothing, ends its range, and is recorded: read within
/// [`StoreView::query`], which discards the results then.
#[derive(Clone, Debug)]
pub struct StoreView(pub(super) Arc<ViewState>);

/// The contents of a [`StoreView`].
#[derive(Clone, Debug)]
pub struct ViewState {
    pub(super) active: MemLayer,
    pub(super) frozen: MemLayer,
    pub(super) base: BaseView,
    pub(super) position: ApplyState,
    pub(super) system: SystemState,
    pub(super) setup: Arc<StoreSetup>,
    pub(super) cached: CachedRows,
}

impl Deref for StoreView {
    type Target = ViewState;

    fn deref(&self) -> &ViewState {
        &self.0
    }
}

impl StoreView {
    /// The last applied entry in this view.
    pub fn applied(&self) -> Option<LogId> {
        self.position.applied
    }

    /// The membership in effect at that entry.
    pub fn membership(&self) -> &StoredMembership {
        &self.position.membership
    }

    /// The cluster's time at that entry.
    pub fn time(&self) -> ClusterTime {
        self.system.time
    }

    /// See [`Context::restores`](quorate_core::Context::restores).
    pub fn restores(&self) -> u64 {
        self.system.restores
    }

    /// The digest of all changes of the state up to that entry.
    pub fn digest(&self) -> Digest {
        self.position.digest
    }

    /// Looks up a key in its stored encoding.
    pub(super) fn lookup(&self, key: &[u8]) -> Option<Value> {
        if let Some(change) = self.active.get(key).or_else(|| self.frozen.get(key)) {
            return change.map(RowValue::to_value);
        }
        let row = self.base.row(key).map_err(|error| self.record_fault(error)).ok()??;
        Some(row.into_value(key, &self.setup.hooks))
    }

    /// Runs a query; `None` if it scans more than `removed_max` tombstones, which stay in the layers until a commit.
    pub(crate) fn query_bounded<T>(&self, removed_max: u64, query: impl FnOnce(&dyn StateRef) -> T) -> Option<T> {
        let bounded = BoundedView { view: self, left: Cell::new(Some(removed_max)) };
        let found = query(&bounded);
        bounded.left.get().map(|_| found)
    }

    /// Runs `read`, and returns its result unless one of its reads has failed.
    ///
    /// # Errors
    /// The store's first failure, or else the first corrupt value that `read` has met.
    pub fn query<T>(&self, read: impl FnOnce(&Self) -> T) -> Result<T> {
        let _scope = self.begin_reads();
        let found = read(self);
        self.check().map(|()| found)
    }

    /// Begins the reads of this thread that [`check`](Self::check) covers.
    pub(crate) fn begin_reads(&self) -> ReadScope {
        self.setup.hooks.corrupt_values.begin_scope()
    }

    /// Checks that the store has not failed, and that no read since [`begin_reads`](Self::begin_reads) has met a
    /// corrupt value.
    pub(crate) fn check(&self) -> Result<()> {
        self.check_store()?;
        self.setup.hooks.corrupt_values.check_scope()
    }

    pub(super) fn check_store(&self) -> Result<()> {
        self.setup.hooks.fault.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    pub(crate) fn hooks(&self) -> &ReadHooks {
        &self.setup.hooks
    }

    /// A hash of all pairs and the system state, independent of their placement, for comparing replicas.
    ///
    /// # Errors
    /// A pair could not be read.
    pub fn state_hash(&self) -> Result<u64> {
        let _scope = self.begin_reads();
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        let mut add = |bytes: &[u8]| {
            for byte in (bytes.len() as u64).to_le_bytes().iter().chain(bytes) {
                hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            }
        };
        self.range(Bound::Unbounded, Bound::Unbounded, &mut |key, value| {
            add(key);
            add(value);
            true
        });
        for (key, row) in self.system.changes(&SystemState::default()) {
            add(&key);
            add(&row.unwrap_or_default());
        }
        self.check()?;
        Ok(hash)
    }

    /// Recomputes the counts and live bytes of the durable state from its rows, and compares them with the stored ones.
    ///
    /// # Errors
    /// They differ, or the index cannot be read.
    pub fn verify(&self) -> Result<()> {
        self.base.index().map_or(Ok(()), |index| index.verify())
    }

    fn record_fault(&self, error: StoreError) {
        self.setup.hooks.fault.set(error);
    }

    /// The value of a state machine's key, from its slot in the cache if it has one.
    pub(super) fn get_value_in(&self, slot: Option<CacheSlot>, key: &[u8]) -> Option<Value> {
        let key = &stored(key);
        let lookup = || self.lookup(key);
        self.metered(key, slot.map_or_else(lookup, |slot| self.cached.get(slot, lookup)))
    }

    #[inline]
    pub(super) fn metered(&self, key: &[u8], value: Option<Value>) -> Option<Value> {
        let Some(meter) = self.setup.hooks.meter else { return value };
        let (head, tail) = value.map(Value::into_parts).unzip();
        Some(Value::from_parts(meter(Some(key), head)?, tail.flatten()))
    }

    /// Counts the state machine's keys in a range, including a batch's changes. `charge` can stop a scan.
    pub(super) fn count_with(&self, batch: &WriteSet, range: KeyBounds<'_>, charge: &dyn Fn() -> bool) -> u64 {
        let (from, to) = range;
        let is_counted = self.setup.layout.counted.iter().any(|prefix| is_within(prefix, from, to));
        if is_counted && !is_empty(from, to) {
            match self.fast_count(batch, range) {
                Ok(Some(count)) => return count,
                Ok(None) => {}
                Err(error) => self.record_fault(error),
            }
        }
        let mut count = 0;
        self.walk(batch, range, Forward, charge, &mut |_, value| {
            count += 1;
            // Format 1 reads the whole value.
            (0..=value.parts().0.len() / BYTES_PER_ROW).all(|_| charge())
        });
        count
    }

    /// The base's count, adjusted for keys created and removed in the layers; `None` if the base has no counts.
    fn fast_count(&self, batch: &WriteSet, range: KeyBounds<'_>) -> Result<Option<u64>> {
        let from = stored_bound(range.0);
        let to = stored_bound(range.1);
        let range = (from.as_ref().map(AsRef::as_ref), to.as_ref().map(AsRef::as_ref));
        let Some(mut count) = self.base.count(range.0, range.1)? else { return Ok(None) };
        if RangeBounds::<[u8]>::contains(&range, &INTERNAL_KEYS.start[..]) {
            let own = self.base.count(Bound::Included(&INTERNAL_KEYS.start), Bound::Excluded(&INTERNAL_KEYS.end))?;
            count -= own.unwrap_or(0);
        }
        let in_batch = batch.range::<[u8], _>(range).map(|(_, row)| i64::from(row.created));
        let in_layers = [&self.frozen, &self.active].map(|layer| layer.rows.created(range));
        Ok(Some(count.wrapping_add_signed(in_batch.chain(in_layers).sum())))
    }

    /// The last key in a range, including `changes`.
    pub(super) fn last_key_with(&self, changes: &WriteSet, range: KeyBounds<'_>) -> Option<Bytes> {
        let mut last = None;
        self.walk(changes, range, Reverse, &|| true, &mut |key, _| {
            last = Some(key.clone());
            false
        });
        last
    }

    /// Calls `each` for the state machine's pairs in a range, including `changes`. Calls `charge` for each tombstone,
    /// and stops if it returns `false`.
    pub(super) fn walk(
        &self,
        changes: &WriteSet,
        (from, to): KeyBounds<'_>,
        direction: ScanDirection,
        charge: &dyn Fn() -> bool,
        each: &mut dyn FnMut(&Bytes, Value) -> bool,
    ) {
        if is_empty(from, to) {
            return;
        }
        let from = stored_bound(from);
        let to = stored_bound(to);
        let range: KeyBounds<'_> = (from.as_ref().map(AsRef::as_ref), to.as_ref().map(AsRef::as_ref));
        let changes = changes.range::<[u8], _>(range).map(|(key, row)| Ok((ScanKey::Borrowed(key), row.value.clone())));
        let base = self.base.rows(range.0, range.1).map(|pair| {
            let (key, row) = pair?;
            let value = row.into_value(&key, &self.setup.hooks);
            Ok((ScanKey::Owned(key), Some(value)))
        });
        let changes = direction.of(changes);
        let base = direction.of(base);
        let active = self.active.scan(range, direction);
        let frozen = self.frozen.scan(range, direction);
        let layers = overlay(direction, active, overlay(direction, frozen, base));
        let mut each = only_visible(each);
        for change in overlay(direction, changes, layers) {
            let (key, value) = match change {
                Ok(change) => change,
                Err(error) => return self.record_fault(error),
            };
            if !self.metered(&key, value).map_or_else(charge, |value| each(key, value)) {
                return;
            }
        }
    }
}

/// Hides system rows and decodes keys.
fn only_visible(each: &mut dyn FnMut(&Bytes, Value) -> bool) -> impl FnMut(ScanKey<'_>, Value) -> bool {
    |key, value| match machine_key(&key) {
        Some(Cow::Borrowed(_)) => each(&key.into_bytes(), value),
        Some(Cow::Owned(key)) => each(&key.into(), value),
        None => true,
    }
}

/// Adapts a callback that takes whole values. An unreadable value ends the range.
pub(super) fn with_values(each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) -> impl FnMut(&Bytes, Value) -> bool {
    |key, value| value.read().is_some_and(|value| each(key, &value))
}

impl StateRef for StoreView {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.get_value(key)?.read()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.range_values(from, to, &mut with_values(each));
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.walk(&WriteSet::default(), (from, to), Reverse, &|| true, &mut with_values(each));
    }

    fn last_key(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Option<Bytes> {
        self.last_key_with(&WriteSet::default(), (from, to))
    }

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        self.get_value_in(CacheSlot::of(&self.setup.layout, key), key)
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        self.walk(&WriteSet::default(), (from, to), Forward, &|| true, each);
    }

    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        self.count_with(&WriteSet::default(), (from, to), &|| true)
    }
}

/// See [`StoreView::query_bounded`].
struct BoundedView<'a> {
    view: &'a StoreView,
    left: Cell<Option<u64>>,
}

impl BoundedView<'_> {
    fn charge(&self) -> bool {
        self.left.set(self.left.get().and_then(|left| left.checked_sub(1)));
        self.left.get().is_some()
    }
}

impl StateRef for BoundedView<'_> {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.get_value(key)?.read()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.range_values(from, to, &mut with_values(each));
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.view.walk(&WriteSet::default(), (from, to), Reverse, &|| self.charge(), &mut with_values(each));
    }

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        self.view.get_value(key)
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        self.view.walk(&WriteSet::default(), (from, to), Forward, &|| self.charge(), each);
    }

    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        self.view.count_with(&WriteSet::default(), (from, to), &|| self.charge())
    }
}
