//! Admission control for reads whose size is not known in advance.
//!
//! ```text
//! stage     runs on             reads up to
//! inline    the caller's task   one step
//! short     8 threads           32 steps
//! long      4 threads           everything
//! ```
//!
//! Each stage starts over. A small read thus needs no thread, waits for no large read, and blocks at most a step.
//!
//! A read reserves memory as its result grows, before it loads the values. If that fails, it measures its result, waits
//! for that much, and restarts. If it fails again, it waits for all that it can get, so it restarts at most twice.
//!
//! A view pins layers of the store in memory. So a read that waits, for memory or for a thread, drops its view, and
//! continues in the node's newest state. That state is at least as recent, so the read keeps its consistency.
//! Only a read that its caller ties to one state keeps its view.
//!
//! A read that meets a corrupt value waits for its repair, and restarts in the newest state too.

use std::any::Any;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::poll_immediate;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, MeteredState, ReadError, Reason, StateRef, View, Work};
use quorate_core::probe;
use quorate_kv::Reserve;

use crate::service::limiter::WorkLimiter;
use crate::service::memory::{MemoryKind, Reservation, Reserved, Shortage, with_encoding, without_encoding};
use crate::service::{Error, RequestPhase, Result, Service};
use crate::tuning::SCAN;

/// How many long scans run at a time.
const LONG_THREADS_MAX: usize = 4;
/// How often a read restarts for lack of memory.
const RESTARTS_MAX: u32 = 2;

/// A read's result without its type, so that the stages are compiled once and not for every read.
type ScanResult = Box<dyn Any + Send>;
type ErasedRead = dyn Fn(&View, &dyn StateRef, Reserve<'_>) -> Result<ScanResult> + Send + Sync;

/// The concurrency limits for scans.
pub(crate) struct ScanLimits {
    short: WorkLimiter,
    long: WorkLimiter,
    /// For scans of the whole store, which would hold the permits of long reads for minutes.
    full: WorkLimiter,
}

impl ScanLimits {
    pub(crate) fn new() -> Self {
        Self {
            short: WorkLimiter::tuned(SCAN.short_threads_max),
            long: WorkLimiter::new(LONG_THREADS_MAX),
            full: WorkLimiter::new(1),
        }
    }
}

/// The state that a scan reads.
pub(crate) struct ScanView {
    /// `None` while the scan waits.
    view: Option<View>,
    is_pinned: bool,
    has_met_lost_value: bool,
}

impl From<View> for ScanView {
    fn from(view: View) -> Self {
        Self { view: Some(view), is_pinned: false, has_met_lost_value: false }
    }
}

impl ScanView {
    /// For a read that no later state can serve.
    pub(crate) fn pinned(view: &View) -> Self {
        Self { view: Some(view.clone()), is_pinned: true, has_met_lost_value: false }
    }

    fn release(&mut self) {
        if !self.is_pinned {
            self.view = None;
        }
    }

    async fn get(&mut self, store: &Service) -> Result<&View, ReadError> {
        let view = match self.view.take() {
            Some(view) => view,
            None => store.node.read(Consistency::Stale).await?,
        };
        Ok(self.view.insert(view))
    }

    /// Waits until a read that has failed with `error` may restart. If its value is not repaired, it gets one try in
    /// the newest state, which may no longer have that value.
    async fn recover(&mut self, store: &Service, error: ReadError) -> Result<(), ReadError> {
        let view = self.get(store).await?.clone();
        // A rewrite stores good copies only for the newest state. In an older one, a read could need the same repairs
        // again and again.
        self.release();
        let Err(error) = view.wait_for_repair(error).await else { return Ok(()) };
        let is_corrupt = matches!(error.0, Reason::Corrupt(_));
        if !is_corrupt || self.is_pinned || std::mem::replace(&mut self.has_met_lost_value, true) {
            return Err(error);
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Inline,
    Short,
    Long,
}

/// A read, and what it needs in each stage.
#[derive(Clone)]
struct Scan {
    read: Arc<ErasedRead>,
    /// Work that is charged to it besides the rows that it reads.
    other: Work,
    /// The most tombstones that it may skip.
    removed_max: u64,
}

/// How an attempt ends.
enum Attempt {
    Finished(Result<Reserved<ScanResult>>),
    /// It exceeds the limit of its stage. The reservation goes to the next one.
    TooLong(Reservation),
    /// A reservation of `denied` bytes has failed, and the whole result needs about `needed`.
    NoMemory {
        denied: usize,
        needed: usize,
    },
}

impl Scan {
    fn attempt(&self, view: &View, limit: Option<Work>, mut memory: Reservation) -> Result<Attempt, ReadError> {
        let mut needed = 0;
        let mut denied = None;
        let mut reserve = |bytes| {
            needed = needed.max(with_encoding(bytes));
            // It grows in steps, so that few keys take the pool's lock.
            let mut grow =
                || needed <= memory.bytes() || memory.try_grow(needed + needed / 4) || memory.try_grow(needed);
            if denied.is_none() && !grow() {
                denied = Some(needed);
            }
            denied.is_none()
        };
        let found = match limit {
            None => view.query_bounded(self.removed_max, |state| (self.read)(view, state, &mut reserve))?,
            Some(limit) => {
                let within = |state: &dyn StateRef| {
                    let metered = MeteredState::new(state, limit);
                    let mut reserve = |bytes| !metered.is_exhausted() && reserve(bytes);
                    let found = metered.charge(self.other).then(|| (self.read)(view, &metered, &mut reserve));
                    found.filter(|_| !metered.is_exhausted())
                };
                view.query_bounded(limit.rows.min(self.removed_max), within)?.flatten()
            }
        };
        Ok(match (found, denied) {
            (None, _) => Attempt::TooLong(memory),
            (Some(_), Some(denied)) => Attempt::NoMemory { denied, needed },
            (Some(found), None) => {
                memory.shrink(needed);
                Attempt::Finished(found.map(|value| Reserved { value, memory: Some(memory) }))
            }
        })
    }
}

fn downcast<T: 'static>(result: ScanResult) -> T {
    *result.downcast().expect("a scan returns the result of its own read")
}

impl Service {
    /// Runs a read whose result is small, in `view` or in a later state.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        view: View,
        read: impl Fn(&View, &dyn StateRef) -> Result<T> + Send + Sync + 'static,
    ) -> Result<T> {
        let read = move |view: &View, state: &dyn StateRef, _: Reserve<'_>| read(view, state);
        Ok(self.query_reserving(view.into(), Work::default(), read).await?.value)
    }

    /// Runs a read whose result is small, in this very state.
    pub(crate) async fn query_pinned<T: Send + 'static>(
        &self,
        view: &View,
        read: impl Fn(&dyn StateRef) -> T + Send + Sync + 'static,
    ) -> Result<T> {
        let read = move |_: &View, state: &dyn StateRef, _: Reserve<'_>| Ok(read(state));
        Ok(self.query_reserving(ScanView::pinned(view), Work::default(), read).await?.value)
    }

    /// Runs a read whose result is small, and charges it `other` work. Also returns whether the read was long. `None`
    /// beyond `removed_max` tombstones.
    pub(super) async fn query_within<T: Send + 'static>(
        &self,
        view: View,
        other: Work,
        removed_max: u64,
        read: impl Fn(&View, &dyn StateRef) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Option<(T, bool)>> {
        let read: Arc<ErasedRead> = Arc::new(move |view, state, _| Ok(Box::new(read(view, state)?)));
        let found = self.run_scan(view.into(), Scan { read, other, removed_max }, None).await?;
        Ok(found.map(|(result, stage)| (downcast(result.value), stage == Stage::Long)))
    }

    /// Runs a read whose result may be large. `read` gets a view and its metered state, and must check the caller's
    /// permissions in that view. It must reserve memory before using it. If that fails, it must stop, and should call
    /// `reserve` once more with the size of its whole result.
    pub(crate) async fn query_reserving<T: Send + 'static>(
        &self,
        view: ScanView,
        other: Work,
        read: impl Fn(&View, &dyn StateRef, Reserve<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Reserved<T>> {
        self.query_holding(view, other, None, read).await
    }

    /// As [`query_reserving`](Self::query_reserving), starting with memory that is already reserved.
    pub(super) async fn query_holding<T: Send + 'static>(
        &self,
        view: ScanView,
        other: Work,
        memory: Option<Reservation>,
        read: impl Fn(&View, &dyn StateRef, Reserve<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Reserved<T>> {
        let read: Arc<ErasedRead> = Arc::new(move |view, state, reserve| Ok(Box::new(read(view, state, reserve)?)));
        let found = self.run_scan(view, Scan { read, other, removed_max: u64::MAX }, memory).await?;
        Ok(found.expect("the number of tombstones is not limited").0.map(downcast))
    }

    /// The size of the largest result that fits into this node's memory.
    pub(crate) fn result_bytes_max(&self) -> usize {
        without_encoding(self.memory().pool().size().reservation_max())
    }

    /// Scans the whole store, in `view` or in a later state.
    pub(crate) async fn full_scan<T: Send + 'static>(
        &self,
        view: View,
        read: impl Fn(&View, &dyn StateRef) -> T + Send + Sync + 'static,
    ) -> Result<T, ReadError> {
        let mut view = ScanView::from(view);
        let read = Arc::new(read);
        loop {
            let read = read.clone();
            match self.on_thread(&self.scans.full, &mut view, move |view| view.query(|state| read(view, state))).await {
                Ok(found) => return Ok(found),
                Err(error) => view.recover(self, error).await?,
            }
        }
    }

    /// Returns the result and the stage that found it; `None` beyond the limit of tombstones.
    async fn run_scan(
        &self,
        mut view: ScanView,
        scan: Scan,
        memory: Option<Reservation>,
    ) -> Result<Option<(Reserved<ScanResult>, Stage)>> {
        let budgets = self.options.budgets;
        let mut memory = memory.unwrap_or_else(|| self.memory().empty(MemoryKind::Responses));
        let mut stage = Stage::Inline;
        let mut restarts = 0;
        loop {
            let attempt = if stage == Stage::Inline {
                scan.attempt(view.get(self).await?, Some(budgets.step), memory)
            } else {
                let is_short = stage == Stage::Short;
                let limiter = if is_short { &self.scans.short } else { &self.scans.long };
                let limit = is_short.then(|| budgets.short_scan());
                let scan = scan.clone();
                Box::pin(self.on_thread(limiter, &mut view, move |view| scan.attempt(view, limit, memory))).await
            };
            let attempt = match attempt {
                Ok(attempt) => attempt,
                Err(error) => {
                    Box::pin(view.recover(self, error)).await?;
                    memory = self.memory().empty(MemoryKind::Responses);
                    continue;
                }
            };
            memory = match attempt {
                Attempt::Finished(found) => return Ok(Some((found?, stage))),
                Attempt::TooLong(_) if stage == Stage::Long => return Ok(None),
                Attempt::TooLong(memory) => {
                    stage = if stage == Stage::Inline { Stage::Short } else { Stage::Long };
                    memory
                }
                Attempt::NoMemory { denied, needed } => {
                    view.release();
                    restarts += 1;
                    Box::pin(self.reserve_for_restart(restarts, denied, needed)).await?
                }
            };
        }
    }

    async fn reserve_for_restart(&self, restart: u32, denied: usize, needed: usize) -> Result<Reservation> {
        let pool = self.memory().pool();
        let bytes_max = pool.size().reservation_max();
        if denied > bytes_max || restart > RESTARTS_MAX {
            pool.record(MemoryKind::Responses, Shortage::TooLarge);
            return Err(Error::ResponseTooLarge { bytes_max: without_encoding(denied.min(bytes_max)) });
        }
        probe!("memory: a read restarts a second time", restart == RESTARTS_MAX);
        // The measured size may be too high, and the result may grow until the restart.
        let bytes = if restart < RESTARTS_MAX {
            denied..=needed.saturating_add(needed / 8)
        } else {
            needed.min(bytes_max)..=bytes_max
        };
        self.reserve(MemoryKind::Responses, bytes).await
    }

    /// The permit is held until the read ends, even if the caller is cancelled.
    async fn on_thread<T: Send + 'static>(
        &self,
        limiter: &WorkLimiter,
        view: &mut ScanView,
        read: impl FnOnce(&View) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let _timer = self.timer(RequestPhase::Scan);
        let mut acquiring = pin!(limiter.acquire());
        let permit = match poll_immediate(&mut acquiring).await {
            Some(permit) => permit,
            None => {
                view.release();
                acquiring.await
            }
        };
        let view = view.get(self).await?.clone();
        let found = Runtime::spawn_blocking(move || {
            let _permit = permit;
            read(&view)
        });
        found.await.map_err(|error| ReadError(Reason::Failed(format!("the read failed: {error}"))))?
    }
}
