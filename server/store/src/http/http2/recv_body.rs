//! An HTTP/2 request body, and its [flow-control window](super::windows).
//!
//! A frame waiting in `h2` takes hundreds of bytes, however short it is. So data that the handler has not read yet is
//! collected in one buffer, which has a memory reservation.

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

use super::stream::ConnStreams;
use super::windows::NARROW_WINDOW_BYTES;
use crate::api::problem::BodyReadError;
use crate::http::call::CallInfo;
use crate::http::memory::SMALL_BYTES;
use crate::observability::request_log::{body_arrived, body_awaited};
use crate::service::memory::{MemoryKind, Reservation, Shortage};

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
    reservation: Reservation,
    /// How much the handler has read, and how much of the window is released. The latter is ahead only while the window
    /// is narrow.
    read_bytes: u64,
    released_bytes: u64,
    is_window_wide: bool,
    failure: Option<BoxError>,
    /// The stream's task, and whether its handler waits for the next chunk.
    task: Waker,
    is_awaited: bool,
    call: CallInfo,
    conn: Arc<ConnStreams>,
}

impl RecvBody {
    pub(super) fn new(body: RecvStream, length: Option<u64>, call: CallInfo, conn: Arc<ConnStreams>) -> Self {
        let task = Waker::noop().clone();
        let state = RecvState {
            body,
            collected: VecDeque::new(),
            reservation: conn.memory.account.empty(MemoryKind::Streams),
            read_bytes: 0,
            released_bytes: 0,
            is_window_wide: false,
            failure: None,
            task,
            is_awaited: false,
            call,
            conn,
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
            // The window of an ordinary request is wide only once its whole message has a reservation.
            let is_covered = self.collected.capacity() <= SMALL_BYTES || (self.is_window_wide && !self.call.is_duplex);
            if !is_covered && !self.reservation.try_grow(self.collected.capacity()) {
                self.conn.memory.account.pool().record(MemoryKind::Streams, Shortage::Full);
                self.failure = Some(self.call.body_error(BodyReadError::Overloaded));
            }
        }
        if self.failure.is_some() {
            // The connection's other streams need its window.
            self.read_bytes += (std::mem::take(&mut self.collected).len() + chunk.len()) as u64;
            return self.release_up_to(self.read_bytes);
        }
        self.collected.extend(chunk);
        if !self.is_window_wide {
            // This opens only the connection's window: `h2` updates that of a stream after half of the wide size.
            self.release_up_to(self.read_bytes + self.collected.len() as u64);
        }
    }

    fn release_up_to(&mut self, bytes: u64) {
        if bytes > self.released_bytes {
            // If this fails, the stream is gone.
            let _ = self.body.flow_control().release_capacity((bytes - self.released_bytes) as usize);
            self.released_bytes = bytes;
        }
    }

    /// Called when the handler waits for more data, which it does only if there is memory for it.
    fn widen_if_needed(&mut self) {
        if !self.is_window_wide && self.read_bytes >= u64::from(NARROW_WINDOW_BYTES / 2) {
            self.is_window_wide = true;
            self.conn.windows.widen(self.body.stream_id().as_u32());
        }
    }

    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BoxError>>> {
        if let Some(failure) = self.failure.take() {
            return Poll::Ready(Some(Err(failure)));
        }
        if self.call.is_duplex && self.collected.len() > SMALL_BYTES {
            // The handler may stop after any message, if the client reads no responses. The rest must stay reserved.
            return Poll::Ready(Some(Ok(self.collected.drain(..SMALL_BYTES).collect())));
        }
        if !self.collected.is_empty() {
            self.reservation.shrink(0);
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
            state.widen_if_needed();
            body_awaited();
            return Poll::Pending;
        };
        if chunk.is_none() || state.has_ended() {
            body_arrived();
        }
        let Some(chunk) = chunk else { return Poll::Ready(None) };
        state.read_bytes += chunk.len() as u64;
        let read_bytes = state.read_bytes;
        state.release_up_to(read_bytes);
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
