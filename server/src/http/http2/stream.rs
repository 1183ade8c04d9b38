//! What a stream holds, until `h2` has written the last of its answer. That may be long after its task has ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Poll};

use axum::http::Request;
use bytes::{Buf, Bytes};
use futures_util::task::AtomicWaker;
use tokio::sync::SetOnce;

use crate::http::account::{Account, Claim, SMALL_BYTES, Use};
use crate::http::call::Call;

/// The price of a stream without its head: a task, and buffers for both directions.
const STREAM_BYTES: usize = 16 << 10;
/// What a header or a piece of an answer needs beside its bytes.
const ENTRY_BYTES: usize = 128;

/// What the streams of a connection share.
#[derive(Debug)]
pub(super) struct Streams {
    pub(super) account: Arc<Account>,
    /// Set when the connection is to end.
    pub(super) ending: SetOnce<()>,
    /// How many there are that end by themselves.
    brief: AtomicUsize,
    lasting: AtomicUsize,
}

impl Streams {
    pub(super) fn new(account: Arc<Account>) -> Arc<Self> {
        Arc::new(Self { account, ending: SetOnce::new(), brief: 0.into(), lasting: 0.into() })
    }

    /// `None` if there is no room for another one.
    pub(super) fn open<B>(self: &Arc<Self>, call: Call, request: &Request<B>) -> Option<Arc<Stream>> {
        let headers = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len() + ENTRY_BYTES);
        let path = request.uri().path_and_query().map_or(0, |path| path.as_str().len());
        let host = request.uri().authority().map_or(0, |host| host.as_str().len());
        let claim = self.account.claim(Use::Streams, STREAM_BYTES + host + path + headers.sum::<usize>())?;
        self.like(call).fetch_add(1, SeqCst);
        Some(Arc::new(Stream {
            all: self.clone(),
            call,
            unsent: 0.into(),
            sent: 0.into(),
            task: AtomicWaker::new(),
            _claim: claim,
        }))
    }

    pub(super) fn count(&self) -> usize {
        self.brief.load(SeqCst) + self.lasting.load(SeqCst)
    }

    /// Whether all that end by themselves have ended.
    pub(super) fn are_answered(&self) -> bool {
        self.brief.load(SeqCst) == 0
    }

    fn like(&self, call: Call) -> &AtomicUsize {
        if call.lasts { &self.lasting } else { &self.brief }
    }
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) all: Arc<Streams>,
    pub(super) call: Call,
    /// The weight of its pieces.
    unsent: AtomicUsize,
    sent: AtomicUsize,
    task: AtomicWaker,
    _claim: Claim,
}

impl Stream {
    pub(super) fn piece(self: &Arc<Self>, bytes: Bytes, claim: Option<Arc<Claim>>) -> Piece {
        let weight = bytes.len() + ENTRY_BYTES;
        self.unsent.fetch_add(weight, SeqCst);
        Piece { bytes, weight, stream: self.clone(), _claim: claim }
    }

    /// How much of the answer was written since the last call.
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

impl Drop for Stream {
    fn drop(&mut self) {
        self.all.like(self.call).fetch_sub(1, SeqCst);
    }
}

/// A part of an answer, while `h2` has it. It is in memory as a whole until its last byte is written.
#[derive(Debug)]
pub(super) struct Piece {
    bytes: Bytes,
    weight: usize,
    stream: Arc<Stream>,
    /// Shared by the slices of one buffer, each of which keeps all of it in memory.
    _claim: Option<Arc<Claim>>,
}

impl Buf for Piece {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, bytes: usize) {
        self.bytes.advance(bytes);
        self.stream.sent.fetch_add(bytes, SeqCst);
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.stream.unsent.fetch_sub(self.weight, SeqCst);
        self.stream.task.wake();
    }
}
