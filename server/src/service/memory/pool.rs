//! A share of the memory, from which requests reserve what they hold.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Memory is counted in units of this size. The semaphore takes 2^32 of them at once.
const UNIT_BYTES: usize = 256;

/// See the module. Those who wait are served in their order. Clones are the same.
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

    /// A reservation of nothing, which can be [raised](Reservation::try_grow).
    pub(crate) fn empty(&self) -> Reservation {
        Reservation(self.free.clone().try_acquire_many_owned(0).expect("the semaphore is never closed"))
    }

    /// Waits until so much is free; for all of the pool if that is less. The caller must hold no other reservation of it meanwhile.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        let permit = self.free.clone().acquire_many_owned(units(bytes.min(self.bytes))).await;
        Reservation(permit.expect("the semaphore is never closed"))
    }
}

/// Memory that is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct Reservation(OwnedSemaphorePermit);

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.0.num_permits() * UNIT_BYTES
    }

    /// Tells whether others wait for memory of its pool: they take all that is free meanwhile.
    pub(crate) fn pressure(&self) -> PoolPressure {
        PoolPressure(self.0.semaphore().clone())
    }

    /// Makes it at least so large, if that needs no waiting.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(self.bytes());
        missing == 0
            || self.0.semaphore().clone().try_acquire_many_owned(units(missing)).map(|more| self.0.merge(more)).is_ok()
    }

    /// Makes it at most so large.
    pub(crate) fn shrink(&mut self, bytes: usize) {
        if let surplus @ 1.. = self.0.num_permits().saturating_sub(units(bytes) as usize) {
            drop(self.0.split(surplus));
        }
    }
}

/// See [`Reservation::pressure`]. As an extension of a response, it says that the memory of that is reserved until it is sent.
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

/// A value, and the memory that is reserved for it if it is large.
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
        let (mut first, mut second) = (pool.empty(), pool.empty());
        assert!(first.try_grow(3072) && !second.try_grow(1025) && second.try_grow(512));
        let mut waiting = Box::pin(pool.reserve(2048));
        assert!((&mut waiting).now_or_never().is_none() && !second.try_grow(1024));
        first.shrink(1024);
        let third = waiting.now_or_never().expect("there is room now");
        drop((first, second, third));
        assert_eq!(pool.free_bytes(), pool.bytes());
    }
}
