//! Admission control: one pool holds all memory of clients, and a request waits for its part before it uses it.
//!
//! ```text
//! stream ─► wait ─► read the message ─► wait ─► decode ─► wait ─► execute ─► send
//! Streams   Requests                    Decoding          Responses
//! ```
//!
//! [`ledger`] decides whether a reservation fits. Each kind has a [queue](FairQueue) for small reservations and one for
//! large ones, so a small request never waits behind a large one, and cannot starve it.
//!
//! # Why it cannot deadlock
//!
//! - A request waits only for a later kind than those it holds. It never waits to enlarge a reservation: a read that
//!   outgrows its reservation releases it first.
//! - The holders of the last kind wait for no memory, only for threads, the cluster and their clients. The HTTP server
//!   evicts a client that neither reads nor sends while others wait.
//! - Waiting messages do not close their connection's flow-control window, so an admitted message can always arrive.
//! - No other kind can take a kind's minimum. By induction from the last kind, every holder finishes, and every waiter
//!   that needs at most the minimum is served.
//! - An estimate is cut to what the other kinds leave. A waiter that certainly needs more than that is passed over, so
//!   it delays only its own connection's large reservations. It is served when there is room, or times out.

mod ledger;
mod queue;
mod shortage;
#[cfg(test)]
crate::sync::without_shuttle!(
    mod tests;
);

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use quorate::Timings;
use quorate::inside::{Histogram, Moment, Runtime};
use quorate_core::probe;

pub(crate) use self::ledger::{MemoryKind, PoolSize};
pub(crate) use self::shortage::Shortage;

use self::ledger::{Demand, Ledger};
use self::queue::{FairQueue, Waiter};
use self::shortage::ShortageLog;
use crate::sync::{Mutex, MutexGuard, lock};
use crate::tuning::{CODEC, REJECTION};

/// A longer wait is reported as a [shortage](Shortage::Delayed).
const REPORTED_WAIT: Duration = Duration::from_secs(1);
const KINDS: usize = MemoryKind::ALL.len();

/// The memory for a message or a result of `bytes`, and for its encoding as protobuf, JSON or a command.
pub(crate) fn with_encoding(bytes: usize) -> usize {
    bytes.saturating_mul(5) / 2
}

/// The inverse of [`with_encoding`].
pub(crate) fn without_encoding(bytes: usize) -> usize {
    bytes / 5 * 2
}

/// The memory of a node's clients. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MemoryPool(Arc<SharedPool>);

#[derive(Debug)]
struct SharedPool {
    size: PoolSize,
    state: Mutex<PoolState>,
    last_account: AtomicU64,
    waits: [Histogram; KINDS],
}

#[derive(Debug)]
struct PoolState {
    ledger: Ledger,
    queues: [KindQueues; KINDS],
    /// The reservations of the tickets that are served, until their tasks take them.
    served: BTreeMap<u64, usize>,
    /// The length of all queues.
    waiting: usize,
    last_ticket: u64,
    shortages: ShortageLog,
}

#[derive(Debug, Default)]
struct KindQueues {
    small: FairQueue,
    large: FairQueue,
}

/// The metrics of one kind.
pub(crate) struct MemoryStats {
    pub(crate) used_bytes: usize,
    pub(crate) limit_bytes: usize,
    pub(crate) waiting: usize,
    pub(crate) waits: Timings,
    pub(crate) shortages: [u64; Shortage::ALL.len()],
}

impl MemoryPool {
    pub(crate) fn new(bytes: usize) -> Self {
        let size = PoolSize::new(bytes);
        let state = PoolState {
            ledger: Ledger::new(size),
            queues: Default::default(),
            served: BTreeMap::new(),
            waiting: 0,
            last_ticket: 0,
            shortages: ShortageLog::default(),
        };
        let last_account = AtomicU64::default();
        Self(Arc::new(SharedPool { size, state: Mutex::new(state), last_account, waits: Default::default() }))
    }

    /// The account of a new client.
    pub(crate) fn account(&self) -> MemoryAccount {
        MemoryAccount(Arc::new(AccountState {
            pool: self.clone(),
            id: self.0.last_account.fetch_add(1, Relaxed),
            held: Default::default(),
        }))
    }

    pub(crate) fn size(&self) -> PoolSize {
        self.0.size
    }

    pub(crate) fn stats(&self, kind: MemoryKind) -> MemoryStats {
        let state = self.lock();
        MemoryStats {
            used_bytes: state.ledger.used(kind),
            limit_bytes: state.ledger.limit(kind),
            waiting: state.waiting_for(kind),
            waits: self.0.waits[kind as usize].timings(),
            shortages: state.shortages.counts(kind),
        }
    }

    /// Describes the last shortage, if it was recent.
    pub(crate) fn recent_shortage(&self) -> Option<String> {
        self.lock().shortages.recent()
    }

    pub(crate) fn record(&self, kind: MemoryKind, shortage: Shortage) {
        let Some(effect) = self.lock().shortages.record(kind, shortage) else { return };
        let pool_mib = self.size().bytes() >> 20;
        tracing::warn!(effect, pool_mib, "the memory limit binds; if that lasts, raise it");
    }

    fn lock(&self) -> MutexGuard<'_, PoolState> {
        lock(&self.0.state)
    }

    fn queue<'a>(&self, state: &'a mut PoolState, kind: MemoryKind, bytes: usize) -> &'a mut FairQueue {
        let KindQueues { small, large } = &mut state.queues[kind as usize];
        if self.size().is_small(bytes) { small } else { large }
    }
}

impl PoolState {
    fn waiting_for(&self, kind: MemoryKind) -> usize {
        let KindQueues { small, large } = &self.queues[kind as usize];
        small.len() + large.len()
    }
}

/// Serves the waiters that fit, and unlocks. Later kinds come first, because their waiters hold memory.
fn dispatch(mut guard: MutexGuard<'_, PoolState>) {
    let PoolState { ledger, queues, served, waiting, .. } = &mut *guard;
    let mut dispatcher = Dispatcher { ledger, served, wakers: Vec::new() };
    for kind in MemoryKind::ALL.into_iter().rev() {
        let KindQueues { small, large } = &mut queues[kind as usize];
        dispatcher.serve(large, kind, false);
        dispatcher.serve(small, kind, large.len() > 0);
    }
    let wakers = dispatcher.wakers;
    *waiting -= wakers.len();
    drop(guard);
    for waker in wakers {
        waker.wake();
    }
}

struct Dispatcher<'a> {
    ledger: &'a mut Ledger,
    served: &'a mut BTreeMap<u64, usize>,
    wakers: Vec<Waker>,
}

impl Dispatcher<'_> {
    /// Serves connections in turn, until a waiter needs memory that others of its kind hold.
    fn serve(&mut self, queue: &mut FairQueue, kind: MemoryKind, is_large_waiting: bool) {
        queue.is_blocked = false;
        let mut turn = 0;
        while let Some(head) = queue.head_after(turn) {
            turn = head.turn;
            let bytes = self.ledger.room_for_large(kind).clamp(*head.bytes.start(), *head.bytes.end());
            let demand = Demand { kind, bytes, reserved: 0, held: head.account.held(kind), is_large_waiting };
            if self.ledger.fits(demand) {
                head.account.resize(self.ledger, kind, 0, bytes);
                self.served.insert(head.ticket, bytes);
                self.wakers.push(queue.pop(turn).waker);
            } else if bytes <= self.ledger.limit(kind) && !self.ledger.fits(Demand { held: 0, ..demand }) {
                queue.is_blocked = true;
                return;
            } else {
                // Only the other kinds keep it out, or what its own connection holds.
                probe!("memory: a waiter is passed over");
            }
        }
    }
}

/// What one client holds: a connection, or all callers that have none. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MemoryAccount(Arc<AccountState>);

#[derive(Debug)]
struct AccountState {
    pool: MemoryPool,
    id: u64,
    /// Changed only under the pool's lock.
    held: [AtomicUsize; KINDS],
}

impl AccountState {
    fn held(&self, kind: MemoryKind) -> usize {
        self.held[kind as usize].load(Relaxed)
    }

    fn resize(&self, ledger: &mut Ledger, kind: MemoryKind, old_bytes: usize, new_bytes: usize) {
        ledger.resize(kind, old_bytes, new_bytes);
        self.held[kind as usize].store(self.held(kind) - old_bytes + new_bytes, Relaxed);
    }
}

/// A request has waited for memory as long as it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryTimeout;

impl MemoryAccount {
    pub(crate) fn pool(&self) -> &MemoryPool {
        &self.0.pool
    }

    /// A reservation that can [grow](Reservation::try_grow).
    pub(crate) fn empty(&self, kind: MemoryKind) -> Reservation {
        Reservation { account: self.clone(), kind, bytes: 0 }
    }

    /// Reserves `bytes`, if that needs no waiting.
    pub(crate) fn try_reserve(&self, kind: MemoryKind, bytes: usize) -> Option<Reservation> {
        let mut reservation = self.empty(kind);
        reservation.try_grow(bytes).then_some(reservation)
    }

    /// Waits for `bytes`, or for the largest reservation if that is less. The caller must hold nothing of this kind or
    /// a later one, and no view of the store.
    pub(crate) async fn reserve(&self, kind: MemoryKind, bytes: usize) -> Result<Reservation, MemoryTimeout> {
        self.reserve_within(kind, bytes..=bytes).await
    }

    /// Like [`reserve`](Self::reserve), for an estimate: takes as much of `bytes` as the other kinds leave.
    pub(crate) async fn reserve_within(
        &self,
        kind: MemoryKind,
        bytes: RangeInclusive<usize>,
    ) -> Result<Reservation, MemoryTimeout> {
        let most = self.pool().size().reservation_max().min(*bytes.end());
        match self.try_reserve(kind, most) {
            Some(reservation) => Ok(reservation),
            None => Box::pin(self.wait(kind, most.min(*bytes.start())..=most)).await,
        }
    }

    pub(crate) fn holds(&self, kind: MemoryKind) -> bool {
        self.0.held(kind) > 0
    }

    /// Whether this client holds responses while [forced](Reservation::force) ones exceed the pool.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.holds(MemoryKind::Responses) && self.pool().lock().ledger.is_overdrawn()
    }

    /// Whether this client holds memory of a kind for which requests wait.
    pub(crate) fn delays_others(&self, kind: MemoryKind) -> bool {
        let state = self.pool().lock();
        self.holds(kind) && (state.waiting_for(kind) > 0 || state.ledger.is_overdrawn())
    }

    /// Whether a request of this client waits for memory of this kind.
    pub(crate) fn is_waiting(&self, kind: MemoryKind) -> bool {
        let KindQueues { small, large } = &self.pool().lock().queues[kind as usize];
        small.has_waiter_of(&self.0) || large.has_waiter_of(&self.0)
    }

    async fn wait(&self, kind: MemoryKind, bytes: RangeInclusive<usize>) -> Result<Reservation, MemoryTimeout> {
        probe!("memory: a request waits");
        let timeout = REJECTION.memory_timeout.get();
        let ticket = Ticket::new(self, kind, bytes);
        let mut served = pin!(poll_fn(|cx| ticket.poll(cx)));
        let mut result = Runtime::timeout(timeout.min(REPORTED_WAIT), &mut served).await;
        if result.is_err() && timeout > REPORTED_WAIT {
            self.pool().record(kind, Shortage::Delayed);
            result = Runtime::timeout(timeout - REPORTED_WAIT, served).await;
        }
        if REJECTION.memory_timeout.record(result.is_err()) {
            self.pool().record(kind, Shortage::TimedOut);
        }
        result.map_err(|_| MemoryTimeout)
    }
}

/// A place in a queue, and then a claim to the memory that was reserved for it.
struct Ticket<'a> {
    account: &'a MemoryAccount,
    kind: MemoryKind,
    /// Selects the queue.
    bytes_max: usize,
    number: u64,
    since: Moment,
}

impl<'a> Ticket<'a> {
    fn new(account: &'a MemoryAccount, kind: MemoryKind, bytes: RangeInclusive<usize>) -> Self {
        let pool = account.pool();
        let bytes_max = *bytes.end();
        let mut state = pool.lock();
        state.last_ticket += 1;
        state.waiting += 1;
        let number = state.last_ticket;
        pool.queue(&mut state, kind, bytes_max).push(
            &account.0,
            number,
            Waiter { bytes, waker: Waker::noop().clone() },
        );
        dispatch(state);
        Self { account, kind, bytes_max, number, since: Moment::now() }
    }

    fn poll(&self, cx: &Context<'_>) -> Poll<Reservation> {
        let pool = self.account.pool();
        let mut state = pool.lock();
        if let Some(reservation) = self.redeem(&mut state) {
            return Poll::Ready(reservation);
        }
        let waiter = pool.queue(&mut state, self.kind, self.bytes_max).get_mut(&self.account.0, self.number);
        waiter.expect("a ticket waits until it is served").waker.clone_from(cx.waker());
        Poll::Pending
    }

    fn redeem(&self, state: &mut PoolState) -> Option<Reservation> {
        let bytes = state.served.remove(&self.number)?;
        Some(Reservation { account: self.account.clone(), kind: self.kind, bytes })
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let pool = self.account.pool();
        pool.0.waits[self.kind as usize].record(self.since.elapsed());
        let mut state = pool.lock();
        if pool.queue(&mut state, self.kind, self.bytes_max).remove(&self.account.0, self.number).is_some() {
            state.waiting -= 1;
            return dispatch(state);
        }
        let unclaimed = self.redeem(&mut state);
        // Releasing it takes the lock.
        drop(state);
        drop(unclaimed);
    }
}

/// Reserved memory, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    account: MemoryAccount,
    kind: MemoryKind,
    bytes: usize,
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows to at least `bytes`, if that needs no waiting.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        if self.covers(bytes) {
            return true;
        }
        let account = &self.account.0;
        let mut state = account.pool.lock();
        let held = account.held(self.kind) - self.bytes;
        let is_large_waiting = state.queues[self.kind as usize].large.len() > 0;
        let demand = Demand { kind: self.kind, bytes, reserved: self.bytes, held, is_large_waiting };
        let queue = account.pool.queue(&mut state, self.kind, bytes);
        let would_overtake = queue.is_blocked || queue.has_waiter_of(account);
        if would_overtake || bytes > account.pool.size().reservation_max() || !state.ledger.fits(demand) {
            return false;
        }
        account.resize(&mut state.ledger, self.kind, self.bytes, bytes);
        self.bytes = bytes;
        true
    }

    /// Grows to at least `bytes` even beyond the limit, for something that exists already.
    pub(crate) fn force(&mut self, bytes: usize) {
        if !self.covers(bytes) {
            self.resize(bytes);
        }
    }

    /// Shrinks to at most `bytes`.
    pub(crate) fn shrink(&mut self, bytes: usize) {
        if bytes < self.bytes {
            self.resize(bytes);
        }
    }

    fn resize(&mut self, bytes: usize) {
        let mut state = self.account.pool().lock();
        self.account.0.resize(&mut state.ledger, self.kind, self.bytes, bytes);
        self.bytes = bytes;
        if state.waiting > 0 {
            dispatch(state);
        }
    }

    /// The reservation of a stream includes a small message in each direction, so those never wait.
    fn covers(&self, bytes: usize) -> bool {
        let is_message = !matches!(self.kind, MemoryKind::Connections | MemoryKind::Streams);
        bytes <= self.bytes || (is_message && !CODEC.unreserved_bytes.is_exceeded_by(bytes))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

/// A value, and the memory that was reserved for it, if any.
#[derive(Debug)]
pub(crate) struct Reserved<T> {
    pub(crate) value: T,
    pub(crate) memory: Option<Reservation>,
}

impl<T> Reserved<T> {
    pub(crate) fn map<U>(self, change: impl FnOnce(T) -> U) -> Reserved<U> {
        Reserved { value: change(self.value), memory: self.memory }
    }
}

impl<T> From<T> for Reserved<T> {
    fn from(value: T) -> Self {
        Self { value, memory: None }
    }
}
