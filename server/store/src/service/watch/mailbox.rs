//! A client's mailbox. It holds the positions of its watchers' new events in the history, not the events.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::task::Waker;

use quorate_core::probe;
use quorate_kv::Revision;

use crate::service::memory::Reservation;
use crate::sync::{Mutex, MutexGuard, lock};
use crate::tuning::WATCH;

/// Consecutive changes in the history that contain events for a watcher. It has no events between two runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ChangeRun {
    pub(super) first: Revision,
    pub(super) last: Revision,
    /// Whether the run's events were put into the [cache](super::cache).
    pub(super) is_cached: bool,
}

impl ChangeRun {
    /// A single change that must be read from the history.
    pub(super) fn at(at: Revision) -> Self {
        Self { first: at, last: at, is_cached: false }
    }

    /// All changes from `revision` up to, but excluding, `end`.
    pub(super) fn between(revision: u64, end: Revision) -> Self {
        let last = match end.sub.checked_sub(1) {
            Some(sub) => Revision { sub, ..end },
            None => Revision { main: end.main - 1, sub: u32::MAX },
        };
        Self { first: Revision { main: revision, sub: 0 }, last, is_cached: false }
    }

    /// The part of the run between `first` and `last`, if any.
    pub(super) fn within(self, first: Revision, last: Revision) -> Option<Self> {
        Some(Self { first: self.first.max(first), last: self.last.min(last), ..self })
            .filter(|run| run.first <= run.last)
    }

    pub(super) fn extend(&mut self, later: Self) {
        self.last = self.last.max(later.last);
        self.is_cached = self.is_cached && later.is_cached;
    }
}

/// The runs up to the end of a revision.
pub(super) fn until(mut runs: Vec<ChangeRun>, revision: u64) -> Vec<ChangeRun> {
    runs.retain(|run| run.first.main <= revision);
    if let Some(run) = runs.last_mut() {
        run.last = run.last.min(Revision { main: revision, sub: u32::MAX });
    }
    runs
}

/// Watchers are identified by serial numbers, which are never reused.
pub(super) struct Mailbox(Mutex<MailboxState>);

/// Every method keeps the other fields consistent with `slots`:
/// - A watcher whose `queue` has runs is either in `ready` or in `parked`, never in both.
/// - `resuming` counts the slots that have a `deferred` queue.
/// - `runs` counts the runs of all queues. `memory` is reserved for those beyond `WATCH.free_runs` per watcher.
struct MailboxState {
    slots: BTreeMap<u64, WatcherSlot>,
    /// The watchers that have runs to consume.
    ready: BTreeSet<u64>,
    /// The watcher served last, for round-robin.
    served: u64,
    /// How many watchers wait for their catch-up.
    resuming: usize,
    /// The watchers whose next events are in a pending delete.
    parked: BTreeSet<u64>,
    runs: usize,
    memory: Reservation,
    /// Whether the client should check the hub's state.
    is_notified: bool,
    waker: Option<Waker>,
}

struct WatcherSlot {
    id: i64,
    queue: RunQueue,
    /// During catch-up: the new runs that arrive meanwhile.
    deferred: Option<RunQueue>,
}

#[derive(Default)]
struct RunQueue {
    runs: VecDeque<ChangeRun>,
    /// The watcher has no other events up to this revision.
    up_to: u64,
}

impl Mailbox {
    pub(super) fn new(memory: Reservation) -> Self {
        Self(Mutex::new(MailboxState {
            slots: BTreeMap::new(),
            ready: BTreeSet::new(),
            parked: BTreeSet::new(),
            served: 0,
            resuming: 0,
            runs: 0,
            memory,
            is_notified: false,
            waker: None,
        }))
    }

    /// Adds a watcher. One that `resumes` gets nothing new until its catch-up is [finished](Self::finish_catch_up).
    pub(super) fn open(&self, serial: u64, id: i64, resumes: bool) {
        let mut state = lock(&self.0);
        state.resuming += usize::from(resumes);
        let deferred = resumes.then(RunQueue::default);
        state.slots.insert(serial, WatcherSlot { id, queue: RunQueue::default(), deferred });
    }

    pub(super) fn close(&self, serial: u64) {
        let mut state = lock(&self.0);
        let Some(WatcherSlot { queue, deferred, .. }) = state.slots.remove(&serial) else { return };
        state.ready.remove(&serial);
        state.parked.remove(&serial);
        state.resuming -= usize::from(deferred.is_some());
        state.release(queue.runs.len() + deferred.map_or(0, |deferred| deferred.runs.len()));
    }

    pub(super) fn close_all(&self) {
        let mut state = lock(&self.0);
        state.slots.clear();
        state.ready.clear();
        state.parked.clear();
        state.resuming = 0;
        let runs = state.runs;
        state.release(runs);
    }

    pub(super) fn is_open(&self, serial: u64) -> bool {
        lock(&self.0).slots.contains_key(&serial)
    }

    /// Adds a watcher's runs up to a revision: new ones, or those of its catch-up.
    pub(super) fn deliver(&self, serial: u64, runs: impl Iterator<Item = ChangeRun>, up_to: u64, is_catch_up: bool) {
        let mut guard = lock(&self.0);
        let state = &mut *guard;
        let free = WATCH.free_runs.get() * state.slots.len();
        let Some(slot) = state.slots.get_mut(&serial) else { return };
        let queue = slot.deferred.as_mut().filter(|_| !is_catch_up).unwrap_or(&mut slot.queue);
        for run in runs {
            let charged = (state.runs + 1).saturating_sub(free);
            WATCH.free_runs.record(charged > 0);
            let has_capacity =
                !WATCH.watcher_runs_max.is_reached_by(queue.runs.len()) && state.memory.try_grow(bytes_of(charged));
            match queue.runs.back_mut().filter(|_| !has_capacity) {
                Some(last) => last.extend(run),
                None => {
                    queue.runs.push_back(run);
                    state.runs += 1;
                }
            }
        }
        queue.up_to = up_to;
        if !slot.queue.runs.is_empty() && !state.parked.contains(&serial) && state.ready.insert(serial) {
            wake(guard);
        }
    }

    /// A watcher has received all runs of its catch-up, which ends at `up_to`.
    pub(super) fn finish_catch_up(&self, serial: u64, up_to: u64) {
        let mut guard = lock(&self.0);
        let state = &mut *guard;
        let Some(slot) = state.slots.get_mut(&serial) else { return };
        let Some(mut deferred) = slot.deferred.take() else { return };
        probe!("watch: new events arrive during a catch-up", !deferred.runs.is_empty());
        slot.queue.runs.append(&mut deferred.runs);
        slot.queue.up_to = up_to.max(deferred.up_to);
        if !slot.queue.runs.is_empty() && !state.parked.contains(&serial) {
            state.ready.insert(serial);
        }
        state.resuming -= 1;
        state.is_notified = true;
        wake(guard);
    }

    /// Suspends a watcher until it is [unparked](Self::unpark).
    pub(super) fn park(&self, serial: u64) {
        let mut state = lock(&self.0);
        if state.ready.remove(&serial) {
            state.parked.insert(serial);
        }
    }

    pub(super) fn unpark(&self, serial: u64) {
        let mut state = lock(&self.0);
        if state.parked.remove(&serial) {
            state.ready.insert(serial);
            wake(state);
        }
    }

    /// Makes the client check the hub's state.
    pub(super) fn notify(&self) {
        let mut state = lock(&self.0);
        state.is_notified = true;
        wake(state);
    }

    /// Whether there is something for the client. Otherwise registers `waker`.
    pub(super) fn poll(&self, waker: &Waker) -> bool {
        let mut state = lock(&self.0);
        let is_ready = state.is_notified || !state.ready.is_empty();
        if !is_ready {
            state.waker = Some(waker.clone());
        }
        is_ready
    }

    /// The id and runs of this watcher, or else of the next ready one. The runs stay until [consumed](Self::consume).
    pub(super) fn peek(&self, serial: Option<u64>) -> Option<(i64, Vec<ChangeRun>)> {
        let mut state = lock(&self.0);
        state.is_notified = false;
        let in_turn = || state.ready.range((Excluded(state.served), Unbounded)).next().or(state.ready.first()).copied();
        state.served = serial.or_else(in_turn)?;
        state.slots.get(&state.served).map(|slot| (slot.id, slot.queue.runs.iter().copied().collect()))
    }

    /// Drops a watcher's runs before `next`. Returns the last revision that it has seen completely.
    pub(super) fn consume(&self, serial: u64, next: Revision) -> u64 {
        let mut guard = lock(&self.0);
        let state = &mut *guard;
        let Some(WatcherSlot { queue, .. }) = state.slots.get_mut(&serial) else { return 0 };
        let consumed = queue.runs.partition_point(|run| run.last < next);
        queue.runs.drain(..consumed);
        let up_to = match queue.runs.front_mut() {
            Some(run) => {
                run.first = run.first.max(next);
                run.first.main - 1
            }
            None => {
                queue.runs.shrink_to(WATCH.free_runs.get());
                state.ready.remove(&serial);
                queue.up_to
            }
        };
        state.release(consumed);
        up_to
    }

    /// Whether all delivered runs are consumed, and no watcher is catching up.
    pub(super) fn is_idle(&self) -> bool {
        let state = lock(&self.0);
        state.ready.is_empty() && state.parked.is_empty() && state.resuming == 0
    }

    /// How many watchers must read the history, given the start of the cache.
    pub(super) fn slow(&self, cache_start: Revision) -> usize {
        let state = lock(&self.0);
        let ready =
            state.ready.iter().filter_map(|serial| state.slots.get(serial)).filter(|slot| slot.deferred.is_none());
        let firsts = ready.filter_map(|slot| slot.queue.runs.front());
        state.resuming + state.parked.len() + firsts.filter(|run| !run.is_cached || run.first < cache_start).count()
    }
}

impl MailboxState {
    fn release(&mut self, runs: usize) {
        self.runs -= runs;
        self.memory.shrink(bytes_of(self.runs.saturating_sub(WATCH.free_runs.get() * self.slots.len())));
    }
}

/// A queue's capacity may be twice its length.
fn bytes_of(runs: usize) -> usize {
    2 * size_of::<ChangeRun>() * runs
}

fn wake(mut state: MutexGuard<'_, MailboxState>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}
