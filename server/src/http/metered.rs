//! The body of a request whose messages count in an [`Account`], and must arrive in time.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::HttpBody;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::account::{Account, Claim, SMALL_BYTES, Use};
use super::call::{Call, Interface};
use super::framing::Framing;
use crate::rest::problem::Unread;

/// In this time a message must be complete, or [`PROGRESS_BYTES`] more of it must arrive.
const ARRIVES_WITHIN: Duration = Duration::from_secs(30);
const PROGRESS_BYTES: usize = 512 << 10;
const TOO_SLOW: &str = "the rest of the request has not arrived within 30 s; send it again";

/// What a body has claimed. It may be kept longer than the body, as the message is.
pub(super) type Claimed = Arc<Mutex<Option<Claim>>>;

/// See the [module](self).
pub(super) struct Metered<B> {
    body: B,
    call: Call,
    framing: Framing,
    account: Arc<Account>,
    claimed: Claimed,
    /// Messages up to this length need no further claim.
    allowed: usize,
    /// Only a request that the node has to wait for gets a timer.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Bytes that have arrived since the deadline was last put off.
    moved: usize,
}

impl<B: HttpBody> Metered<B> {
    pub(super) fn new(body: B, call: Call, account: Arc<Account>, claimed: Claimed) -> Self {
        let framing = Framing::new(call, usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX));
        Self { body, call, framing, account, claimed, allowed: SMALL_BYTES, deadline: None, moved: 0 }
    }

    fn count(&mut self, piece: &[u8]) -> Result<(), BoxError> {
        self.framing.feed(piece);
        self.moved += piece.len();
        if self.moved >= PROGRESS_BYTES || self.may_pause() {
            (self.moved, self.deadline) = (0, None);
        }
        if self.framing.longest() > self.allowed {
            let mut claimed = self.claimed.lock().unwrap_or_else(PoisonError::into_inner);
            *claimed = None;
            let claim = self.account.claim(Use::Requests, self.framing.longest());
            *claimed = Some(claim.ok_or_else(|| self.call.body_error(Unread::Overloaded))?);
            self.allowed = self.framing.longest();
        }
        Ok(())
    }

    fn may_pause(&self) -> bool {
        self.call.is_duplex && self.framing.is_between_messages()
    }

    fn poll_overdue(&mut self, cx: &mut Context<'_>) -> Poll<BoxError> {
        if self.may_pause() {
            return Poll::Pending;
        }
        ready!(self.deadline.get_or_insert_with(|| Box::pin(sleep(ARRIVES_WITHIN))).as_mut().poll(cx));
        Poll::Ready(match self.call.interface {
            Interface::Grpc | Interface::Gateway => Status::unavailable(format!("etcdserver: {TOO_SLOW}")).into(),
            Interface::Rest => TOO_SLOW.into(),
        })
    }
}

impl<B: HttpBody<Data = Bytes, Error = BoxError> + Unpin> HttpBody for Metered<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx)? else {
            return self.poll_overdue(cx).map(|error| Some(Err(error)));
        };
        if let Some(piece) = frame.as_ref().and_then(Frame::data_ref) {
            self.count(piece)?;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
