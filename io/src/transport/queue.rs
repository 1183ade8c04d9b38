//! A bounded queue whose producers never wait, and a latch. Both wake tasks in a deterministic order on any runtime.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use futures_channel::oneshot;
use openraft_rt::AsyncRuntime;

use crate::platform::Runtime;
use crate::sync::{Mutex, MutexGuard, lock};

/// Spawns a background task that ends with its connection.
pub(super) fn detach(task: impl Future<Output = ()> + Send + 'static) {
    drop(Runtime::spawn(task));
}

/// Why a push failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PushError {
    Full,
    Closed,
}

/// A single-consumer FIFO queue, bounded by count and weight.
#[derive(Debug)]
pub(super) struct BoundedQueue<T> {
    count_max: usize,
    weight_max: usize,
    state: Mutex<QueueState<T>>,
}

#[derive(Debug)]
struct QueueState<T> {
    items: VecDeque<(T, usize)>,
    weight: usize,
    closed: bool,
    consumer: Option<Waker>,
}

impl<T> BoundedQueue<T> {
    /// The queue accepts items until it holds `count_max` of them or their weight reaches `weight_max`.
    pub(super) fn new(count_max: usize, weight_max: usize) -> Self {
        let state = QueueState { items: VecDeque::new(), weight: 0, closed: false, consumer: None };
        Self { count_max, weight_max, state: Mutex::new(state) }
    }

    pub(super) fn push(&self, item: T, weight: usize) -> Result<(), PushError> {
        self.push_if(item, weight, |state| state.items.len() < self.count_max && state.weight < self.weight_max)
    }

    /// Appends an item even if the queue is full. For rare, small items.
    pub(super) fn push_always(&self, item: T, weight: usize) -> Result<(), PushError> {
        self.push_if(item, weight, |_| true)
    }

    /// Appends an item only if the queue is empty. For items that matter only to a waiting consumer.
    pub(super) fn push_if_empty(&self, item: T, weight: usize) -> Result<(), PushError> {
        self.push_if(item, weight, |state| state.items.is_empty())
    }

    fn push_if(&self, item: T, weight: usize, fits: impl FnOnce(&QueueState<T>) -> bool) -> Result<(), PushError> {
        let mut state = lock(&self.state);
        if state.closed {
            return Err(PushError::Closed);
        }
        if !fits(&state) {
            return Err(PushError::Full);
        }
        state.items.push_back((item, weight));
        state.weight += weight;
        Self::unlock_and_wake(state);
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.state).items.is_empty()
    }

    /// Rejects further pushes. Queued items can still be popped.
    pub(super) fn close(&self) {
        let mut state = lock(&self.state);
        state.closed = true;
        Self::unlock_and_wake(state);
    }

    fn unlock_and_wake(mut state: MutexGuard<'_, QueueState<T>>) {
        let consumer = state.consumer.take();
        drop(state);
        if let Some(consumer) = consumer {
            consumer.wake();
        }
    }

    fn poll(&self, cx: &mut Context<'_>) -> Poll<Option<MutexGuard<'_, QueueState<T>>>> {
        let mut state = lock(&self.state);
        if !state.items.is_empty() {
            return Poll::Ready(Some(state));
        }
        if state.closed {
            return Poll::Ready(None);
        }
        state.consumer = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Waits for the next item; `None` when the queue is closed and empty. Cancel safe.
    pub(super) async fn pop(&self) -> Option<T> {
        let mut state = poll_fn(|cx| self.poll(cx)).await?;
        let (item, weight) = state.items.pop_front()?;
        state.weight -= weight;
        Some(item)
    }

    /// Waits for items and takes them all; `None` when the queue is closed and empty. Cancel safe.
    pub(super) async fn pop_all(&self) -> Option<VecDeque<(T, usize)>> {
        let mut state = poll_fn(|cx| self.poll(cx)).await?;
        state.weight = 0;
        Some(std::mem::take(&mut state.items))
    }
}

/// A one-time event.
#[derive(Debug)]
pub(super) struct Latch(Mutex<Option<Vec<oneshot::Sender<()>>>>);

impl Latch {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }

    /// Idempotent.
    pub(super) fn set(&self) {
        let waiting = lock(&self.0).take();
        drop(waiting);
    }

    pub(super) fn is_set(&self) -> bool {
        lock(&self.0).is_none()
    }

    /// A future that completes, with a meaningless error, once the latch is set. Subscribe once per task, and poll the
    /// same future repeatedly.
    pub(super) fn subscribe(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        if let Some(waiting) = lock(&self.0).as_mut() {
            if waiting.len() % 64 == 63 {
                waiting.retain(|sender| !sender.is_canceled());
            }
            waiting.push(sender);
        }
        receiver
    }
}
