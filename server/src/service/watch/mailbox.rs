//! What is new for the watchers of one client: not events, but where in the history they are.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use quorate_kv::Place;

use crate::memory::Reservation;

/// So many runs a watcher has at most, and so many the price of a watcher includes. If there is no room for another, the last one grows.
const RUNS_MAX: usize = 4_096;
const RUNS_FREE: usize = 4;

/// Consecutive changes in the history, among which a watcher has events. It has none between two runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) first: Place,
    pub(super) last: Place,
    /// Whether its events were put into the [cache](super::cache).
    pub(super) is_cached: bool,
}

impl Run {
    /// One change that has to be read from the history.
    pub(super) fn at(place: Place) -> Self {
        Self { first: place, last: place, is_cached: false }
    }

    /// All changes from a revision to before a later place.
    pub(super) fn between(revision: u64, end: Place) -> Self {
        let last = match end.sub.checked_sub(1) {
            Some(sub) => Place { sub, ..end },
            None => Place { revision: end.revision - 1, sub: u32::MAX },
        };
        Self { first: Place { revision, sub: 0 }, last, is_cached: false }
    }

    /// Its part from one place to another, if it has any.
    pub(super) fn within(self, first: Place, last: Place) -> Option<Self> {
        Some(Self { first: self.first.max(first), last: self.last.min(last), ..self })
            .filter(|run| run.first <= run.last)
    }

    pub(super) fn extend(&mut self, later: Self) {
        (self.last, self.is_cached) = (self.last.max(later.last), self.is_cached && later.is_cached);
    }
}

/// The runs up to the end of a revision.
pub(super) fn until(mut runs: Vec<Run>, revision: u64) -> Vec<Run> {
    runs.retain(|run| run.first.revision <= revision);
    runs.last_mut().into_iter().for_each(|run| run.last = run.last.min(Place { revision, sub: u32::MAX }));
    runs
}

/// See the module. Watchers are known by serial numbers, which are never used again.
pub(super) struct Mailbox(Mutex<State>);

struct State {
    slots: BTreeMap<u64, Slot>,
    /// Those that have runs to take.
    ready: BTreeSet<u64>,
    /// The one that was served last: the others come first.
    served: u64,
    /// How many wait for their past.
    resuming: usize,
    /// Those whose next events are in a pending delete.
    parked: BTreeSet<u64>,
    runs: usize,
    memory: Reservation,
    /// Whether something else has changed that the client should look at.
    is_called: bool,
    waker: Option<Waker>,
}

struct Slot {
    id: i64,
    queue: Queue,
    /// While its past is being searched: what is new meanwhile.
    held: Option<Queue>,
}

#[derive(Default)]
struct Queue {
    runs: VecDeque<Run>,
    /// The watcher has no other events up to this revision.
    upto: u64,
}

impl Mailbox {
    pub(super) fn new(memory: Reservation) -> Self {
        let (slots, ready, parked, waker) = Default::default();
        Self(Mutex::new(State {
            slots,
            ready,
            parked,
            served: 0,
            resuming: 0,
            runs: 0,
            memory,
            is_called: false,
            waker,
        }))
    }

    /// Adds a watcher. One that `resumes` gets nothing new until its past is [complete](Self::complete_past).
    pub(super) fn open(&self, serial: u64, id: i64, resumes: bool) {
        let mut state = self.lock();
        state.resuming += usize::from(resumes);
        state.slots.insert(serial, Slot { id, queue: Queue::default(), held: resumes.then(Queue::default) });
    }

    pub(super) fn close(&self, serial: u64) {
        let mut state = self.lock();
        let Some(Slot { queue, held, .. }) = state.slots.remove(&serial) else { return };
        state.ready.remove(&serial);
        state.parked.remove(&serial);
        state.resuming -= usize::from(held.is_some());
        state.release(queue.runs.len() + held.map_or(0, |held| held.runs.len()));
    }

    pub(super) fn close_all(&self) {
        let mut state = self.lock();
        (state.slots, state.ready, state.parked, state.resuming) = Default::default();
        let runs = state.runs;
        state.release(runs);
    }

    pub(super) fn is_open(&self, serial: u64) -> bool {
        self.lock().slots.contains_key(&serial)
    }

    /// Adds the runs of a watcher up to a revision: new ones, or those of its past.
    pub(super) fn deliver(&self, serial: u64, runs: impl IntoIterator<Item = Run>, upto: u64, is_past: bool) {
        let mut guard = self.lock();
        let state = &mut *guard;
        let free = RUNS_FREE * state.slots.len();
        let Some(slot) = state.slots.get_mut(&serial) else { return };
        let queue = slot.held.as_mut().filter(|_| !is_past).unwrap_or(&mut slot.queue);
        for run in runs {
            let has_room =
                queue.runs.len() < RUNS_MAX && state.memory.try_raise(bytes_of((state.runs + 1).saturating_sub(free)));
            match queue.runs.back_mut().filter(|_| !has_room) {
                Some(last) => last.extend(run),
                None => {
                    queue.runs.push_back(run);
                    state.runs += 1;
                }
            }
        }
        queue.upto = upto;
        if !slot.queue.runs.is_empty() && !state.parked.contains(&serial) && state.ready.insert(serial) {
            wake(guard);
        }
    }

    /// A watcher has got the runs of its whole past, which ends with this revision.
    pub(super) fn complete_past(&self, serial: u64, upto: u64) {
        let mut guard = self.lock();
        let state = &mut *guard;
        let Some(slot) = state.slots.get_mut(&serial) else { return };
        let Some(mut held) = slot.held.take() else { return };
        slot.queue.runs.append(&mut held.runs);
        slot.queue.upto = upto.max(held.upto);
        if !slot.queue.runs.is_empty() && !state.parked.contains(&serial) {
            state.ready.insert(serial);
        }
        (state.resuming, state.is_called) = (state.resuming - 1, true);
        wake(guard);
    }

    /// A watcher takes none of its runs until it is [unparked](Self::unpark).
    pub(super) fn park(&self, serial: u64) {
        let mut state = self.lock();
        if state.ready.remove(&serial) {
            state.parked.insert(serial);
        }
    }

    pub(super) fn unpark(&self, serial: u64) {
        let mut state = self.lock();
        if state.parked.remove(&serial) {
            state.ready.insert(serial);
            wake(state);
        }
    }

    /// Has the client look at the hub.
    pub(super) fn call(&self) {
        let mut state = self.lock();
        state.is_called = true;
        wake(state);
    }

    /// Whether there is something for the client. Otherwise its task is woken when there is.
    pub(super) fn poll(&self, waker: &Waker) -> bool {
        let mut state = self.lock();
        let has_news = state.is_called || !state.ready.is_empty();
        if !has_news {
            state.waker = Some(waker.clone());
        }
        has_news
    }

    /// The id and the runs of a watcher that has some: this one, or else the next in turn. They stay until they are [consumed](Self::consume).
    pub(super) fn peek(&self, serial: Option<u64>) -> Option<(i64, Vec<Run>)> {
        let mut state = self.lock();
        state.is_called = false;
        let in_turn = || state.ready.range((Excluded(state.served), Unbounded)).next().or(state.ready.first()).copied();
        state.served = serial.or_else(in_turn)?;
        state.slots.get(&state.served).map(|slot| (slot.id, slot.queue.runs.iter().copied().collect()))
    }

    /// A watcher has its events before this place. Returns the last revision of which it has all.
    pub(super) fn consume(&self, serial: u64, next: Place) -> u64 {
        let mut guard = self.lock();
        let state = &mut *guard;
        let Some(Slot { queue, .. }) = state.slots.get_mut(&serial) else { return 0 };
        let consumed = queue.runs.partition_point(|run| run.last < next);
        queue.runs.drain(..consumed);
        let upto = match queue.runs.front_mut() {
            Some(run) => {
                run.first = run.first.max(next);
                run.first.revision - 1
            }
            None => {
                queue.runs.shrink_to(RUNS_FREE);
                state.ready.remove(&serial);
                queue.upto
            }
        };
        state.release(consumed);
        upto
    }

    /// Whether all watchers have taken all that was delivered, and none waits for its past.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.lock();
        state.ready.is_empty() && state.parked.is_empty() && state.resuming == 0
    }

    /// How many watchers have to read the history, if the cache begins at this place.
    pub(super) fn slow(&self, cache_begins: Place) -> usize {
        let state = self.lock();
        let ready = state.ready.iter().filter_map(|serial| state.slots.get(serial)).filter(|slot| slot.held.is_none());
        let firsts = ready.filter_map(|slot| slot.queue.runs.front());
        state.resuming + state.parked.len() + firsts.filter(|run| !run.is_cached || run.first < cache_begins).count()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn release(&mut self, runs: usize) {
        self.runs -= runs;
        self.memory.lower(bytes_of(self.runs.saturating_sub(RUNS_FREE * self.slots.len())));
    }
}

/// A queue may have room for twice as many as it has.
fn bytes_of(runs: usize) -> usize {
    2 * size_of::<Run>() * runs
}

fn wake(mut state: MutexGuard<'_, State>) {
    let waker = state.waker.take();
    drop(state);
    waker.into_iter().for_each(Waker::wake);
}
