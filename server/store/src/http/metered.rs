//! A request body whose messages are charged to a [`MemoryBudget`], and must arrive in time.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::HttpBody;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use quorate::inside::lock;
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::call::{ApiKind, CallInfo};
use super::framing::MessageFraming;
use super::memory_budget::{BudgetKind, Charge, MemoryBudget, SMALL_BYTES};
use crate::api::problem::BodyReadError;

/// Within this time a message must be complete, or [`PROGRESS_BYTES`] more of it must arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const PROGRESS_BYTES: usize = 512 << 10;
const TOO_SLOW: &str = "the rest of the request has not arrived within 30 s; send it again";

/// A body's charge. Like the message, it may outlive the body.
pub(super) type SharedCharge = Arc<Mutex<Option<Charge>>>;

pub(super) struct MeteredBody<B> {
    body: B,
    call: CallInfo,
    framing: MessageFraming,
    budget: Arc<MemoryBudget>,
    charged: SharedCharge,
    /// Messages up to this length need no further charge.
    allowed: usize,
    /// Only a request that the node has to wait for gets a timer.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Bytes received since the deadline was last extended.
    received: usize,
}

impl<B: HttpBody> MeteredBody<B> {
    pub(super) fn new(body: B, call: CallInfo, budget: Arc<MemoryBudget>, charged: SharedCharge) -> Self {
        let framing = MessageFraming::new(call, usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX));
        Self { body, call, framing, budget, charged, allowed: SMALL_BYTES, deadline: None, received: 0 }
    }

    fn count(&mut self, chunk: &[u8]) -> Result<(), BoxError> {
        self.framing.feed(chunk);
        self.received += chunk.len();
        if self.received >= PROGRESS_BYTES || self.may_pause() {
            self.received = 0;
            self.deadline = None;
        }
        if self.framing.longest() > self.allowed {
            let mut charged = lock(&self.charged);
            *charged = None;
            let charge = self.budget.try_charge(BudgetKind::Requests, self.framing.longest());
            *charged = Some(charge.ok_or_else(|| self.call.body_error(BodyReadError::Overloaded))?);
            self.allowed = self.framing.longest();
        }
        Ok(())
    }

    fn may_pause(&self) -> bool {
        self.call.is_duplex && self.framing.is_between_messages()
    }

    fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<BoxError> {
        if self.may_pause() {
            return Poll::Pending;
        }
        ready!(self.deadline.get_or_insert_with(|| Box::pin(sleep(READ_TIMEOUT))).as_mut().poll(cx));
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
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx)? else {
            return self.poll_timeout(cx).map(|error| Some(Err(error)));
        };
        if let Some(chunk) = frame.as_ref().and_then(Frame::data_ref) {
            self.count(chunk)?;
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
