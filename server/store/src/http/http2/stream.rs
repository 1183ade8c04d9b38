//! The resources that a stream holds until `h2` has written its whole response, possibly long after its task ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Poll};

use axum::http::Request;
use bytes::{Buf, Bytes};
use futures_util::task::AtomicWaker;
use tokio::sync::SetOnce;

use super::windows::WindowUpdates;
use crate::http::call::CallInfo;
use crate::http::memory::{ConnMemory, SMALL_BYTES};
use crate::service::memory::{MemoryKind, Reservation, Shortage};

/// The memory of a stream, excluding its head: a task, and a small message in each direction.
const STREAM_BYTES: usize = 12 << 10;
/// The overhead of a header or a response chunk.
const ENTRY_BYTES: usize = 128;

/// What the streams of a connection share.
#[derive(Debug)]
pub(super) struct ConnStreams {
    pub(super) memory: Arc<ConnMemory>,
    pub(super) windows: Arc<WindowUpdates>,
    /// Set when the connection starts closing.
    pub(super) closing: SetOnce<()>,
    /// The number of streams that end by themselves.
    short_lived: AtomicUsize,
    long_lived: AtomicUsize,
}

impl ConnStreams {
    pub(super) fn new(memory: Arc<ConnMemory>) -> Arc<Self> {
        Arc::new(Self {
            memory,
            windows: Arc::default(),
            closing: SetOnce::new(),
            short_lived: 0.into(),
            long_lived: 0.into(),
        })
    }

    /// `None` if there is no memory for it. HTTP/2 has no flow control for new streams, so it cannot wait.
    pub(super) fn open<B>(self: &Arc<Self>, call: CallInfo, request: &Request<B>) -> Option<Arc<H2Stream>> {
        let headers = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len() + ENTRY_BYTES);
        let path = request.uri().path_and_query().map_or(0, |path| path.as_str().len());
        let host = request.uri().authority().map_or(0, |host| host.as_str().len());
        let bytes = STREAM_BYTES + host + path + headers.sum::<usize>();
        let kind = if call.is_long_lived { MemoryKind::Connections } else { MemoryKind::Streams };
        let account = &self.memory.account;
        let reservation = match account.try_reserve(kind, bytes) {
            Some(reservation) => reservation,
            // As with HTTP/1.1, the reservation of a connection covers one request, so no client is locked out.
            None if !call.is_long_lived && self.is_finished() && bytes <= STREAM_BYTES + SMALL_BYTES => {
                account.empty(kind)
            }
            None => {
                account.pool().record(kind, Shortage::Full);
                return None;
            }
        };
        self.counter(call).fetch_add(1, SeqCst);
        Some(Arc::new(H2Stream {
            conn: self.clone(),
            call,
            unsent: AtomicUsize::new(0),
            sent: AtomicUsize::new(0),
            task: AtomicWaker::default(),
            _reservation: reservation,
        }))
    }

    pub(super) fn count(&self) -> usize {
        self.short_lived.load(SeqCst) + self.long_lived.load(SeqCst)
    }

    /// Whether all short-lived streams have ended.
    pub(super) fn is_finished(&self) -> bool {
        self.short_lived.load(SeqCst) == 0
    }

    fn counter(&self, call: CallInfo) -> &AtomicUsize {
        if call.is_long_lived { &self.long_lived } else { &self.short_lived }
    }
}

#[derive(Debug)]
pub(super) struct H2Stream {
    pub(super) conn: Arc<ConnStreams>,
    pub(super) call: CallInfo,
    /// The weight of the unsent chunks.
    unsent: AtomicUsize,
    sent: AtomicUsize,
    task: AtomicWaker,
    _reservation: Reservation,
}

impl H2Stream {
    pub(super) fn chunk(self: &Arc<Self>, bytes: Bytes) -> SendChunk {
        let weight = bytes.len() + ENTRY_BYTES;
        self.unsent.fetch_add(weight, SeqCst);
        SendChunk { bytes, weight, stream: self.clone() }
    }

    /// How many response bytes were written since the last call.
    pub(super) fn take_sent(&self) -> usize {
        self.sent.swap(0, SeqCst)
    }

    pub(super) fn is_drained(&self) -> bool {
        self.unsent.load(SeqCst) <= SMALL_BYTES
    }

    pub(super) fn poll_drained(&self, cx: &Context<'_>) -> Poll<()> {
        self.task.register(cx.waker());
        if self.is_drained() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for H2Stream {
    fn drop(&mut self) {
        self.conn.counter(self.call).fetch_sub(1, SeqCst);
    }
}

/// A response chunk owned by `h2`. All of it stays in memory until its last byte is written.
#[derive(Debug)]
pub(super) struct SendChunk {
    bytes: Bytes,
    weight: usize,
    stream: Arc<H2Stream>,
}

impl Buf for SendChunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, bytes: usize) {
        self.bytes.advance(bytes);
        self.stream.sent.fetch_add(bytes, SeqCst);
        self.stream.conn.memory.sent.add(bytes);
    }
}

impl Drop for SendChunk {
    fn drop(&mut self) {
        self.stream.unsent.fetch_sub(self.weight, SeqCst);
        self.stream.task.wake();
    }
}
