//! The socket as `h2` sees it. A connection works in batches: it reads a limited amount, then writes all ready output.
//!
//! By itself, `h2` reads all available input before it yields a request, and makes a system call for most responses.

use std::io::{ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use quorate::inside::lock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::authority::AuthorityRewriter;
use super::frames::FrameScanner;
use super::windows::{WindowUpdates, narrow_initial_window};
use crate::http::socket::{ClientSocket, IoPoll};
use crate::observability::request_log::ConnectionCounters;

/// The most bytes or frames read in a batch. `h2` retains capacity for as many frames as ever waited in it.
const READ_BYTES_MAX: usize = 32 << 10;
const READ_FRAMES_MAX: usize = 128;
/// While writes are blocked, a client earns one frame of credit per this many bytes read, up to a maximum. So renewals,
/// pings and cancellations get through, but a client that reads nothing causes no more responses or rejections.
const BYTES_PER_FRAME: usize = 256;
const CREDIT_FRAMES_MAX: usize = 512;
/// This many bytes are written without waiting for the end of the batch.
const WRITE_BUFFER_BYTES: usize = 48 << 10;

/// Only the connection's task takes the lock, directly and through `h2`.
pub(super) struct BatchedIo(Mutex<BatchedIoState>);

struct BatchedIoState {
    socket: ClientSocket,
    stats: Arc<ConnectionCounters>,
    /// `None` once the client is known not to need it.
    rewriter: Option<AuthorityRewriter>,
    write_buf: Vec<u8>,
    windows: Arc<WindowUpdates>,
    has_written_preface: bool,
    /// The bytes read in this batch, and how many frames may still be read.
    read: usize,
    frames_left: usize,
    credit_bytes: usize,
    frames: FrameScanner,
    /// Input received after the last frame that was allowed.
    read_ahead: Bytes,
    has_received: bool,
}

impl BatchedIo {
    pub(super) fn new(socket: ClientSocket, stats: Arc<ConnectionCounters>, windows: Arc<WindowUpdates>) -> Self {
        Self(Mutex::new(BatchedIoState {
            socket,
            stats,
            rewriter: Some(AuthorityRewriter::new()),
            write_buf: Vec::new(),
            windows,
            has_written_preface: false,
            read: 0,
            frames_left: READ_FRAMES_MAX,
            credit_bytes: CREDIT_FRAMES_MAX * BYTES_PER_FRAME,
            frames: FrameScanner::new(),
            read_ahead: Bytes::new(),
            has_received: false,
        }))
    }

    pub(super) fn start_batch(&self) {
        let mut state = lock(&self.0);
        state.read = 0;
        state.frames_left = READ_FRAMES_MAX;
    }

    pub(super) fn frames_in_batch(&self) -> usize {
        READ_FRAMES_MAX - lock(&self.0).frames_left
    }

    /// Writes the buffered output.
    pub(super) fn poll_send(&self, cx: &mut Context<'_>) -> IoPoll<()> {
        let mut state = lock(&self.0);
        let was_full = state.write_buf.len() >= WRITE_BUFFER_BYTES;
        let sent = state.poll_write_below(1, cx);
        if was_full && state.write_buf.len() < WRITE_BUFFER_BYTES {
            // `h2` may be waiting for this capacity.
            cx.waker().wake_by_ref();
        }
        ready!(sent)?;
        Pin::new(&mut state.socket).poll_flush(cx)
    }

    pub(super) fn has_buffered(&self) -> bool {
        !lock(&self.0).write_buf.is_empty()
    }

    /// Whether the client has sent anything since the last call.
    pub(super) fn take_received(&self) -> bool {
        std::mem::take(&mut lock(&self.0).has_received)
    }
}

impl BatchedIoState {
    fn poll_receive(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> IoPoll<()> {
        self.rewriter.take_if(|rewriter| rewriter.is_done());
        let Some(rewriter) = &mut self.rewriter else { return Pin::new(&mut self.socket).poll_read(cx, buf) };
        while !rewriter.read_into(buf) {
            let mut arrived = [0; 4096];
            let mut arrived = ReadBuf::new(&mut arrived);
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut arrived))?;
            if arrived.filled().is_empty() {
                break;
            }
            rewriter.push(arrived.filled());
        }
        Poll::Ready(Ok(()))
    }

    /// Reads up to the start of the first frame beyond `allowed`, which must be at least 1.
    fn poll_frames(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>, allowed: &mut usize) -> IoPoll<()> {
        if !self.read_ahead.is_empty() {
            let passed = self.frames.scan(&self.read_ahead[..self.read_ahead.len().min(buf.remaining())], allowed);
            buf.put_slice(&self.read_ahead[..passed]);
            self.read_ahead.advance(passed);
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        ready!(self.poll_receive(cx, buf))?;
        let end = before + self.frames.scan(&buf.filled()[before..], allowed);
        self.read_ahead = Bytes::copy_from_slice(&buf.filled()[end..]);
        buf.set_filled(end);
        Poll::Ready(Ok(()))
    }

    /// Writes until fewer than `bytes` are buffered.
    fn poll_write_below(&mut self, bytes: usize, cx: &mut Context<'_>) -> IoPoll<()> {
        while self.write_buf.len() >= bytes {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.write_buf))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => {
                    self.stats.record_bytes(self.write_buf.drain(..written).len());
                    self.credit_bytes = (self.credit_bytes + written).min(CREDIT_FRAMES_MAX * BYTES_PER_FRAME);
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for &BatchedIo {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> IoPoll<()> {
        let mut state = lock(&self.0);
        let is_blocked = state.poll_write_below(WRITE_BUFFER_BYTES, cx)?.is_pending();
        if state.read >= READ_BYTES_MAX || state.frames_left == 0 {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let allowed =
            if is_blocked { state.frames_left.min(state.credit_bytes / BYTES_PER_FRAME) } else { state.frames_left };
        if allowed == 0 {
            return Poll::Pending;
        }
        let before = buf.filled().len();
        let mut left = allowed;
        ready!(state.poll_frames(cx, buf, &mut left))?;
        state.frames_left -= allowed - left;
        state.credit_bytes -= if is_blocked { (allowed - left) * BYTES_PER_FRAME } else { 0 };
        state.read += buf.filled().len() - before;
        state.stats.record_bytes(buf.filled().len() - before);
        state.has_received = true;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for &BatchedIo {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> IoPoll<usize> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[IoSlice<'_>]) -> IoPoll<usize> {
        let mut state = lock(&self.0);
        ready!(state.poll_write_below(WRITE_BUFFER_BYTES, cx))?;
        let before = state.write_buf.len();
        for buf in bufs {
            let free_bytes = WRITE_BUFFER_BYTES - state.write_buf.len();
            state.write_buf.extend_from_slice(&buf[..buf.len().min(free_bytes)]);
        }
        Poll::Ready(Ok(state.write_buf.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// `h2` flushes only between frames, and first after its preface. The output is sent at the end of the batch.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> IoPoll<()> {
        let state = &mut *lock(&self.0);
        if !std::mem::replace(&mut state.has_written_preface, true) {
            narrow_initial_window(&mut state.write_buf);
        }
        state.windows.write(&mut state.write_buf);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll<()> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut lock(&self.0).socket).poll_shutdown(cx)
    }
}
