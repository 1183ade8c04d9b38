//! Admission control for reads whose size is not known in advance.
//!
//! ```text
//! attempt   runs on             reads up to   memory
//! inline    the caller's task   one step      bounded by the work
//! short     8 threads           32 steps      bounded by the work
//! long      4 threads           everything    reserved as it grows
//! ```
//!
//! Each attempt starts over. A small read thus needs no thread, waits for no large read, and blocks at most a step.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{MeteredState, ReadError, Reason, StateRef, View, Work};
use quorate_kv::Reserve;

use crate::service::limiter::WorkLimiter;
use crate::service::memory::{MemoryPool, PoolPressure, Reservation, Reserved};
use crate::service::{Error, RequestPhase, Result, Service};
use crate::tuning::{REJECTION, SCAN};

/// How many long scans run at a time.
const LONG_THREADS_MAX: usize = 4;
/// How long the large response to a write waits for memory.
const WRITE_MEMORY_TIMEOUT: Duration = Duration::from_secs(1);

/// A read's result without its type, so that the attempts are compiled once and not for every read.
type ScanResult = Box<dyn Any + Send>;
type SmallRead = dyn Fn(&dyn StateRef) -> ScanResult + Send + Sync;
type ReservingRead<T> = dyn Fn(&dyn StateRef, Reserve<'_>) -> T + Send + Sync;

/// The concurrency and memory limits for scans.
pub(crate) struct ScanLimits {
    short: WorkLimiter,
    long: WorkLimiter,
    /// For scans of the whole store, which would hold the permits of long reads for minutes.
    full: WorkLimiter,
    memory: MemoryPool,
}

impl ScanLimits {
    pub(crate) fn new(memory_bytes: usize) -> Self {
        Self {
            short: WorkLimiter::tuned(SCAN.short_threads_max),
            long: WorkLimiter::new(LONG_THREADS_MAX),
            full: WorkLimiter::new(1),
            memory: MemoryPool::new(memory_bytes),
        }
    }

    /// Reports whether reads are waiting for memory.
    pub(super) fn demand(&self) -> PoolPressure {
        self.memory.empty().pressure()
    }
}

/// Who waits for a read.
#[derive(Clone, Copy)]
pub(crate) enum ScanConsumer {
    /// Consumes the result promptly. The permit is held until then, or results would pile up in a busy runtime.
    Request,
    /// May not be polled for long, because its client does not read. The permit is released after the read.
    Stream,
}

fn downcast<T: 'static>(result: ScanResult) -> T {
    *result.downcast().expect("a scan returns the result of its own read")
}

/// The memory for a result plus its protobuf or JSON encoding.
fn with_encoding(bytes: usize) -> usize {
    bytes.saturating_mul(5) / 2
}

/// The reservation for the next attempt: a multiple of the need, to keep attempts few. The whole pool, which one slow
/// client can hold up, is requested only for a read known to need most of it.
fn next_reservation(needed: usize, pool_bytes: usize) -> usize {
    if needed > pool_bytes / 4 * 3 { pool_bytes } else { (needed * 4).min(needed + (pool_bytes - needed) / 2) }
}

impl Service {
    /// Runs a read whose result is small.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        view: &View,
        read: impl Fn(&dyn StateRef) -> T + Send + Sync + 'static,
    ) -> Result<T, ReadError> {
        let found = self.query_within(Work::default(), u64::MAX, view, read).await?;
        Ok(found.expect("the number of tombstones is not limited").0)
    }

    /// Also charges `other` work, and returns whether the read was long. `None` beyond `removed_max` tombstones.
    pub(super) async fn query_within<T: Send + 'static>(
        &self,
        other: Work,
        removed_max: u64,
        view: &View,
        read: impl Fn(&dyn StateRef) -> T + Send + Sync + 'static,
    ) -> Result<Option<(T, bool)>, ReadError> {
        let read: Arc<SmallRead> = Arc::new(move |state| Box::new(read(state)));
        let found = self.scan_within(other, removed_max, view, read).await?;
        Ok(found.map(|(result, is_long)| (downcast(result), is_long)))
    }

    async fn scan_within(
        &self,
        other: Work,
        removed_max: u64,
        view: &View,
        read: Arc<SmallRead>,
    ) -> Result<Option<(ScanResult, bool)>, ReadError> {
        let first = read.clone();
        let first: Arc<ReservingRead<_>> = Arc::new(move |state, _| first(state));
        if let Some(found) = self.try_short_scan(ScanConsumer::Stream, other, removed_max, view, first).await? {
            return Ok(Some((found, false)));
        }
        let long = move |view: &View| view.query_bounded(removed_max, &*read);
        Ok(self.on_thread(&self.scans.long, ScanConsumer::Stream, view, long).await?.map(|found| (found, true)))
    }

    /// Runs a read whose result may be large. `read` must reserve memory before using it, and stop if that fails.
    pub(crate) async fn query_reserving<T: Send + 'static>(
        &self,
        consumer: ScanConsumer,
        other: Work,
        view: &View,
        read: impl Fn(&dyn StateRef, Reserve<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Reserved<T>> {
        let read: Arc<ReservingRead<Result<ScanResult>>> =
            Arc::new(move |state, reserve| Ok(Box::new(read(state, reserve)?)));
        Ok(self.scan_reserving(consumer, other, view, read).await?.map(downcast))
    }

    async fn scan_reserving(
        &self,
        consumer: ScanConsumer,
        other: Work,
        view: &View,
        read: Arc<ReservingRead<Result<ScanResult>>>,
    ) -> Result<Reserved<ScanResult>> {
        if let Some(found) = self.try_short_scan(consumer, other, u64::MAX, view, read.clone()).await? {
            return found.map(Reserved::from);
        }
        let pool = &self.scans.memory;
        let mut memory = pool.empty();
        let least = with_encoding(self.options.budgets.batch().bytes as usize);
        loop {
            let read = read.clone();
            let attempt = move |state: &dyn StateRef| {
                let mut needed = 0;
                let mut fits = true;
                let found = read(state, &mut |bytes| {
                    needed = needed.max(with_encoding(bytes));
                    let held = memory.bytes();
                    let mut grow = || memory.try_grow(needed + needed / 16) || memory.try_grow(needed);
                    fits = fits && (needed <= held || grow());
                    fits
                });
                memory.shrink(needed);
                if fits { Ok(found.map(|value| Reserved { value, memory: Some(memory) })) } else { Err(needed) }
            };
            let scan = self.on_thread(&self.scans.long, ScanConsumer::Stream, view, |view| view.query(attempt));
            let needed = match scan.await? {
                Ok(found) => return found,
                Err(needed) => needed,
            };
            if needed > pool.bytes() {
                return Err(Error::ResponseTooLarge { bytes_max: pool.bytes() / 5 * 2 });
            }
            let reserved = pool.reserve(next_reservation(needed.max(least), pool.bytes()));
            let reserved = Runtime::timeout(REJECTION.read_memory_timeout.get(), reserved).await;
            REJECTION.read_memory_timeout.record(reserved.is_err());
            memory = reserved.map_err(|_| Error::NotApplied(Reason::Overloaded))?;
        }
    }

    /// Reserves memory for a write's response, with a short timeout: the write is applied, so it is sent regardless.
    pub(crate) async fn reserve_response(&self, bytes: usize) -> Option<Reservation> {
        Runtime::timeout(WRITE_MEMORY_TIMEOUT, self.scans.memory.reserve(with_encoding(bytes))).await.ok()
    }

    /// Scans the whole store.
    pub(crate) async fn full_scan<T: Send + 'static>(
        &self,
        view: &View,
        read: impl FnOnce(&dyn StateRef) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        self.on_thread(&self.scans.full, ScanConsumer::Stream, view, |view| view.query(read)).await
    }

    /// The first two attempts; `None` if the read is longer. A reservation fails only once the result is discarded.
    async fn try_short_scan<T: Send + 'static>(
        &self,
        consumer: ScanConsumer,
        other: Work,
        removed_max: u64,
        view: &View,
        read: Arc<ReservingRead<T>>,
    ) -> Result<Option<T>, ReadError> {
        let within = move |view: &View, limit: Work| {
            let found = view.query_bounded(limit.rows.min(removed_max), |state| {
                let metered = MeteredState::new(state, limit);
                let found = metered.charge(other).then(|| read(&metered, &mut |_| !metered.is_exhausted()));
                found.filter(|_| !metered.is_exhausted())
            });
            found.map(Option::flatten)
        };
        let budgets = self.options.budgets;
        if let Some(found) = within(view, budgets.step)? {
            return Ok(Some(found));
        }
        let read = move |view: &View| within(view, budgets.short_scan());
        Box::pin(self.on_thread(&self.scans.short, consumer, view, read)).await
    }

    /// The permit is held at least until the read ends, even if the caller is cancelled.
    async fn on_thread<T: Send + 'static>(
        &self,
        limiter: &WorkLimiter,
        consumer: ScanConsumer,
        view: &View,
        read: impl FnOnce(&View) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let _timer = self.timer(RequestPhase::Scan);
        let permit = limiter.acquire().await;
        let view = view.clone();
        let found =
            Runtime::spawn_blocking(move || (read(&view), matches!(consumer, ScanConsumer::Request).then_some(permit)));
        found.await.map_err(|error| ReadError(Reason::Failed(format!("the read failed: {error}"))))?.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_waits_for_the_whole_pool_only_if_it_needs_most_of_it() {
        let reservations = std::iter::successors(Some(2), |got| (*got < 240).then(|| next_reservation(got + 1, 240)));
        assert_eq!(Vec::from_iter(reservations), [2, 12, 52, 146, 193, 240]);
    }
}
