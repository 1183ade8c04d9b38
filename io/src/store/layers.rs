//! The layers above the base, and one immutable view of all of them.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::iter::{self, Peekable};
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use futures_channel::oneshot;
use imbl::OrdMap;
use quorate_core::cluster_time::ClusterTime;
use quorate_core::state_keys::{shown, stored, stored_bound};
use quorate_core::{Digest, LogId, Stamp, StateMut, StateRef, StoredMembership};

use super::StoreError;
use super::base::{BaseView, Position};
use super::bounds::is_empty;
use super::kept::{Kept, counts_restores};
use super::key::LayerKey;
use super::read_cache::ReadCache;
use crate::jobs::lock;
use crate::platform::RowMeter;

/// To add or to drop more rows than this takes too long for the thread of consensus, or under the lock of the layers.
const ROWS_FEW: usize = 512;

/// The first failure of a store. Every reader checks it after reading. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fault(Arc<FaultState>);

#[derive(Debug, Default)]
struct FaultState {
    error: OnceLock<StoreError>,
    waiting: Mutex<Vec<oneshot::Sender<()>>>,
}

impl Fault {
    pub(crate) fn get(&self) -> Option<&StoreError> {
        self.0.error.get()
    }

    /// Only the first counts.
    pub(crate) fn set(&self, error: StoreError) {
        let mut waiting = lock(&self.0.waiting);
        let _ = self.0.error.set(error);
        for waiter in waiting.drain(..) {
            let _ = waiter.send(());
        }
    }

    /// Waits until there is a failure.
    pub(crate) async fn wait(&self) -> StoreError {
        loop {
            let told = {
                let mut waiting = lock(&self.0.waiting);
                if let Some(error) = self.get() {
                    return error.clone();
                }
                let (sender, receiver) = oneshot::channel();
                waiting.push(sender);
                receiver
            };
            let _ = told.await;
        }
    }
}

/// A pair, or a tombstone.
type Change<'a> = (Cow<'a, LayerKey>, Option<Bytes>);

/// Changes since the layer below: values and tombstones, in key order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Layer {
    map: OrdMap<LayerKey, Option<Bytes>>,
    bytes: u64,
}

impl Layer {
    fn set(&mut self, key: LayerKey, value: Option<Bytes>) {
        let size = |value: &Option<Bytes>| value.as_ref().map_or(0, |v| v.len() as u64);
        let key_len = key.len() as u64;
        self.bytes += key_len + size(&value);
        if let Some(old) = self.map.insert(key, value) {
            self.bytes -= key_len + size(&old);
        }
    }

    fn range(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Result<Change<'_>, StoreError>> {
        self.map.range::<_, [u8]>((from, to)).map(|(key, value)| Ok((Cow::Borrowed(key), value.clone())))
    }

    /// Whether dropping it takes a noticeable time.
    pub(crate) fn is_large(&self) -> bool {
        self.map.len() > 16 * ROWS_FEW
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&LayerKey, &Option<Bytes>)> {
        self.map.iter()
    }
}

/// In which order pairs are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    /// The least key first.
    Up,
    /// The greatest key first.
    Down,
}

impl Direction {
    fn of<I: DoubleEndedIterator>(self, mut pairs: I) -> impl Iterator<Item = I::Item> {
        iter::from_fn(move || if self == Self::Up { pairs.next() } else { pairs.next_back() })
    }

    fn compare(self, a: &[u8], b: &[u8]) -> std::cmp::Ordering {
        if self == Self::Up { a.cmp(b) } else { b.cmp(a) }
    }
}

/// `upper` laid over `lower`: both in this order of their keys, and if both have a key, that of `upper` counts.
fn overlay<'a>(
    direction: Direction,
    upper: impl Iterator<Item = Result<Change<'a>, StoreError>>,
    lower: impl Iterator<Item = Result<Change<'a>, StoreError>>,
) -> impl Iterator<Item = Result<Change<'a>, StoreError>> {
    let mut upper: Peekable<_> = upper.peekable();
    let mut lower: Peekable<_> = lower.peekable();
    iter::from_fn(move || match (upper.peek(), lower.peek()) {
        (Some(Ok((up, _))), Some(Ok((low, _)))) => match direction.compare(up, low) {
            std::cmp::Ordering::Less => upper.next(),
            std::cmp::Ordering::Greater => lower.next(),
            std::cmp::Ordering::Equal => {
                lower.next();
                upper.next()
            }
        },
        (Some(Err(_)), _) | (_, None) => upper.next(),
        (None, _) | (_, Some(Err(_))) => lower.next(),
    })
}

/// The state after some entry: immutable, cheap to clone, and readable for as long as it is held.
///
/// [`StateRef`] has no way to say that a read failed. A failed read finds nothing, ends its range and is remembered:
/// call [`StoreView::check`] after reading and before using what was read.
#[derive(Clone, Debug)]
pub struct StoreView {
    active: Layer,
    frozen: Layer,
    base: BaseView,
    position: Position,
    kept: Kept,
    fault: Fault,
    meter: Option<RowMeter>,
}

impl StoreView {
    /// The last entry that is applied in this view.
    pub fn applied(&self) -> Option<LogId> {
        self.position.applied
    }

    /// The membership in force at that entry.
    pub fn membership(&self) -> &StoredMembership {
        &self.position.membership
    }

    /// The cluster's time at that entry.
    pub fn time(&self) -> ClusterTime {
        self.kept.time
    }

    /// See [`Context::restores`](quorate_core::Context::restores).
    pub fn restores(&self) -> u64 {
        self.kept.restores
    }

    /// The digest of all changes of the state up to that entry.
    pub fn digest(&self) -> Digest {
        self.position.digest
    }

    /// The value of a key as it is stored.
    fn look_up(&self, key: &[u8]) -> Option<Bytes> {
        if let Some(change) = self.active.map.get(key).or_else(|| self.frozen.map.get(key)) {
            return change.clone();
        }
        self.base.get(key).unwrap_or_else(|error| {
            self.failed(error);
            None
        })
    }

    /// Runs a query; `None` if its ranges pass over more removed rows than so many. Those stay in the layers until the next commit.
    pub(crate) fn query_passing<T>(&self, removed_max: u64, query: impl FnOnce(&dyn StateRef) -> T) -> Option<T> {
        let passing = Passing { view: self, left: Cell::new(Some(removed_max)) };
        let found = query(&passing);
        passing.left.get().map(|_| found)
    }

    /// Whether everything that was read from this store so far could be read.
    ///
    /// # Errors
    /// The store's first failure.
    pub fn check(&self) -> Result<(), StoreError> {
        self.fault.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// A hash of all pairs in order, and of what Quorate keeps beside them, the same wherever they lie: for comparing replicas.
    ///
    /// # Errors
    /// A pair could not be read.
    pub fn state_hash(&self) -> Result<u64, StoreError> {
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
        for (key, row) in self.kept.changes(&Kept::default()) {
            add(&key);
            add(&row.unwrap_or_default());
        }
        self.check()?;
        Ok(hash)
    }

    fn failed(&self, error: StoreError) {
        self.fault.set(error);
    }

    fn metered(&self, key: &[u8], value: Option<Bytes>) -> Option<Bytes> {
        match self.meter {
            Some(meter) => meter(key, value),
            None => value,
        }
    }

    /// Calls `each` for the state machine's pairs in a range, with `changes` laid over them. It ends at a removed row unless `passes` allows one more.
    fn walk(
        &self,
        changes: &BTreeMap<LayerKey, Option<Bytes>>,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
        direction: Direction,
        passes: &dyn Fn() -> bool,
        each: &mut dyn FnMut(&Bytes, &Bytes) -> bool,
    ) {
        if is_empty(from, to) {
            return;
        }
        let (from, to) = (stored_bound(from), stored_bound(to));
        let (from, to) = (from.as_ref().map(AsRef::as_ref), to.as_ref().map(AsRef::as_ref));
        let changes = changes.range::<[u8], _>((from, to)).map(|(key, value)| Ok((Cow::Borrowed(key), value.clone())));
        let base = self
            .base
            .range(from, to)
            .map(|pair| pair.map(|(key, value)| (Cow::Owned(LayerKey::Shared(key)), Some(value))));
        let (changes, base) = (direction.of(changes), direction.of(base));
        let (active, frozen) = (direction.of(self.active.range(from, to)), direction.of(self.frozen.range(from, to)));
        let layers = overlay(direction, active, overlay(direction, frozen, base));
        let mut each = only_shown(each);
        for change in overlay(direction, changes, layers) {
            let (key, value) = match change {
                Ok(change) => change,
                Err(error) => return self.failed(error),
            };
            if !self.metered(&key, value).map_or_else(passes, |value| each(&key, &value)) {
                return;
            }
        }
    }
}

/// Passes on what the state machine may see.
fn only_shown(each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) -> impl FnMut(&LayerKey, &Bytes) -> bool {
    |key, value| match shown(key) {
        Some(Cow::Borrowed(_)) => each(&key.to_bytes(), value),
        Some(Cow::Owned(key)) => each(&key.into(), value),
        None => true,
    }
}

impl StateRef for StoreView {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        let key = &*stored(key);
        self.metered(key, self.look_up(key))
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.walk(&BTreeMap::new(), (from, to), Direction::Up, &|| true, each);
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.walk(&BTreeMap::new(), (from, to), Direction::Down, &|| true, each);
    }
}

/// See [`StoreView::query_passing`].
struct Passing<'a> {
    view: &'a StoreView,
    left: Cell<Option<u64>>,
}

impl Passing<'_> {
    fn passes(&self) -> bool {
        self.left.set(self.left.get().and_then(|left| left.checked_sub(1)));
        self.left.get().is_some()
    }
}

impl StateRef for Passing<'_> {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.view.get(key)
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.view.walk(&BTreeMap::new(), (from, to), Direction::Up, &|| self.passes(), each);
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.view.walk(&BTreeMap::new(), (from, to), Direction::Down, &|| self.passes(), each);
    }
}

/// Entries being applied: their changes, over the newest view. [`Layers::publish`] makes all of them visible at once. The
/// changes are not made in a copy of the active layer: so publishing usually finds no other holder of that layer, and
/// copies no path of it.
#[derive(Debug)]
pub(crate) struct Batch {
    view: StoreView,
    read_cache: ReadCache,
    changes: BTreeMap<LayerKey, Option<Bytes>>,
    /// The active layer with the changes in it, if they are many.
    merged: Option<Layer>,
    position: Position,
    kept: Kept,
    /// Where the command that is being applied is in memory.
    command: Range<usize>,
    /// Why the machine has given up on the command.
    given_up: Option<String>,
}

impl Batch {
    pub(crate) fn new(view: StoreView) -> Self {
        let (position, kept) = (view.position.clone(), view.kept.clone());
        Self {
            view,
            read_cache: ReadCache::default(),
            changes: BTreeMap::new(),
            merged: None,
            position,
            kept,
            command: 0..0,
            given_up: None,
        }
    }

    /// The leader of this term had led for so long when it proposed the next command.
    pub(crate) fn passes(&mut self, term: u64, led_ns: u64) {
        self.kept.time = self.kept.time.after(term, led_ns);
    }

    /// What Quorate keeps beside the machine's pairs.
    pub(crate) fn kept(&self) -> &Kept {
        &self.kept
    }

    /// Whether the command with this stamp is to be applied: it is the first copy of a write.
    pub(crate) fn is_first(&mut self, stamp: &Stamp) -> bool {
        let is_member = self.position.membership.membership.members.contains_key(&stamp.origin);
        Arc::make_mut(&mut self.kept.writes).begin(stamp, is_member)
    }

    /// A new membership is in force.
    pub(crate) fn enter(&mut self, membership: StoredMembership) {
        // A node that has just been removed finishes what it has under way.
        let known = [&self.position.membership.membership, &membership.membership];
        Arc::make_mut(&mut self.kept.writes).retain(|id| known.iter().any(|it| it.members.contains_key(&id)));
        if counts_restores(&membership) && !known[0].leads_to(known[1]) {
            self.kept.restores += 1;
        }
        self.position.membership = Arc::new(membership);
    }

    /// Values that are put from now on may be slices of this command.
    pub(crate) fn applies(&mut self, command: &Bytes) {
        let begin = command.as_ptr().addr();
        self.command = begin..begin + command.len();
    }

    /// Copies a slice of the command. Otherwise it would keep the whole buffer, with other commands, until the key is written again.
    fn apart(&self, bytes: Bytes) -> Bytes {
        if self.command.contains(&bytes.as_ptr().addr()) { Bytes::copy_from_slice(&bytes) } else { bytes }
    }

    /// No more entries are applied. If the changes are many, adds them to a copy of the active layer here, so that publishing takes no time.
    pub(crate) fn finish(&mut self) {
        if self.changes.len() > ROWS_FEW {
            let merged = self.merged.insert(self.view.active.clone());
            std::mem::take(&mut self.changes).into_iter().for_each(|(key, value)| merged.set(key, value));
        }
    }

    pub(crate) fn check(&self) -> Result<(), StoreError> {
        self.view.check()
    }

    /// Why the machine has given up on a command, if it has.
    pub(crate) fn given_up(&self) -> Option<&String> {
        self.given_up.as_ref()
    }

    pub(crate) fn position_mut(&mut self) -> &mut Position {
        &mut self.position
    }
}

impl StateRef for Batch {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        let key = &*stored(key);
        let change = self.changes.get(key).cloned();
        self.view.metered(key, change.unwrap_or_else(|| self.read_cache.get(key, || self.view.look_up(key))))
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.view.walk(&self.changes, (from, to), Direction::Up, &|| true, each);
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.view.walk(&self.changes, (from, to), Direction::Down, &|| true, each);
    }
}

impl StateMut for Batch {
    fn put(&mut self, key: Bytes, value: Bytes) {
        self.position.digest.changed(&key, Some(&value));
        let key = match stored(&key) {
            Cow::Borrowed(_) => LayerKey::inline(&key).unwrap_or_else(|| LayerKey::Shared(self.apart(key))),
            Cow::Owned(key) => LayerKey::copy_of(&key),
        };
        let value = self.apart(value);
        if let Some(meter) = self.view.meter {
            meter(&key, Some(value.clone()));
        }
        self.changes.insert(key, Some(value));
    }

    fn delete(&mut self, key: &[u8]) {
        self.position.digest.changed(key, None);
        self.view.metered(key, None);
        self.changes.insert(LayerKey::copy_of(&stored(key)), None);
    }

    fn fail(&mut self, why: String) {
        self.given_up.get_or_insert(why);
    }
}

/// A frozen layer that is to be committed to the base, and what must still be true at the commit.
#[derive(Clone, Debug)]
pub(crate) struct Freeze {
    pub(crate) generation: u64,
    pub(crate) from: Option<LogId>,
    pub(crate) to: Position,
    pub(crate) layer: Layer,
    pub(crate) base: BaseView,
}

/// The newest view, and the part of it that is durable.
#[derive(Debug)]
pub(crate) struct Layers {
    newest: StoreView,
    /// The position at the end of the frozen layer, if there is one.
    frozen_to: Option<Position>,
    /// D.
    durable: Position,
    /// What the pairs say of it, up to the frozen layer.
    stored: Kept,
    generation: u64,
}

impl Layers {
    pub(crate) fn new(
        generation: u64,
        base: BaseView,
        durable: Position,
        fault: Fault,
        meter: Option<RowMeter>,
    ) -> Self {
        let stored = Kept::read(&base).unwrap_or_else(|error| {
            fault.set(error);
            Kept::default()
        });
        let (active, frozen, position) = (Layer::default(), Layer::default(), durable.clone());
        let kept = stored.clone().at(&position);
        let newest = StoreView { active, frozen, base, position, kept, fault, meter };
        Self { newest, frozen_to: None, durable, stored, generation }
    }

    pub(crate) fn newest(&self) -> &StoreView {
        &self.newest
    }

    /// D, and the base there.
    pub(crate) fn durable(&self) -> (&Position, &BaseView) {
        (&self.durable, &self.newest.base)
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Bytes of keys and values that are in memory only.
    pub(crate) fn dirty_bytes(&self) -> u64 {
        self.newest.active.bytes + self.newest.frozen.bytes
    }

    /// Makes a batch visible, and returns the layers that are no longer in use. The batch may have begun before a commit, so its frozen layer and
    /// its base are not used. Nothing else changes the active layer while entries are applied.
    pub(crate) fn publish(&mut self, batch: Batch) -> [Option<Layer>; 2] {
        let Batch { view, changes, merged, position, kept, .. } = batch;
        let committed = (!view.frozen.map.ptr_eq(&self.newest.frozen.map)).then(|| view.frozen.clone());
        drop(view);
        for (key, value) in changes {
            self.newest.metered(&key, None);
            self.newest.active.set(key, value);
        }
        (self.newest.position, self.newest.kept) = (position, kept);
        [committed, merged.map(|merged| std::mem::replace(&mut self.newest.active, merged))]
    }

    pub(crate) fn into_layers(self) -> [Layer; 2] {
        [self.newest.active, self.newest.frozen]
    }

    /// Freezes (D, X]; `None` if that is nothing. While a frozen layer waits for its commit, that one is returned
    /// again: committing it twice does no harm, and a builder that was dropped leaves nothing behind.
    pub(crate) fn freeze(&mut self) -> Option<Freeze> {
        if self.frozen_to.is_none() {
            if self.newest.position.applied == self.durable.applied {
                return None;
            }
            for (key, row) in self.newest.kept.changes(&self.stored) {
                self.newest.active.set(LayerKey::copy_of(&key), row);
            }
            self.stored = self.newest.kept.clone();
            self.newest.frozen = std::mem::take(&mut self.newest.active);
            self.frozen_to = Some(self.newest.position.clone());
        }
        self.frozen_to.clone().map(|to| Freeze {
            generation: self.generation,
            from: self.durable.applied,
            to,
            layer: self.newest.frozen.clone(),
            base: self.newest.base.clone(),
        })
    }

    /// The frozen layer is in `base`, durably. Does nothing if another commit or an install was faster.
    pub(crate) fn committed(&mut self, freeze: &Freeze, base: BaseView) {
        if freeze.generation != self.generation || freeze.from != self.durable.applied {
            return;
        }
        self.newest.frozen = Layer::default();
        self.newest.base = base;
        self.frozen_to = None;
        self.durable = freeze.to.clone();
    }
}
