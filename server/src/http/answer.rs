//! One request and its answer: checks that the request is allowed, and limits the memory for both.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use axum::{BoxError, Error, Router};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, Incoming, SizeHint};

use super::account::{Claim, SMALL_BYTES, Use};
use super::call::{Call, Interface};
use super::connection::{Connection, Instruction, Phase};
use super::hosts::Hosts;
use super::metered::{Claimed, Metered};
use crate::memory::Demand;
use crate::recorder::body_arrived;
use crate::rest::problem::Unread;

/// Returns the answer of the router, or an error if a browser may not send the request, or if too much memory is in use.
pub(super) async fn answer(
    connection: &Arc<Connection>,
    hosts: &Hosts,
    mut router: Router,
    call: Call,
    request: Request<Incoming>,
) -> Result<Response, Infallible> {
    let version = request.version();
    connection.request(!request.body().is_end_stream());
    connection.set_lasting(call.lasts);
    let request = request.map(|body| arriving(connection, call, body));
    let response = match hosts.check(&request) {
        Ok(()) if call.lasts => {
            // A new instruction wakes this task.
            let interrupted =
                poll_fn(|_| if is_interrupted(connection, call) { Poll::Ready(()) } else { Poll::Pending });
            tokio::select! {
                biased;
                () = interrupted => call.refusal(Unread::Stopping),
                response = call.route(&mut router, request) => response,
            }
        }
        Ok(()) => call.route(&mut router, request).await,
        Err(problem) => {
            drop(request);
            call.problem(problem)
        }
    };
    connection.release();
    let (mut response, phase) = leaving(connection, call, response);
    if connection.is_unread() {
        // hyper sees now that the body is not read. It reads the rest if that has arrived, and else says in the answer that
        // it will close the connection.
        tokio::task::yield_now().await;
    }
    if connection.instruction() != Instruction::Stay {
        // hyper closes the connection after this answer. An HTTP/1.0 client would otherwise be told to keep it, too.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        *response.version_mut() = version;
    }
    connection.enter(phase);
    Ok(response)
}

/// Whether a request that has no end of its own must go on elsewhere.
fn is_interrupted(connection: &Connection, call: Call) -> bool {
    call.lasts && connection.instruction() != Instruction::Stay
}

fn arriving(connection: &Arc<Connection>, call: Call, body: Incoming) -> Body {
    if body.is_end_stream() {
        return Body::empty();
    }
    let body = Arriving { body, connection: connection.clone(), call, bytes: 0, is_complete: false };
    match call.is_duplex {
        true => Body::new(Metered::new(body, call, connection.account().clone(), Claimed::default())),
        false => Body::new(body),
    }
}

/// Counts the memory of an answer, and says how it is sent.
fn leaving(connection: &Arc<Connection>, call: Call, response: Response) -> (Response, Phase) {
    let Some(Ok(bytes)) = response.body().size_hint().exact().map(usize::try_from) else {
        let response =
            response.map(|body| Body::new(Leaving { body: Some(body), connection: connection.clone(), call }));
        return (response, if call.lasts { Phase::Following } else { Phase::Streaming });
    };
    let counted = if response.extensions().get::<Demand>().is_some() {
        Some(response)
    } else if call.interface == Interface::Gateway && bytes > SMALL_BYTES {
        connection.account().claim(Use::Answers, bytes).map(|claim| {
            let claim = Arc::new(claim);
            let count = move |frame: Frame<Bytes>| frame.map_data(|bytes| Counted::bytes(bytes, claim.clone()));
            let mut response = response.map(|body| Body::new(body.map_frame(count)));
            response.headers_mut().insert(header::CONTENT_LENGTH, bytes.into());
            response
        })
    } else {
        connection.hold(bytes).then_some(response)
    };
    (counted.unwrap_or_else(|| call.unsent()), Phase::Answering)
}

/// Bytes that count until hyper has written them.
struct Counted {
    bytes: Bytes,
    _claim: Arc<Claim>,
}

impl Counted {
    fn bytes(bytes: Bytes, claim: Arc<Claim>) -> Bytes {
        Bytes::from_owner(Self { bytes, _claim: claim })
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The body of a request. It is read only when the budget has room for it.
struct Arriving {
    body: Incoming,
    connection: Arc<Connection>,
    /// How many bytes have arrived.
    bytes: usize,
    call: Call,
    is_complete: bool,
}

impl HttpBody for Arriving {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.connection.instruction() == Instruction::Refuse {
            return Poll::Ready(Some(Err(self.call.body_error(Unread::Stopping))));
        }
        let announced = usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX);
        // A series of messages is metered instead.
        if !self.call.is_duplex && !self.connection.hold(self.bytes.saturating_add(announced)) {
            return Poll::Ready(Some(Err(self.call.body_error(Unread::Overloaded))));
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame {
            self.bytes += frame.data_ref().map_or(0, Bytes::len);
        }
        if frame.is_none() || self.body.is_end_stream() {
            self.is_complete = true;
            self.connection.arrived();
            body_arrived();
        }
        Poll::Ready(frame.map(|frame| frame.map_err(BoxError::from)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        if !self.is_complete {
            self.connection.leave_unread();
        }
    }
}

/// An answer that is generated while the client reads it.
struct Leaving {
    /// `None` when it was broken off.
    body: Option<Body>,
    connection: Arc<Connection>,
    call: Call,
}

impl Leaving {
    fn count(&mut self, frame: Frame<Bytes>) -> Result<Frame<Bytes>, Error> {
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        if bytes <= SMALL_BYTES || self.call.renews {
            return Ok(frame);
        }
        match self.connection.account().overdraw(Use::Answers, bytes) {
            Some(claim) => Ok(frame.map_data(|bytes| Counted::bytes(bytes, Arc::new(claim)))),
            None => self.break_off(Unread::Overloaded),
        }
    }

    fn break_off(&mut self, why: Unread) -> Result<Frame<Bytes>, Error> {
        self.body = None;
        self.connection.ask(Instruction::Finish);
        self.call.last_frame(why).ok_or_else(|| Error::new(why))
    }
}

impl Drop for Leaving {
    fn drop(&mut self) {
        self.connection.enter(Phase::Answering);
    }
}

impl HttpBody for Leaving {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let is_interrupted = is_interrupted(&self.connection, self.call);
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        if is_interrupted {
            return Poll::Ready(Some(self.break_off(Unread::Stopping)));
        }
        let frame = ready!(Pin::new(body).poll_frame(cx)?);
        Poll::Ready(frame.map(|frame| self.count(frame)))
    }
}
