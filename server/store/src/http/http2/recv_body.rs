//! An HTTP/2 request body. The flow-control window is released as the body is read.
//!
//! A frame waiting in `h2` takes hundreds of bytes, however short it is. So data that the handler has not read yet is
//! collected in one buffer, which is charged to the memory budget.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use axum::BoxError;
use axum::body::HttpBody;
use bytes::Bytes;
use h2::RecvStream;
use hyper::body::{Frame, SizeHint};
use quorate::inside::lock;

use crate::api::problem::BodyReadError;
use crate::http::call::CallInfo;
use crate::http::memory_budget::{BudgetKind, Charge, MemoryBudget, SMALL_BYTES};
use crate::observability::request_log::{body_arrived, body_awaited};

/// `h2` closes a connection on which four times as many small frames wait.
pub(super) const COLLECT_INTERVAL_FRAMES: usize = 2_048;

pub(super) struct RecvBody {
    state: Arc<Mutex<RecvState>>,
    /// The remainder of the `content-length`.
    missing: Option<u64>,
}

/// Collects frames for a body, until the body is dropped.
#[derive(Clone)]
pub(super) struct BodyCollector(Weak<Mutex<RecvState>>);

/// The collectors of a connection's duplex streams. Their tasks may not run while the connection keeps reading on
/// another worker, so the connection collects for them at intervals.
#[derive(Default)]
pub(super) struct BodyCollectors {
    all: Vec<BodyCollector>,
    frames: usize,
}

struct RecvState {
    body: RecvStream,
    collected: VecDeque<u8>,
    charge: Option<Charge>,
    failure: Option<BoxError>,
    /// The stream's task, and whether its handler waits for the next chunk.
    task: Waker,
    is_awaited: bool,
    call: CallInfo,
    budget: Arc<MemoryBudget>,
}

impl RecvBody {
    pub(super) fn new(body: RecvStream, length: Option<u64>, call: CallInfo, budget: Arc<MemoryBudget>) -> Self {
        let task = Waker::noop().clone();
        let state = RecvState {
            body,
            collected: VecDeque::new(),
            charge: None,
            failure: None,
            task,
            is_awaited: false,
            call,
            budget,
        };
        Self { state: Arc::new(Mutex::new(state)), missing: length }
    }

    pub(super) fn collector(&self) -> BodyCollector {
        BodyCollector(Arc::downgrade(&self.state))
    }
}

impl BodyCollector {
    /// Collects all frames that have arrived. The task is woken when there are more.
    pub(super) fn collect(&self, cx: &Context<'_>) {
        let Some(state) = self.0.upgrade() else { return };
        let mut state = lock(&state);
        state.task.clone_from(cx.waker());
        state.collect();
    }
}

impl BodyCollectors {
    pub(super) fn add(&mut self, collector: BodyCollector) {
        if self.all.len() == self.all.capacity() {
            self.all.retain(|collector| collector.0.strong_count() > 0);
            self.all.reserve(self.all.len());
        }
        self.all.push(collector);
    }

    /// Counts frames that the connection has read, and collects when due.
    pub(super) fn count(&mut self, frames: usize) {
        self.frames += frames;
        if self.frames >= COLLECT_INTERVAL_FRAMES {
            self.frames = 0;
            self.all.retain(|collector| collector.0.upgrade().map(|state| lock(&state).collect()).is_some());
        }
    }
}

impl RecvState {
    fn collect(&mut self) {
        while let Poll::Ready(chunk) = self.body.poll_data(&mut Context::from_waker(&self.task)) {
            if std::mem::take(&mut self.is_awaited) {
                self.task.wake_by_ref();
            }
            match chunk {
                Some(Ok(chunk)) => self.buffer(&chunk),
                Some(Err(error)) => return self.failure = Some(error.into()),
                None => return,
            }
        }
    }

    fn buffer(&mut self, chunk: &[u8]) {
        if self.failure.is_none() && self.collected.len() + chunk.len() > self.collected.capacity() {
            self.collected.reserve(chunk.len());
            if self.collected.capacity() > SMALL_BYTES {
                self.charge = None;
                // Uploads must not make concurrent lease renewals fail.
                let charge = if self.call.is_keep_alive { MemoryBudget::overcommit } else { MemoryBudget::try_charge };
                self.charge = charge(&self.budget, BudgetKind::Requests, self.collected.capacity());
                self.failure = self.charge.is_none().then(|| self.call.body_error(BodyReadError::Overloaded));
            }
        }
        if self.failure.is_none() {
            return self.collected.extend(chunk);
        }
        // The connection's other streams need its window. If this fails, the stream is gone.
        let _ = self.body.flow_control().release_capacity(std::mem::take(&mut self.collected).len() + chunk.len());
    }

    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BoxError>>> {
        if let Some(failure) = self.failure.take() {
            return Poll::Ready(Some(Err(failure)));
        }
        if self.call.is_duplex && self.collected.len() > SMALL_BYTES {
            // The handler may stop after any message, if the client reads no responses. The rest must stay charged.
            return Poll::Ready(Some(Ok(self.collected.drain(..SMALL_BYTES).collect())));
        }
        if !self.collected.is_empty() {
            self.charge = None;
            return Poll::Ready(Some(Ok(Vec::from(std::mem::take(&mut self.collected)).into())));
        }
        let polled = self.body.poll_data(cx);
        self.is_awaited = polled.is_pending();
        if self.is_awaited {
            self.task.clone_from(cx.waker());
        }
        polled.map_err(BoxError::from)
    }

    fn has_ended(&self) -> bool {
        self.collected.is_empty() && self.failure.is_none() && self.body.is_end_stream()
    }
}

impl HttpBody for RecvBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let mut state = lock(&this.state);
        let Poll::Ready(chunk) = state.poll_chunk(cx)? else {
            body_awaited();
            return Poll::Pending;
        };
        if chunk.is_none() || state.has_ended() {
            body_arrived();
        }
        let Some(chunk) = chunk else { return Poll::Ready(None) };
        state.body.flow_control().release_capacity(chunk.len())?;
        this.missing = this.missing.map(|missing| missing.saturating_sub(chunk.len() as u64));
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        lock(&self.state).has_ended()
    }

    fn size_hint(&self) -> SizeHint {
        self.missing.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
