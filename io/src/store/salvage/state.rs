//! The salvaged state: the readable rows of a store, and changes to them in memory.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::state_keys::{INTERNAL_KEYS, TIME, machine_key, stored, stored_bound};
use quorate_core::{LogId, StateMut, StateRef, Value};

use super::rows::{Missed, ReadFailures, RowItem, StoredRows};
use super::tree::{PageBounds, borrowed};
use crate::platform::DynDisk;
use crate::store::base::{ApplyState, BaseView};
use crate::store::bounds::ScanDirection::{self, Forward, Reverse};
use crate::store::bounds::{KeyBounds, is_empty};
use crate::store::system_state::SystemState;
use crate::store::view::with_values;
use crate::store::{MemoryBase, Result, StoreError};

/// A range of the state machine's keys.
pub type RowRange = (Bound<Bytes>, Bound<Bytes>);

/// Values and, as `None`, deletions, by their stored keys.
type Changes = BTreeMap<Bytes, Option<Value>>;

/// A state from which rows and values may be missing. A read skips the [gaps](Self::gaps), and a lost value cannot be
/// [read](Value::read). The default is the empty state before the first entry.
#[derive(Default)]
pub struct SalvagedState {
    rows: Option<StoredRows>,
    changes: Changes,
    /// What the changes since [`begin`](Self::begin) have replaced in `changes`.
    undo: Vec<(Bytes, Option<Option<Value>>)>,
    gaps: Vec<PageBounds>,
    pub(super) failures: Arc<ReadFailures>,
    /// Why the state machine has failed a command.
    pub(super) failure: Option<String>,
    pub(super) position: ApplyState,
    pub(super) system: SystemState,
    /// Whether `position` or `system` is incomplete.
    pub(super) is_position_lost: bool,
}

impl SalvagedState {
    /// The last commit of the store in a data directory.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if no row can be found. A file cannot be opened, or a newer version wrote the store.
    pub fn open(disk: &DynDisk, data_dir: &Path) -> Result<Self> {
        let failures = Arc::default();
        let rows = StoredRows::open(disk, &data_dir.join("store"), &failures).map_err(|error| match &error {
            StoreError::Io { file, source } if error.is_bad_data() => StoreError::corrupt(file, source.to_string()),
            _ => error,
        })?;
        let mut gaps: Vec<PageBounds> = Vec::new();
        let mut system_rows = Vec::new();
        let mut follows_gap = false;
        rows.walk((Unbounded, Unbounded), Forward, &mut |item| {
            let is_gap = matches!(item, RowItem::Gap(_));
            match (item, gaps.last_mut()) {
                (RowItem::Gap((_, end)), Some(last)) if follows_gap => last.1 = end,
                (RowItem::Gap(gap), _) => gaps.push(gap),
                (RowItem::Row(key, value), _) if machine_key(&key).is_none() => {
                    system_rows.extend(value.read().map(|value| (key, value)));
                }
                (RowItem::Row(..), _) => {}
            }
            follows_gap = is_gap;
            Continue(())
        })?;
        let has_system_rows = |(from, to): &PageBounds| {
            !is_empty(borrowed(from), Excluded(&INTERNAL_KEYS.end))
                && !is_empty(Included(&INTERNAL_KEYS.start), borrowed(to))
        };
        let is_position_lost = rows.manifest.is_none() || gaps.iter().any(has_system_rows);
        let position = rows.manifest.clone().map(ApplyState::from).unwrap_or_default();
        let mut base = MemoryBase::default();
        base.add(system_rows);
        let system = SystemState::read(&BaseView::Memory(base))?.at(&position);
        Ok(Self { rows: Some(rows), gaps, failures, position, system, is_position_lost, ..Self::default() })
    }

    /// The last entry that the state includes, if that is known.
    pub fn applied(&self) -> Option<LogId> {
        self.position.applied
    }

    /// Whether the row with the cluster time is unreadable.
    pub fn is_time_lost(&self) -> bool {
        self.gaps.iter().any(|gap| gap.contains(&Bytes::from_static(&TIME)))
    }

    /// The ranges in which the rows of the store are unreadable, in order.
    pub fn gaps(&self) -> Vec<RowRange> {
        // Quorate's own rows lie just before the state machine's key `ff`.
        let convert = |bound: &Bound<Bytes>, instead: fn(Bytes) -> Bound<Bytes>| match bound {
            Included(key) | Excluded(key) => match machine_key(key) {
                Some(key) => bound.as_ref().map(|_| Bytes::copy_from_slice(&key)),
                None => instead(Bytes::from_static(&[0xff])),
            },
            Unbounded => Unbounded,
        };
        let gaps = self.gaps.iter().map(|(from, to)| (convert(from, Included), convert(to, Excluded)));
        gaps.filter(|(from, to)| !is_empty(borrowed(from), borrowed(to))).collect()
    }

    /// Checks that all reads so far have either succeeded or met lost data.
    ///
    /// # Errors
    /// A file cannot be read for another reason, such as its permissions.
    pub fn check(&self) -> Result<()> {
        self.failures.fault.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Begins the changes that [`roll_back`](Self::roll_back) reverts.
    pub(super) fn begin(&mut self) {
        self.undo.clear();
    }

    pub(super) fn roll_back(&mut self) {
        while let Some((key, before)) = self.undo.pop() {
            match before {
                Some(change) => self.changes.insert(key, change),
                None => self.changes.remove(&key),
            };
        }
    }

    fn change(&mut self, key: &[u8], value: Option<Value>) {
        let key = Bytes::copy_from_slice(&stored(key));
        let before = self.changes.insert(key.clone(), value);
        self.undo.push((key, before));
    }

    /// Visits the state machine's pairs in a range.
    fn walk(&self, (from, to): KeyBounds<'_>, direction: ScanDirection, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        if is_empty(from, to) {
            return;
        }
        let from = stored_bound(from);
        let to = stored_bound(to);
        let range: KeyBounds<'_> = (from.as_ref().map(AsRef::as_ref), to.as_ref().map(AsRef::as_ref));
        let mut visit = |key: &Bytes, value: Option<Value>| {
            let pair = machine_key(key).zip(value);
            let is_wanted = pair.is_none_or(|(key, value)| each(&Bytes::copy_from_slice(&key), value));
            if is_wanted { Continue(()) } else { Break(()) }
        };
        let mut changes = direction.of(self.changes.range::<[u8], _>(range)).peekable();
        let mut merge = |item| -> ControlFlow<()> {
            let RowItem::Row(key, value) = item else {
                self.failures.record(Missed::Rows);
                return Continue(());
            };
            while let Some((changed, value)) = changes.next_if(|(changed, _)| direction.compare(changed, &key).is_lt())
            {
                visit(changed, value.clone())?;
            }
            let change = changes.next_if(|(changed, _)| **changed == key);
            visit(&key, change.map_or(Some(value), |(_, value)| value.clone()))
        };
        let mut flow = Continue(());
        if let Some(rows) = &self.rows {
            let walked = rows.walk(range, direction, &mut |item| {
                flow = merge(item);
                flow
            });
            walked.unwrap_or_else(|error| self.failures.fault.set(error));
        }
        if flow.is_continue() {
            let _ = changes.try_for_each(|(key, value)| visit(key, value.clone()));
        }
    }
}

impl StateRef for SalvagedState {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.get_value(key)?.read()
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.walk((from, to), Forward, &mut with_values(each));
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.walk((from, to), Reverse, &mut with_values(each));
    }

    fn last_key(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Option<Bytes> {
        let mut last = None;
        self.walk((from, to), Reverse, &mut |key, _| {
            last = Some(key.clone());
            false
        });
        last
    }

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        if let Some(change) = self.changes.get(&stored(key)[..]) {
            return change.clone();
        }
        let mut found = None;
        self.walk((Included(key), Included(key)), Forward, &mut |_, value| {
            found = Some(value);
            false
        });
        found
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        self.walk((from, to), Forward, each);
    }
}

impl StateMut for SalvagedState {
    fn put(&mut self, key: Bytes, value: Bytes) {
        self.put_value(key, value.into());
    }

    fn put_value(&mut self, key: Bytes, value: Value) {
        self.change(&key, Some(value));
    }

    fn delete(&mut self, key: &[u8]) {
        self.change(key, None);
    }

    fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }
}
