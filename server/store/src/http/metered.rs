//! A request body that is read only once its message has a memory reservation, and that must arrive in time.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use axum::BoxError;
use axum::body::HttpBody;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::{Frame, SizeHint};
use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime, lock};
use tonic::Status;

use super::call::{ApiKind, CallInfo};
use super::framing::MessageFraming;
use super::memory::{ConnMemory, SMALL_BYTES, STALL_PERIOD, STALL_PERIODS_MAX, StallMonitor};
use crate::api::problem::BodyReadError;
use crate::observability::request_log::memory_awaited;
use crate::service::memory::{MemoryKind, MemoryTimeout, Reservation, Shortage, with_encoding};

const TOO_SLOW: &str = "the rest of the request has not arrived in time; send it again";

/// A body's reservation. Like the message, it may outlive the body.
pub(super) type SharedReservation = Arc<Mutex<Option<Reservation>>>;

pub(super) struct MeteredBody<B> {
    body: B,
    call: CallInfo,
    framing: MessageFraming,
    memory: Arc<ConnMemory>,
    reservation: SharedReservation,
    /// Messages up to this length need no further reservation.
    allowed: usize,
    waiting: Option<BoxFuture<'static, Result<Reservation, MemoryTimeout>>>,
    /// The frame that has announced the message for which the body waits.
    withheld: Option<Frame<Bytes>>,
    /// Only a request that the node has to wait for gets a timer.
    timer: Option<Box<StallTimer>>,
}

struct StallTimer {
    period: Pin<Box<<Runtime as AsyncRuntime>::Sleep>>,
    monitor: StallMonitor,
    /// The bytes that have arrived in this period.
    received: usize,
}

impl<B: HttpBody> MeteredBody<B> {
    pub(super) fn new(body: B, call: CallInfo, memory: Arc<ConnMemory>, reservation: SharedReservation) -> Self {
        let announced = body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        let framing = MessageFraming::new(call, announced);
        Self {
            body,
            call,
            framing,
            memory,
            reservation,
            allowed: SMALL_BYTES,
            waiting: None,
            withheld: None,
            timer: None,
        }
    }

    /// Such a request would hold its memory indefinitely, so it belongs to its connection, and does not wait.
    fn is_lasting(&self) -> bool {
        self.call.is_long_lived || self.call.is_duplex
    }

    /// The length to reserve. A request must not wait twice, so one of unknown length is taken to be the longest.
    fn expected_bytes(&self) -> usize {
        let bytes_max = self.memory.message_bytes_max;
        // The handler rejects a longer gRPC message without reading it.
        let longest = self.framing.longest().min(if self.call.api == ApiKind::Grpc { bytes_max } else { usize::MAX });
        let is_known = self.framing.is_length_known() || self.is_lasting() || self.body.is_end_stream();
        if is_known || longest <= SMALL_BYTES { longest } else { longest.max(bytes_max) }
    }

    /// At most the minimum, which is certain to become available.
    fn bytes_to_reserve(&self, message_bytes: usize) -> usize {
        with_encoding(message_bytes).min(self.memory.account.pool().size().minimum(MemoryKind::Requests))
    }

    /// Reserves the memory for the message that is arriving.
    fn poll_reserve(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        let expected = self.expected_bytes();
        if expected <= self.allowed {
            return Poll::Ready(Ok(()));
        }
        if self.waiting.is_none() && !self.try_reserve(expected) {
            if self.is_lasting() || lock(&self.reservation).is_some() {
                return Poll::Ready(Err(self.reject(self.kind())));
            }
            self.start_waiting(expected)?;
        }
        if let Some(waiting) = &mut self.waiting {
            let reserved = ready!(waiting.poll_unpin(cx));
            self.waiting = None;
            let reserved = reserved.map_err(|MemoryTimeout| self.call.body_error(BodyReadError::Overloaded))?;
            *lock(&self.reservation) = Some(reserved);
        }
        self.allowed = expected;
        Poll::Ready(Ok(()))
    }

    fn kind(&self) -> MemoryKind {
        if self.is_lasting() { MemoryKind::Connections } else { MemoryKind::Requests }
    }

    fn try_reserve(&self, message_bytes: usize) -> bool {
        let bytes = self.bytes_to_reserve(message_bytes);
        let mut reservation = lock(&self.reservation);
        if let Some(reservation) = &mut *reservation {
            return reservation.try_grow(bytes);
        }
        *reservation = self.memory.account.try_reserve(self.kind(), bytes);
        reservation.is_some()
    }

    fn start_waiting(&mut self, message_bytes: usize) -> Result<(), BoxError> {
        let bytes = self.bytes_to_reserve(message_bytes);
        let account = self.memory.account.clone();
        // The frame may be a slice of a larger buffer.
        self.withheld = self.withheld.take().map(|frame| frame.map_data(|data| Bytes::copy_from_slice(&data)));
        let withheld_bytes = self.withheld.as_ref().and_then(Frame::data_ref).map_or(0, Bytes::len);
        self.memory.received.mark_as_queued(withheld_bytes);
        let mut withheld_memory = account.empty(MemoryKind::Streams);
        if withheld_bytes > SMALL_BYTES && !withheld_memory.try_grow(withheld_bytes) {
            return Err(self.reject(MemoryKind::Streams));
        }
        // The wait is not the client's fault.
        self.timer = None;
        self.waiting = Some(Box::pin(async move {
            let _withheld_memory = withheld_memory;
            let start = Moment::now();
            let reserved = account.reserve(MemoryKind::Requests, bytes).await;
            memory_awaited(start.elapsed());
            reserved
        }));
        Ok(())
    }

    fn reject(&self, kind: MemoryKind) -> BoxError {
        self.memory.account.pool().record(kind, Shortage::Full);
        self.call.body_error(BodyReadError::Overloaded)
    }

    fn count(&mut self, chunk: &[u8]) {
        self.framing.feed(chunk);
        self.memory.received.add(chunk.len());
        if self.may_pause() {
            self.timer = None;
        } else if let Some(timer) = &mut self.timer {
            timer.received += chunk.len();
        }
    }

    /// Returns what was reserved for a message of unknown length, and not needed.
    fn release_surplus(&self) {
        if self.allowed > SMALL_BYTES
            && let Some(reservation) = &mut *lock(&self.reservation)
        {
            reservation.shrink(with_encoding(self.framing.longest()));
        }
    }

    fn may_pause(&self) -> bool {
        self.call.is_duplex && self.framing.is_between_messages()
    }

    /// Returns an error once the client has stalled.
    fn poll_stall(&mut self, cx: &mut Context<'_>) -> Poll<BoxError> {
        if self.may_pause() {
            return Poll::Pending;
        }
        let monitor = || StallMonitor::new(&self.memory.received);
        let start =
            || Box::new(StallTimer { period: Box::pin(Runtime::sleep(STALL_PERIOD)), monitor: monitor(), received: 0 });
        let timer = self.timer.get_or_insert_with(start);
        loop {
            ready!(timer.period.as_mut().poll(cx));
            timer.period.set(Runtime::sleep(STALL_PERIOD));
            let stalls = timer.monitor.end_period(std::mem::take(&mut timer.received));
            let holds_memory = self.allowed > SMALL_BYTES;
            if stalls >= STALL_PERIODS_MAX
                || (stalls > 0 && holds_memory && self.memory.must_evict(MemoryKind::Requests))
            {
                break;
            }
        }
        Poll::Ready(match self.call.api {
            ApiKind::Grpc | ApiKind::Gateway => Status::unavailable(format!("etcdserver: {TOO_SLOW}")).into(),
            ApiKind::Rest => TOO_SLOW.into(),
        })
    }
}

impl<B: HttpBody<Data = Bytes, Error = BoxError> + Unpin> HttpBody for MeteredBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        loop {
            ready!(self.poll_reserve(cx))?;
            if let Some(frame) = self.withheld.take() {
                if self.body.is_end_stream() {
                    self.release_surplus();
                }
                return Poll::Ready(Some(Ok(frame)));
            }
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx)? else {
                return self.poll_stall(cx).map(|error| Some(Err(error)));
            };
            let Some(frame) = frame else {
                self.release_surplus();
                return Poll::Ready(None);
            };
            if let Some(chunk) = frame.data_ref() {
                self.count(chunk);
            }
            self.withheld = Some(frame);
        }
    }

    fn is_end_stream(&self) -> bool {
        self.withheld.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
