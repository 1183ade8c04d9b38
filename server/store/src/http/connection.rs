//! A connection's state and timeouts, and the socket wrapper that keeps the state up to date.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::task::AtomicWaker;
use quorate::inside::lock;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};

use super::memory::{ConnMemory, PROGRESS_BYTES, STALL_PERIOD, STALL_PERIODS_MAX};
use super::per_ip::IpState;
use super::socket::{ClientSocket, IoPoll};
use crate::observability::request_log::ConnectionCounters;
use crate::service::memory::{MemoryKind, Reservation};

/// A request head up to this size needs no reservation: that of its connection covers it.
const UNMETERED_BYTES: usize = 16 << 10;
/// A client that has stalled for this many seconds in the middle of a request may be evicted.
const STALL_TIMEOUT_S: u32 = STALL_PERIOD.as_secs() as u32;
const TRANSFER_TIMEOUT_S: u32 = STALL_PERIODS_MAX * STALL_TIMEOUT_S;
/// For how many [drain ticks](ConnState::drain_tick) a connection stays open without a request, or after its last
/// response. A busy client sends its next request within this time.
const DRAIN_TICKS_MAX: u32 = 50;
/// The same for a client that was idle for more than a second: long enough for a request in flight.
const DRAIN_TICKS_IDLE: u32 = 5;
/// The TCP keepalive interval during a long-lived request.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The phase of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnPhase {
    /// Nothing of the next request has arrived.
    Idle,
    /// A request is arriving.
    Receiving,
    /// The request has arrived, and the response is not ready.
    Processing,
    /// A response that is complete in memory is being sent.
    Responding,
    /// A response is generated while it is sent: a snapshot, which pins an old state of the store.
    Streaming,
    /// The response is endless, and may be silent for hours: a watch.
    Watching,
    /// The response is sent, and further input is discarded. If the node closed the socket now, the client's kernel
    /// could discard the response.
    Lingering,
}

impl ConnPhase {
    const ALL: [Self; 7] = [
        Self::Idle,
        Self::Receiving,
        Self::Processing,
        Self::Responding,
        Self::Streaming,
        Self::Watching,
        Self::Lingering,
    ];

    /// The timeout in seconds, and how many transferred bytes restart it.
    const fn timeout(self) -> (u32, usize) {
        match self {
            Self::Idle => (120, usize::MAX),
            Self::Receiving | Self::Responding | Self::Watching => (TRANSFER_TIMEOUT_S, PROGRESS_BYTES),
            Self::Streaming => (TRANSFER_TIMEOUT_S, 8 << 20),
            Self::Lingering => (TRANSFER_TIMEOUT_S, usize::MAX),
            Self::Processing => (u32::MAX, usize::MAX),
        }
    }
}

/// How the server wants a connection to close. Each mode is stricter than the previous one, and none is revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CloseMode {
    KeepOpen,
    /// Close after the next response, which announces that.
    Drain,
    /// Like `Drain`, and stop waiting for request bodies.
    Reject,
    /// Close after the response to the request in flight, or now if there is none.
    Graceful,
    /// Close now.
    Abort,
}

impl CloseMode {
    const ALL: [Self; 5] = [Self::KeepOpen, Self::Drain, Self::Reject, Self::Graceful, Self::Abort];
}

/// A connection's state, for the task that checks all connections. The connection's own task writes nearly all of it.
/// The values need not be exact or consistent with each other, so they are independent, relaxed atomics.
#[derive(Debug)]
pub(super) struct ConnState {
    phase: AtomicU8,
    /// How many seconds the node has waited for the client in this phase.
    waited_s: AtomicU32,
    /// Bytes transferred in that time.
    transferred: AtomicUsize,
    /// The drain ticks in this phase.
    drain_ticks: AtomicU32,
    /// Whether writes are blocked because the client does not read.
    blocked: AtomicBool,
    /// Whether the connection has had a request.
    used: AtomicBool,
    /// Whether a request head is arriving.
    is_in_head: AtomicBool,
    /// Whether the response was sent before the whole body was read.
    unread: AtomicBool,
    /// Whether the request lasts until its client disconnects.
    is_long_lived: AtomicBool,
    /// Whether the socket will not wake the task when that client disconnects.
    needs_wake: AtomicBool,
    memory: Arc<ConnMemory>,
    /// For the longest request head so far: the read buffer does not shrink.
    head_memory: Mutex<Reservation>,
    per_ip: Arc<IpState>,
    close_mode: AtomicU8,
    task: AtomicWaker,
}

impl ConnState {
    pub(super) fn new(memory: Arc<ConnMemory>, per_ip: Arc<IpState>) -> Self {
        Self {
            phase: AtomicU8::new(ConnPhase::Idle as u8),
            waited_s: AtomicU32::default(),
            transferred: AtomicUsize::default(),
            drain_ticks: AtomicU32::default(),
            blocked: AtomicBool::default(),
            used: AtomicBool::default(),
            unread: AtomicBool::default(),
            is_in_head: AtomicBool::default(),
            is_long_lived: AtomicBool::default(),
            needs_wake: AtomicBool::default(),
            head_memory: Mutex::new(memory.account.empty(MemoryKind::Connections)),
            memory,
            per_ip,
            close_mode: AtomicU8::new(CloseMode::KeepOpen as u8),
            task: AtomicWaker::new(),
        }
    }

    pub(super) fn memory(&self) -> &Arc<ConnMemory> {
        &self.memory
    }

    pub(super) fn per_ip(&self) -> &IpState {
        &self.per_ip
    }

    pub(super) fn set_long_lived(&self, is_long_lived: bool) {
        self.is_long_lived.store(is_long_lived, Relaxed);
    }

    /// Whether only a disconnect would end the node's work for the client.
    fn is_long_lived(&self) -> bool {
        self.is_long_lived.load(Relaxed) && matches!(self.phase(), ConnPhase::Processing | ConnPhase::Watching)
    }

    pub(super) fn phase(&self) -> ConnPhase {
        ConnPhase::ALL[usize::from(self.phase.load(Relaxed))]
    }

    pub(super) fn enter(&self, phase: ConnPhase) {
        self.phase.store(phase as u8, Relaxed);
        self.waited_s.store(0, Relaxed);
        self.transferred.store(0, Relaxed);
        self.drain_ticks.store(0, Relaxed);
        self.blocked.store(false, Relaxed);
    }

    /// Called when a request head has arrived.
    pub(super) fn start_request(&self, has_body: bool) {
        self.used.store(true, Relaxed);
        self.is_in_head.store(false, Relaxed);
        self.unread.store(false, Relaxed);
        self.enter(if has_body { ConnPhase::Receiving } else { ConnPhase::Processing });
    }

    /// The rest of the request's body will not be read.
    pub(super) fn leave_unread(&self) {
        self.unread.store(true, Relaxed);
        self.end_request_body();
    }

    /// Stops waiting for the request body. The response may already have started.
    pub(super) fn end_request_body(&self) {
        if self.phase() == ConnPhase::Receiving {
            self.enter(ConnPhase::Processing);
        }
    }

    pub(super) fn is_unread(&self) -> bool {
        self.unread.load(Relaxed)
    }

    /// Called once a second: closes the connection if its client has timed out.
    pub(super) fn tick(&self) {
        if self.needs_wake.swap(false, Relaxed) {
            self.task.wake();
        }
        let phase = self.phase();
        let (seconds, bytes) = phase.timeout();
        let waits_for_memory = phase == ConnPhase::Receiving && self.memory.account.is_waiting(MemoryKind::Requests);
        if waits_for_memory || self.transferred.load(Relaxed) >= bytes {
            self.transferred.store(0, Relaxed);
            self.waited_s.store(0, Relaxed);
        }
        let waits = match phase {
            ConnPhase::Idle | ConnPhase::Receiving | ConnPhase::Lingering => true,
            ConnPhase::Processing => false,
            ConnPhase::Responding | ConnPhase::Streaming | ConnPhase::Watching => self.blocked.load(Relaxed),
        };
        // Other clients are waiting for a connection that is being closed.
        let seconds = if self.close_mode() == CloseMode::KeepOpen { seconds } else { seconds.min(STALL_TIMEOUT_S) };
        if !waits {
            return;
        }
        let waited_s = self.waited_s.fetch_add(1, Relaxed);
        let is_unread = matches!(phase, ConnPhase::Responding | ConnPhase::Streaming | ConnPhase::Watching)
            && waited_s >= STALL_TIMEOUT_S
            && self.transferred.load(Relaxed) < PROGRESS_BYTES * (waited_s / STALL_TIMEOUT_S) as usize;
        if waited_s >= seconds || (is_unread && self.memory.must_evict(MemoryKind::Responses)) {
            match self.close_mode() {
                // The client gets a response first.
                CloseMode::Drain if phase == ConnPhase::Receiving => self.close(CloseMode::Reject),
                _ => self.evict(),
            }
        }
    }

    /// Called every few milliseconds during shutdown. Each client gets responses to what it has sent or is about to
    /// send. If `is_late`, requests that are still arriving are rejected.
    pub(super) fn drain_tick(&self, is_late: bool) {
        self.close(if is_late { CloseMode::Reject } else { CloseMode::Drain });
        let ticks_max = match self.phase() {
            ConnPhase::Idle if self.waited_s.load(Relaxed) > 1 => DRAIN_TICKS_IDLE,
            ConnPhase::Idle | ConnPhase::Lingering => DRAIN_TICKS_MAX,
            ConnPhase::Watching if self.blocked.load(Relaxed) => return self.close(CloseMode::Abort),
            _ => return,
        };
        if self.drain_ticks.fetch_add(1, Relaxed) >= ticks_max {
            self.close(CloseMode::Graceful);
        }
    }

    /// The eviction rank, highest first: a connection without HTTP/2 requests in flight, then the one whose client has
    /// kept the node waiting longest, then one that never had a request, then one whose request has arrived, because
    /// its response will announce the close.
    pub(super) fn idleness(&self) -> (bool, u32, bool, bool) {
        let has_no_requests = !self.memory.account.holds(MemoryKind::Streams);
        (has_no_requests, self.waited_s.load(Relaxed), !self.used.load(Relaxed), self.phase() == ConnPhase::Processing)
    }

    /// Closes the connection: at once if its client has stalled, otherwise between two requests.
    pub(super) fn evict(&self) {
        let is_busy = self.phase() != ConnPhase::Idle || self.blocked.load(Relaxed);
        let stalled = is_busy && self.waited_s.load(Relaxed) >= STALL_TIMEOUT_S;
        self.close(if stalled { CloseMode::Abort } else { CloseMode::Graceful });
    }

    /// Aborts an evicted connection whose permit is needed, unless the node is about to respond.
    pub(super) fn force_evict(&self) {
        if self.close_mode() == CloseMode::Graceful && (self.phase() != ConnPhase::Processing || self.is_long_lived()) {
            self.close(CloseMode::Abort);
        }
    }

    pub(super) fn close(&self, mode: CloseMode) {
        if self.close_mode.fetch_max(mode as u8, Relaxed) < mode as u8 {
            // The wake-up orders the store before everything that the task does next.
            self.task.wake();
        }
    }

    pub(super) fn close_mode(&self) -> CloseMode {
        CloseMode::ALL[usize::from(self.close_mode.load(Relaxed))]
    }

    /// Whether to close now: no request is in flight or expected.
    pub(super) fn should_close(&self) -> bool {
        self.close_mode() == CloseMode::Graceful && self.phase() == ConnPhase::Idle
    }

    /// Runs `work`; `None` if the close mode reaches `mode` first. Each change of the close mode polls `work` again.
    pub(super) async fn unless<F: Future + Unpin>(&self, mode: CloseMode, mut work: F) -> Option<F::Output> {
        let polled = poll_fn(|cx| {
            self.register(cx.waker());
            if self.close_mode() >= mode { Poll::Ready(None) } else { Pin::new(&mut work).poll(cx).map(Some) }
        });
        polled.await
    }

    /// Sets the task that is woken by [`ConnState::close`].
    pub(super) fn register(&self, task: &Waker) {
        self.task.register(task);
    }

    /// Whether more may be read. A long head needs a reservation.
    fn may_receive(&self) -> bool {
        let bytes = self.transferred.load(Relaxed);
        !self.is_in_head.load(Relaxed) || bytes <= UNMETERED_BYTES || lock(&self.head_memory).try_grow(bytes)
    }

    fn received(&self, bytes: usize) {
        if bytes > 0 && self.phase() == ConnPhase::Idle {
            self.enter(ConnPhase::Receiving);
            self.is_in_head.store(true, Relaxed);
        }
        self.transferred.fetch_add(bytes, Relaxed);
    }

    /// Whether to discard further input after the last response. If the node closed the socket at once, the client's
    /// kernel could discard the response. A client unaware of the close may have sent more requests.
    fn should_linger(&self) -> bool {
        self.is_unread()
            || self.phase() == ConnPhase::Receiving
            || matches!(self.close_mode(), CloseMode::Drain | CloseMode::Reject)
    }

    fn sent(&self, polled: IoPoll<usize>) -> IoPoll<usize> {
        self.blocked.store(polled.is_pending(), Relaxed);
        if let Poll::Ready(Ok(bytes)) = polled {
            self.transferred.fetch_add(bytes, Relaxed);
        }
        polled
    }

    /// Called when all output is written.
    fn flushed(&self) {
        if self.phase() == ConnPhase::Responding {
            self.enter(ConnPhase::Idle);
        }
    }
}

/// A client's socket that reports its traffic to a [`ConnState`].
pub(super) struct TrackedSocket {
    socket: ClientSocket,
    connection: Arc<ConnState>,
    stats: Arc<ConnectionCounters>,
    has_keepalive: bool,
    /// Whether hyper has written a response of its own, which was withheld.
    is_suppressing: bool,
    /// Whether the connection has ended without being aborted.
    is_finished: bool,
}

impl TrackedSocket {
    pub(super) fn new(socket: ClientSocket, connection: Arc<ConnState>, stats: Arc<ConnectionCounters>) -> Self {
        Self { socket, connection, stats, has_keepalive: false, is_suppressing: false, is_finished: false }
    }

    fn sent(&self, polled: IoPoll<usize>) -> IoPoll<usize> {
        if let Poll::Ready(Ok(bytes)) = polled {
            self.stats.record_bytes(bytes);
        }
        self.connection.sent(polled)
    }

    /// Flushes the data that TLS has buffered.
    fn poll_flush_tls(&mut self, cx: &mut Context<'_>) -> IoPoll<()> {
        let polled = Pin::new(&mut self.socket).poll_flush(cx);
        self.connection.blocked.store(polled.is_pending(), Relaxed);
        polled
    }

    /// Called when the connection has ended. The kernel then delivers its last response, even if it is evicted later.
    pub(super) fn finish(&mut self) {
        self.is_finished = self.connection.close_mode() != CloseMode::Abort;
    }

    /// Whether a response was withheld. If so, the caller sends a replacement, while the client may still be sending.
    pub(super) fn take_suppressed(&mut self) -> bool {
        if self.is_suppressing {
            self.connection.leave_unread();
            self.connection.enter(ConnPhase::Streaming);
        }
        std::mem::take(&mut self.is_suppressing)
    }

    /// Whether `bytes` is hyper's response to an unparsable head. Every error from the router has a body.
    fn suppress(&mut self, bytes: &[u8]) -> bool {
        self.is_suppressing = matches!(self.connection.phase(), ConnPhase::Idle | ConnPhase::Receiving)
            && matches!(bytes, [b'H', b'T', b'T', b'P', b'/', _, _, _, b' ', b'4', .., b'\r', b'\n', b'\r', b'\n'])
            && String::from_utf8_lossy(bytes).contains("\r\ncontent-length: 0\r\n");
        self.is_suppressing
    }

    /// Whether the client has closed its side; if not, registers for a wake-up. hyper does not read while it responds.
    fn is_peer_closed(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(tcp) = self.socket.tcp() else { return false };
        if !std::mem::replace(&mut self.has_keepalive, true) {
            let probes = TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL);
            // If this fails, a vanished host is noticed at the next write.
            let _ = SockRef::from(&*tcp).set_tcp_keepalive(&probes);
        }
        match tcp.poll_peek(cx, &mut ReadBuf::new(&mut [0])) {
            Poll::Pending => false,
            Poll::Ready(Ok(0) | Err(_)) => true,
            // The EOF would be behind unread bytes.
            Poll::Ready(Ok(_)) => {
                self.connection.needs_wake.store(true, Relaxed);
                let readiness = tcp.ready(Interest::READABLE).now_or_never();
                matches!(readiness, Some(Ok(ready)) if ready.is_read_closed())
            }
        }
    }
}

impl Drop for TrackedSocket {
    fn drop(&mut self) {
        if self.connection.close_mode() == CloseMode::Abort
            && !self.is_finished
            && let Some(tcp) = self.socket.tcp()
        {
            // Otherwise the kernel would keep trying to send what the client does not read. An error is harmless.
            let _ = tcp.set_zero_linger();
        }
    }
}

impl AsyncRead for TrackedSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> IoPoll<()> {
        if !self.connection.may_receive() {
            return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
        }
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.socket).poll_read(cx, buf);
        let bytes = buf.filled().len() - before;
        self.connection.received(bytes);
        self.stats.record_bytes(bytes);
        polled
    }
}

impl AsyncWrite for TrackedSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> IoPoll<usize> {
        let polled = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.sent(polled)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[IoSlice<'_>]) -> IoPoll<usize> {
        if let [only] = bufs
            && self.suppress(only)
        {
            return Poll::Ready(Ok(only.len()));
        }
        let polled = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.sent(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        let flushed = self.poll_flush_tls(cx)?;
        if flushed.is_ready() {
            self.connection.flushed();
        }
        // hyper flushes whenever its task runs.
        if self.connection.is_long_lived() && self.is_peer_closed(cx) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        flushed.map(Ok)
    }

    /// Shuts down the sending side, then drains a client that is still sending, so that it receives its response.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        if self.is_suppressing {
            return Poll::Ready(Ok(()));
        }
        if self.connection.phase() != ConnPhase::Lingering {
            ready!(self.poll_flush_tls(cx))?;
            ready!(Pin::new(&mut self.socket).poll_shutdown(cx))?;
            if !self.connection.should_linger() {
                return Poll::Ready(Ok(()));
            }
            self.connection.enter(ConnPhase::Lingering);
        }
        let mut space = [MaybeUninit::uninit(); UNMETERED_BYTES];
        while self.connection.close_mode() < CloseMode::Graceful {
            let mut scrap = ReadBuf::uninit(&mut space);
            ready!(self.socket.transport().poll_read(cx, &mut scrap))?;
            if scrap.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_client_is_kept_above_the_minimum_transfer_rate() {
        for (phase, enough) in [
            (ConnPhase::Receiving, 64 << 10),
            (ConnPhase::Responding, 64 << 10),
            (ConnPhase::Streaming, 8 << 20),
            (ConnPhase::Watching, 64 << 10),
        ] {
            for (bytes, mode) in [(enough, CloseMode::KeepOpen), (enough - 1, CloseMode::Abort)] {
                let connection = crate::http::tests::connection();
                connection.enter(phase);
                connection.blocked.store(true, Relaxed);
                for _ in 0..30 {
                    connection.tick();
                }
                assert_eq!(connection.close_mode(), CloseMode::KeepOpen, "{phase:?}");
                connection.transferred.store(bytes, Relaxed);
                connection.tick();
                assert_eq!(connection.close_mode(), mode, "{phase:?}, {bytes} bytes");
            }
        }
    }
}
