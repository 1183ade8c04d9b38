//! Memory pools, from which requests reserve what they hold. An exhausted pool applies backpressure.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Memory is counted in units of this size. The semaphore grants up to 2^32 of them at once.
const UNIT_BYTES: usize = 256;

/// One share of the memory limit. Waiters are served in FIFO order. Clones share the pool.
#[derive(Clone, Debug)]
pub(crate) struct MemoryPool {
    free: Arc<Semaphore>,
    bytes: usize,
}

impl MemoryPool {
    pub(crate) fn new(bytes: usize) -> Self {
        let units = units(bytes) as usize;
        Self { free: Arc::new(Semaphore::new(units)), bytes: units * UNIT_BYTES }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn free_bytes(&self) -> usize {
        self.free.available_permits() * UNIT_BYTES
    }

    /// An empty reservation, which can [grow](Reservation::try_grow).
    pub(crate) fn empty(&self) -> Reservation {
        Reservation(self.free.clone().try_acquire_many_owned(0).expect("the semaphore is never closed"))
    }

    /// Waits for `bytes`, or for the whole pool if it is smaller. The caller must hold no other reservation in it.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        let permit = self.free.clone().acquire_many_owned(units(bytes.min(self.bytes))).await;
        Reservation(permit.expect("the semaphore is never closed"))
    }
}

/// Reserved memory, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation(OwnedSemaphorePermit);

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.0.num_permits() * UNIT_BYTES
    }

    /// Reports whether others wait for this pool: waiters take all free memory.
    pub(crate) fn pressure(&self) -> PoolPressure {
        PoolPressure(self.0.semaphore().clone())
    }

    /// Grows to at least `bytes`, if that needs no waiting.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(self.bytes());
        missing == 0
            || self.0.semaphore().clone().try_acquire_many_owned(units(missing)).map(|more| self.0.merge(more)).is_ok()
    }

    /// Shrinks to at most `bytes`.
    pub(crate) fn shrink(&mut self, bytes: usize) {
        if let surplus @ 1.. = self.0.num_permits().saturating_sub(units(bytes) as usize) {
            drop(self.0.split(surplus));
        }
    }
}

/// See [`Reservation::pressure`]. As a response extension, it means that the memory is reserved until it is sent.
#[derive(Clone, Debug)]
pub(crate) struct PoolPressure(Arc<Semaphore>);

impl PoolPressure {
    pub(crate) fn is_exhausted(&self) -> bool {
        self.0.available_permits() == 0
    }
}

fn units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}

/// A value and, if it is large, the memory reserved for it.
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

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn waiters_have_priority_over_growing_reservations() {
        let pool = MemoryPool::new(4096);
        let mut first = pool.empty();
        let mut second = pool.empty();
        assert!(first.try_grow(3072) && !second.try_grow(1025) && second.try_grow(512));
        let mut waiting = Box::pin(pool.reserve(2048));
        assert!((&mut waiting).now_or_never().is_none() && !second.try_grow(1024));
        first.shrink(1024);
        let third = waiting.now_or_never().expect("there is capacity now");
        drop((first, second, third));
        assert_eq!(pool.free_bytes(), pool.bytes());
    }
}
