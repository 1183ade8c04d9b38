//! The state of a connection, and the stream that keeps it up to date.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::task::AtomicWaker;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};

use super::account::{Account, Totals};
use super::socket::Socket;
use super::source::Source;
use crate::recorder::Visitor;

/// Memory that a request and its answer may use without the budget: about as much as the buffers of each connection.
const BYTES_FREE: usize = 16 << 10;
/// At least this much is taken from the budget at once, so that a body that arrives in small pieces takes from it rarely.
const BYTES_STEP: usize = 64 << 10;
/// A client that has kept the node waiting for this many seconds in the middle of a request may lose its place to others.
const STALLED: u32 = 5;
/// For how many [last looks](Connection::look_last) a connection stays open without a request, or after its last answer. A client
/// that is busy sends its next request within this time.
const LAST_LOOKS_MAX: u32 = 50;
/// The same if the client had been quiet for more than a second: long enough for a request that is on its way.
const LAST_LOOKS_QUIET: u32 = 5;
/// While a request lasts, the system asks so often whether the host of a silent client is still there.
const PROBES_EVERY: Duration = Duration::from_secs(15);

/// What happens on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Nothing of the next request has arrived.
    Idle,
    /// A request is arriving.
    Receiving,
    /// The request has arrived, and the answer is not ready.
    Working,
    /// An answer that is complete in memory is being sent.
    Answering,
    /// An answer is generated while it is sent: a snapshot, for which the store keeps its old state.
    Streaming,
    /// An answer has no end, and may be silent for hours: a watch.
    Following,
    /// The answer is sent. What the client still sends is discarded. If the node closed the socket now, the client's system could
    /// discard the answer.
    Lingering,
}

impl Phase {
    const ALL: [Self; 7] = [
        Self::Idle,
        Self::Receiving,
        Self::Working,
        Self::Answering,
        Self::Streaming,
        Self::Following,
        Self::Lingering,
    ];

    /// How many seconds the node waits for the client. After this many bytes were transferred, it waits as long again.
    const fn patience(self) -> (u32, usize) {
        match self {
            Self::Idle => (120, usize::MAX),
            Self::Receiving | Self::Answering => (30, 512 << 10),
            Self::Streaming => (30, 8 << 20),
            Self::Following => (30, 64 << 10),
            Self::Lingering => (30, usize::MAX),
            Self::Working => (u32::MAX, usize::MAX),
        }
    }
}

/// What the server wants a connection to do. Each instruction goes further than the one before, and none is taken back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Instruction {
    Stay,
    /// Close after the next answer, which says so.
    Last,
    /// The same, and wait no longer for the body of a request.
    Refuse,
    /// Close after the answer to the request under way, or now if there is none.
    Finish,
    /// Close now.
    Cut,
}

impl Instruction {
    const ALL: [Self; 5] = [Self::Stay, Self::Last, Self::Refuse, Self::Finish, Self::Cut];
}

/// The state of a connection, for the task that checks all of them. The connection's own task writes nearly all of it. The
/// numbers need not be exact or consistent with each other, so they are independent and relaxed.
#[derive(Debug)]
pub(super) struct Connection {
    phase: AtomicU8,
    /// How many seconds the node has waited for the client in this phase.
    waited: AtomicU32,
    /// Bytes that were transferred in this time.
    moved: AtomicUsize,
    /// How many last looks there were in this phase.
    last_looks: AtomicU32,
    /// Whether the client does not read what is written.
    blocked: AtomicBool,
    /// Whether there was a request on this connection.
    used: AtomicBool,
    /// Whether the head of a request is arriving.
    is_in_head: AtomicBool,
    /// Whether the request was answered without its whole body.
    unread: AtomicBool,
    /// Whether the request lasts until its client goes.
    lasts: AtomicBool,
    /// Whether the socket will not wake the task when that client goes.
    must_look: AtomicBool,
    account: Arc<Account>,
    source: Arc<Source>,
    instruction: AtomicU8,
    task: AtomicWaker,
}

impl Connection {
    pub(super) fn new(all: Arc<Totals>, source: Arc<Source>) -> Self {
        Self {
            phase: AtomicU8::new(Phase::Idle as u8),
            waited: AtomicU32::default(),
            moved: AtomicUsize::default(),
            last_looks: AtomicU32::default(),
            blocked: AtomicBool::default(),
            used: AtomicBool::default(),
            unread: AtomicBool::default(),
            is_in_head: AtomicBool::default(),
            lasts: AtomicBool::default(),
            must_look: AtomicBool::default(),
            account: Account::new(all, source.held.clone()),
            source,
            instruction: AtomicU8::new(Instruction::Stay as u8),
            task: AtomicWaker::new(),
        }
    }

    pub(super) fn account(&self) -> &Arc<Account> {
        &self.account
    }

    pub(super) fn source(&self) -> &Source {
        &self.source
    }

    pub(super) fn set_lasting(&self, lasts: bool) {
        self.lasts.store(lasts, Relaxed);
    }

    /// Whether only the client's going would end what the node does for it.
    fn is_lasting(&self) -> bool {
        self.lasts.load(Relaxed) && matches!(self.phase(), Phase::Working | Phase::Following)
    }

    pub(super) fn phase(&self) -> Phase {
        Phase::ALL[usize::from(self.phase.load(Relaxed))]
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.phase.store(phase as u8, Relaxed);
        self.waited.store(0, Relaxed);
        self.moved.store(0, Relaxed);
        self.last_looks.store(0, Relaxed);
        self.blocked.store(false, Relaxed);
    }

    /// The head of a request has arrived.
    pub(super) fn request(&self, has_body: bool) {
        self.used.store(true, Relaxed);
        self.is_in_head.store(false, Relaxed);
        self.unread.store(false, Relaxed);
        self.enter(if has_body { Phase::Receiving } else { Phase::Working });
    }

    /// The rest of the request's body will not be read.
    pub(super) fn leave_unread(&self) {
        self.unread.store(true, Relaxed);
        self.arrived();
    }

    /// No more of the request is waited for. Its answer may have begun before.
    pub(super) fn arrived(&self) {
        if self.phase() == Phase::Receiving {
            self.enter(Phase::Working);
        }
    }

    pub(super) fn is_unread(&self) -> bool {
        self.unread.load(Relaxed)
    }

    /// Whether the node may hold this many bytes for this connection. They are reserved until [`Connection::release`].
    pub(super) fn hold(&self, bytes: usize) -> bool {
        let held = self.account.reserved();
        bytes <= held.max(BYTES_FREE) || self.account.reserve((bytes - held).saturating_add(BYTES_STEP))
    }

    pub(super) fn release(&self) {
        self.account.release();
    }

    /// Called once a second: ends the connection if the node has waited too long for its client.
    pub(super) fn look(&self) {
        if self.must_look.swap(false, Relaxed) {
            self.task.wake();
        }
        let phase = self.phase();
        let (seconds, bytes) = phase.patience();
        if self.moved.load(Relaxed) >= bytes {
            self.moved.store(0, Relaxed);
            self.waited.store(0, Relaxed);
        }
        let waits = match phase {
            Phase::Idle | Phase::Receiving | Phase::Lingering => true,
            Phase::Working => false,
            Phase::Answering | Phase::Streaming | Phase::Following => self.blocked.load(Relaxed),
        };
        // If the connection was asked to finish, other clients wait for its end.
        let seconds = if self.instruction() == Instruction::Stay { seconds } else { seconds.min(STALLED) };
        if waits && self.waited.fetch_add(1, Relaxed) >= seconds {
            match self.instruction() {
                // The client gets an answer first.
                Instruction::Last if phase == Phase::Receiving => self.ask(Instruction::Refuse),
                _ => self.leave(),
            }
        }
    }

    /// Called every few milliseconds while the server stops. Each client gets the answers to what it has sent and to what it is
    /// about to send. If `is_late`, requests that are still arriving are refused.
    pub(super) fn look_last(&self, is_late: bool) {
        self.ask(if is_late { Instruction::Refuse } else { Instruction::Last });
        let looks_max = match self.phase() {
            Phase::Idle if self.waited.load(Relaxed) > 1 => LAST_LOOKS_QUIET,
            Phase::Idle | Phase::Lingering => LAST_LOOKS_MAX,
            Phase::Following if self.blocked.load(Relaxed) => return self.ask(Instruction::Cut),
            _ => return,
        };
        if self.last_looks.fetch_add(1, Relaxed) >= looks_max {
            self.ask(Instruction::Finish);
        }
    }

    /// The connection with the highest value loses its place first: the one whose client has kept the node waiting longest. If
    /// there is none, one that never had a request, and then one whose request has arrived, since the answer will say that the
    /// connection closes.
    pub(super) fn idleness(&self) -> (u32, bool, bool) {
        (self.waited.load(Relaxed), !self.used.load(Relaxed), self.phase() == Phase::Working)
    }

    /// Closes the connection: at once if its client has stalled, else between two requests.
    pub(super) fn leave(&self) {
        let is_busy = self.phase() != Phase::Idle || self.blocked.load(Relaxed);
        let stalled = is_busy && self.waited.load(Relaxed) >= STALLED;
        self.ask(if stalled { Instruction::Cut } else { Instruction::Finish });
    }

    /// Others wait for the place of a connection that was asked to finish: closes it, unless the node is about to answer.
    pub(super) fn hurry(&self) {
        if self.instruction() == Instruction::Finish && (self.phase() != Phase::Working || self.is_lasting()) {
            self.ask(Instruction::Cut);
        }
    }

    pub(super) fn ask(&self, instruction: Instruction) {
        if self.instruction.fetch_max(instruction as u8, Relaxed) < instruction as u8 {
            // The wake-up orders the store before all that the task does next.
            self.task.wake();
        }
    }

    pub(super) fn instruction(&self) -> Instruction {
        Instruction::ALL[usize::from(self.instruction.load(Relaxed))]
    }

    /// Whether to close now: no request is under way, and none is waited for.
    pub(super) fn is_over(&self) -> bool {
        self.instruction() == Instruction::Finish && self.phase() == Phase::Idle
    }

    /// The result of `work`, which comes before the first request; `None` if the connection is to end first.
    pub(super) async fn unless_over<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let polled = poll_fn(|cx| {
            self.register(cx.waker());
            if self.instruction() >= Instruction::Finish {
                return Poll::Ready(None);
            }
            work.as_mut().poll(cx).map(Some)
        });
        polled.await
    }

    /// Sets the task that is woken by [`Connection::ask`].
    pub(super) fn register(&self, task: &Waker) {
        self.task.register(task);
    }

    /// Whether more may be read. A long head needs room in the budget, as a body does.
    fn may_receive(&self) -> bool {
        !self.is_in_head.load(Relaxed) || self.hold(self.moved.load(Relaxed))
    }

    fn received(&self, bytes: usize) {
        if bytes > 0 && self.phase() == Phase::Idle {
            self.enter(Phase::Receiving);
            self.is_in_head.store(true, Relaxed);
        }
        self.moved.fetch_add(bytes, Relaxed);
    }

    /// Whether to discard what the client still sends after the last answer. If the node closed the socket at once, the client's
    /// system could discard the answer. A client that did not know that the connection ends may have sent more requests.
    fn lingers(&self) -> bool {
        self.is_unread()
            || self.phase() == Phase::Receiving
            || matches!(self.instruction(), Instruction::Last | Instruction::Refuse)
    }

    fn sent(&self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        self.blocked.store(polled.is_pending(), Relaxed);
        if let Poll::Ready(Ok(bytes)) = polled {
            self.moved.fetch_add(bytes, Relaxed);
        }
        polled
    }

    /// Everything is written.
    fn flushed(&self) {
        if self.phase() == Phase::Answering {
            self.release();
            self.enter(Phase::Idle);
        }
    }
}

/// A client's socket, which reports to its [`Connection`] what is transferred.
#[derive(Debug)]
pub(super) struct Stream {
    socket: Socket,
    connection: Arc<Connection>,
    visitor: Arc<Visitor>,
    is_probed: bool,
    /// Whether hyper has written an answer of its own, which was not sent.
    withholds: bool,
}

impl Stream {
    pub(super) fn new(socket: Socket, connection: Arc<Connection>, visitor: Arc<Visitor>) -> Self {
        Self { socket, connection, visitor, is_probed: false, withholds: false }
    }

    fn sent(&self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = polled {
            self.visitor.moved(bytes);
        }
        self.connection.sent(polled)
    }

    /// Sends what TLS still has.
    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.socket).poll_flush(cx);
        self.connection.blocked.store(polled.is_pending(), Relaxed);
        polled
    }

    /// Whether an answer was withheld. If so, the caller sends another one, while the client may still be sending.
    pub(super) fn end_withholding(&mut self) -> bool {
        if self.withholds {
            self.connection.leave_unread();
            self.connection.enter(Phase::Streaming);
        }
        std::mem::take(&mut self.withholds)
    }

    /// Whether these bytes are hyper's answer to a head that it cannot parse. Every error of the router has a body.
    fn withhold(&mut self, bytes: &[u8]) -> bool {
        self.withholds = matches!(self.connection.phase(), Phase::Idle | Phase::Receiving)
            && matches!(bytes, [b'H', b'T', b'T', b'P', b'/', _, _, _, b' ', b'4', .., b'\r', b'\n', b'\r', b'\n'])
            && String::from_utf8_lossy(bytes).contains("\r\ncontent-length: 0\r\n");
        self.withholds
    }

    /// Whether the client has closed its side; if not, the task is woken when it does. hyper does not read while it answers.
    fn is_deserted(&mut self, cx: &mut Context<'_>) -> bool {
        if !std::mem::replace(&mut self.is_probed, true) {
            let probes = TcpKeepalive::new().with_time(PROBES_EVERY).with_interval(PROBES_EVERY);
            // If this fails, a host that has vanished is noticed at the next write.
            let _ = SockRef::from(&*self.socket.tcp()).set_tcp_keepalive(&probes);
        }
        match self.socket.tcp().poll_peek(cx, &mut ReadBuf::new(&mut [0])) {
            Poll::Pending => false,
            Poll::Ready(Ok(0) | Err(_)) => true,
            // The end would be behind bytes that are not read yet.
            Poll::Ready(Ok(_)) => {
                self.connection.must_look.store(true, Relaxed);
                matches!(self.socket.tcp().ready(Interest::READABLE).now_or_never(), Some(Ok(ready)) if ready.is_read_closed())
            }
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if self.connection.instruction() == Instruction::Cut {
            // Otherwise the system would keep trying to send what the client does not read. An error is harmless.
            let _ = self.socket.tcp().set_zero_linger();
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.connection.may_receive() {
            return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
        }
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.socket).poll_read(cx, buf);
        let bytes = buf.filled().len() - before;
        self.connection.received(bytes);
        self.visitor.moved(bytes);
        polled
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.sent(polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [only] = bufs
            && self.withhold(only)
        {
            return Poll::Ready(Ok(only.len()));
        }
        let polled = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.sent(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = self.poll_unsent(cx)?;
        if flushed.is_ready() {
            self.connection.flushed();
        }
        // hyper flushes whenever its task runs.
        if self.connection.is_lasting() && self.is_deserted(cx) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        flushed.map(Ok)
    }

    /// Shuts down the sending side. If the client is still sending, reads until it has finished, so that it gets its answer.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.withholds {
            return Poll::Ready(Ok(()));
        }
        if self.connection.phase() != Phase::Lingering {
            ready!(self.poll_unsent(cx))?;
            ready!(Pin::new(&mut self.socket).poll_shutdown(cx))?;
            if !self.connection.lingers() {
                return Poll::Ready(Ok(()));
            }
            self.connection.enter(Phase::Lingering);
        }
        let mut space = [MaybeUninit::uninit(); BYTES_FREE];
        while self.connection.instruction() < Instruction::Finish {
            let mut scrap = ReadBuf::uninit(&mut space);
            ready!(Pin::new(self.socket.tcp()).poll_read(cx, &mut scrap))?;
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
    fn a_slow_client_stays_if_it_moves_enough_in_30_seconds() {
        for (phase, enough) in [
            (Phase::Receiving, 512 << 10),
            (Phase::Answering, 512 << 10),
            (Phase::Streaming, 8 << 20),
            (Phase::Following, 64 << 10),
        ] {
            for (bytes, instruction) in [(enough, Instruction::Stay), (enough - 1, Instruction::Cut)] {
                let connection = Connection::new(Arc::default(), Arc::default());
                connection.enter(phase);
                connection.blocked.store(true, Relaxed);
                (0..30).for_each(|_| connection.look());
                assert_eq!(connection.instruction(), Instruction::Stay, "{phase:?}");
                connection.moved.store(bytes, Relaxed);
                connection.look();
                assert_eq!(connection.instruction(), instruction, "{phase:?}, {bytes} bytes");
            }
        }
    }
}
