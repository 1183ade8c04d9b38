//! A state machine wrapper that reports every command and change to the monitor.

use std::cell::Cell;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate::inside::store::has_read_failed;
use quorate_check::history::Violation;
use quorate_core::{Context, Layout, StateMachine, StateMut, StateRef, Value, Work};

use super::replica_diff::{DiffScope, KeyValues};
use super::{AppliedEntry, RunMonitor, hash};
use crate::cost::{ApplyCall, format_work};
use crate::fault_model::FaultModel;
use crate::platform::meter;
use crate::property::{COMMAND_IS_BOUNDED, STORE_COUNTS_ITS_ROWS};
use crate::trace::{fold, fold_bytes};

/// See [`Subject::work_max`](crate::subject::Subject::work_max).
pub(crate) type WorkMax = Arc<dyn Fn(&ApplyCall<'_>) -> Work + Send + Sync>;

/// The state machine that the production code runs, with observation.
pub struct ObservedMachine {
    /// The number of the machine that it runs on.
    pub node: u32,
    pub monitor: RunMonitor,
    /// The machine under test.
    pub machine: Arc<dyn StateMachine>,
    /// Tells which stores may be read. Reading another might hit corruption before the node itself does.
    pub fault_model: FaultModel,
    /// A planted bug: applies every seventh command twice.
    pub applies_twice: bool,
    /// The interval of a periodic deadline, in addition to the machine's own.
    pub tick_interval: Option<Duration>,
    /// The cluster's time at the last tick, in nanoseconds.
    pub ticked_ns: AtomicU64,
    /// The work limit of each call, in a metered run.
    pub work_max: Option<WorkMax>,
}

/// A state machine that claims the version of one binary of an upgrade. All versions behave the same.
pub(crate) struct VersionedMachine {
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) version: u32,
}

impl VersionedMachine {
    /// The context with the agreed version capped at the inner machine's.
    fn capped(&self, context: &Context) -> Context {
        context.as_version(context.version.min(self.machine.version()))
    }
}

#[deny(clippy::missing_trait_methods)]
impl StateMachine for VersionedMachine {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        self.machine.apply(&self.capped(context), command, state)
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        self.machine.next_deadline(&self.capped(context), state)
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        self.machine.on_deadline(&self.capped(context), state);
    }

    fn version(&self) -> u32 {
        self.version
    }

    fn layout(&self) -> Layout {
        self.machine.layout()
    }

    fn archive_revisions(&self) -> Option<&'static dyn quorate_core::Revisions> {
        self.machine.archive_revisions()
    }

    fn authentication(&self) -> Option<&'static dyn quorate_core::Authentication> {
        self.machine.authentication()
    }
}

/// The state machine on the copy of a member's disk. It is not checked, but it may lead until it is rejected, and so be
/// the first to apply an entry.
pub(crate) struct CopiedMachine {
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) monitor: RunMonitor,
}

#[deny(clippy::missing_trait_methods)]
impl StateMachine for CopiedMachine {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        self.monitor.record_apply_time(context.log_id);
        self.machine.apply(context, command, state)
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        self.machine.next_deadline(context, state)
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        self.monitor.record_apply_time(context.log_id);
        self.machine.on_deadline(context, state);
    }

    fn version(&self) -> u32 {
        self.machine.version()
    }

    fn layout(&self) -> Layout {
        self.machine.layout()
    }

    fn archive_revisions(&self) -> Option<&'static dyn quorate_core::Revisions> {
        self.machine.archive_revisions()
    }

    fn authentication(&self) -> Option<&'static dyn quorate_core::Authentication> {
        self.machine.authentication()
    }
}

/// The whole state is hashed at multiples of this index, on every replica.
const HASHED_EVERY: u64 = 32;

impl ObservedMachine {
    /// Runs `change` on the state, and reports its effects. A tick has no command.
    fn observe(
        &self,
        context: &Context,
        command: Option<&Bytes>,
        state: &mut dyn StateMut,
        change: impl FnOnce(&mut dyn StateMut) -> Bytes,
    ) -> Bytes {
        let keeps_pairs = self.monitor.trace.is_recording();
        let deleted = self.work_max.is_some().then(Vec::new);
        let exempt = Cell::new(meter::work());
        let pairs = keeps_pairs.then(KeyValues::new);
        let counted = self.machine.layout().counted;
        let mut changes = ChangeRecorder { state, hashes: Vec::new(), pairs, deleted, counted, exempt };
        let response = change(&mut changes);
        // The node discards this call, and a snapshot may take the place of its retry.
        if has_read_failed() {
            return response;
        }
        if let Some(deleted) = &changes.deleted {
            self.check_work(context, &ApplyCall { command, deleted }, work_since(changes.exempt.get()));
        }
        let due = context.log_id.index.is_multiple_of(HASHED_EVERY) && self.fault_model.has_intact_store(self.node);
        let mut whole = (due && keeps_pairs).then(KeyValues::new);
        let state_hash = due.then(|| meter::unmetered(|| state_hash(&changes, whole.as_mut())));
        if due {
            meter::unmetered(|| self.check_counts(context, &changes));
        }
        let changed = changes.pairs.take().map(|pairs| (DiffScope::Changes, pairs));
        let seen = [context.version.into(), context.time.as_nanos() as u64];
        let applied = AppliedEntry {
            at: context.log_id,
            version: context.version,
            time: context.time,
            command: command.cloned(),
            response: response.clone(),
            changes_hash: seen.into_iter().fold(changes.hash(), fold),
            state_hash,
            pairs: changed.into_iter().chain(whole.map(|pairs| (DiffScope::State, pairs))).collect(),
        };
        self.monitor.applied(self.node, applied);
        response
    }

    /// Checks that the store's count of each counted prefix is the number of its rows.
    fn check_counts(&self, context: &Context, state: &dyn StateRef) {
        for prefix in self.machine.layout().counted {
            let from = Bound::Included(*prefix);
            let mut last = Bytes::copy_from_slice(prefix);
            let mut rows = 0;
            state.range_values(from, Bound::Unbounded, &mut |key, _| {
                if key.starts_with(prefix) {
                    last = key.clone();
                    rows += 1;
                }
                key.starts_with(prefix)
            });
            let count = state.count(from, Bound::Included(&last));
            if count != rows {
                let what = format!("n{} counts {count} of {rows} rows at entry {}", self.node, context.log_id);
                self.monitor.report(Violation::new(STORE_COUNTS_ITS_ROWS, what, []));
            }
        }
    }

    fn check_work(&self, context: &Context, call: &ApplyCall<'_>, work: Work) {
        let Some(work_max) = self.work_max.as_ref().map(|of| of(call)).filter(|max| work.exceeds(*max)) else { return };
        let command = call.command.map_or_else(|| "on_deadline".to_owned(), self.monitor.formatters.command);
        let work = format_work(work);
        let work_max = format_work(work_max);
        let node = self.node;
        let at = context.log_id;
        let what = format!("this command visited {work} on n{node}, at entry {at}; the limit is {work_max}: {command}");
        self.monitor.report(Violation::new(COMMAND_IS_BOUNDED, what, []));
    }
}

#[deny(clippy::missing_trait_methods)]
impl StateMachine for ObservedMachine {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        self.observe(context, Some(command), state, |state| {
            let response = self.machine.apply(context, command, state);
            if self.applies_twice && context.log_id.index.is_multiple_of(7) {
                self.machine.apply(context, command, state)
            } else {
                response
            }
        })
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        let ticked = Duration::from_nanos(self.ticked_ns.load(Ordering::Relaxed));
        let own = self.tick_interval.map(|tick_interval| ticked + tick_interval);
        own.into_iter().chain(self.machine.next_deadline(context, state)).min()
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        self.ticked_ns.store(context.time.as_nanos() as u64, Ordering::Relaxed);
        self.observe(context, None, state, |state| {
            self.machine.on_deadline(context, state);
            Bytes::new()
        });
    }

    fn version(&self) -> u32 {
        self.machine.version()
    }

    fn layout(&self) -> Layout {
        self.machine.layout()
    }

    fn archive_revisions(&self) -> Option<&'static dyn quorate_core::Revisions> {
        self.machine.archive_revisions()
    }

    fn authentication(&self) -> Option<&'static dyn quorate_core::Authentication> {
        self.machine.authentication()
    }
}

/// Hashes the state, and adds all that it reads to `pairs`.
pub(super) fn state_hash(state: &dyn StateRef, mut pairs: Option<&mut KeyValues>) -> u64 {
    let mut all = 0;
    state.range(Bound::Unbounded, Bound::Unbounded, &mut |key, value| {
        all = fold_bytes(fold_bytes(all, key), value);
        if let Some(pairs) = &mut pairs {
            pairs.insert(key.clone(), Some(value.clone()));
        }
        true
    });
    all
}

fn work_since(before: Work) -> Work {
    let now = meter::work();
    Work { rows: now.rows - before.rows, bytes: now.bytes - before.bytes }
}

/// Forwards changes to the state, and hashes them.
struct ChangeRecorder<'a> {
    state: &'a mut dyn StateMut,
    /// For each change: a hash of the key, and one of its value.
    hashes: Vec<(u64, u64)>,
    /// The keys and values themselves, if the run is recorded.
    pairs: Option<KeyValues>,
    /// The keys that were deleted, if the run is metered.
    deleted: Option<Vec<Bytes>>,
    /// The counted prefixes of the machine.
    counted: &'static [&'static [u8]],
    /// The metered work before the call, plus that of counts within those prefixes: a format 1 store must visit their
    /// rows.
    exempt: Cell<Work>,
}

impl ChangeRecorder<'_> {
    fn record(&mut self, key: &[u8], value: u64) {
        self.hashes.push((hash(&[key]), value));
    }

    /// A hash of the last value of each key, which does not depend on the order of the keys.
    fn hash(mut self) -> u64 {
        self.hashes.reverse();
        self.hashes.sort_by_key(|(key, _)| *key);
        self.hashes.dedup_by_key(|(key, _)| *key);
        self.hashes.iter().fold(0, |hash, (key, value)| fold(fold(hash, *key), *value))
    }
}

// A defaulted method would hide the store's own implementation from every run.
#[deny(clippy::missing_trait_methods)]
impl StateRef for ChangeRecorder<'_> {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.state.get(key)
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        self.state.range(from, to, each);
    }

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        self.state.get_value(key)
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        self.state.range_values(from, to, each);
    }

    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        let before = meter::work();
        let count = self.state.count(from, to);
        if let Bound::Included(first) = from
            && self.counted.iter().any(|prefix| first.starts_with(prefix))
        {
            let mut exempt = self.exempt.get();
            exempt += work_since(before);
            self.exempt.set(exempt);
        }
        count
    }

    fn last_key(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Option<Bytes> {
        self.state.last_key(from, to)
    }

    /// An unmetered run reads the whole range: which blocks are read from the disk is part of its schedule.
    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        if meter::is_on() {
            return self.state.range_back(from, to, each);
        }
        let mut pairs = Vec::new();
        self.state.range(from, to, &mut |key, value| {
            pairs.push((key.clone(), value.clone()));
            true
        });
        let _ = pairs.iter().rev().all(|(key, value)| each(key, value));
    }
}

#[deny(clippy::missing_trait_methods)]
impl StateMut for ChangeRecorder<'_> {
    fn put(&mut self, key: Bytes, value: Bytes) {
        self.put_value(key, value.into());
    }

    fn put_value(&mut self, key: Bytes, value: Value) {
        let bytes = meter::unmetered(|| value.read()).unwrap_or_default();
        self.record(&key, hash(&[b"put", &bytes]));
        if let Some(pairs) = &mut self.pairs {
            pairs.insert(key.clone(), Some(bytes));
        }
        self.state.put_value(key, value);
    }

    fn delete(&mut self, key: &[u8]) {
        self.record(key, hash(&[b"deleted"]));
        if let Some(pairs) = &mut self.pairs {
            pairs.insert(Bytes::copy_from_slice(key), None);
        }
        if let Some(deleted) = &mut self.deleted {
            deleted.push(Bytes::copy_from_slice(key));
        }
        self.state.delete(key);
    }

    fn fail(&mut self, why: String) {
        self.state.fail(why);
    }
}
