//! Handles one HTTP/1.1 request: checks the host policy, and accounts for the memory of the request and the response.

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
use quorate::inside::Runtime;
use tower::Service;

use super::call::CallInfo;
use super::connection::{CloseMode, ConnPhase, ConnState};
use super::hosts::HostPolicy;
use super::memory::SMALL_BYTES;
use super::metered::{MeteredBody, SharedReservation};
use crate::api::problem::BodyReadError;
use crate::observability::request_log::{body_arrived, body_awaited};
use crate::service::ReservedBody;
use crate::service::origin::ClientOrigin;

/// Returns the router's response, or an error if the host policy rejects the request.
pub(super) async fn respond(
    connection: &Arc<ConnState>,
    hosts: &HostPolicy,
    mut router: Router,
    call: CallInfo,
    request: Request<Incoming>,
) -> Result<Response, Infallible> {
    let version = request.version();
    connection.start_request(!request.body().is_end_stream());
    connection.set_long_lived(call.is_long_lived);
    let reservation = SharedReservation::default();
    let request = request.map(|body| request_body(connection, call, body, &reservation));
    let response = match hosts.check(&request, &ClientOrigin::of(&request)) {
        Ok(()) if call.is_long_lived => {
            // A change of the close mode wakes this task.
            let interrupted =
                poll_fn(|_| if is_interrupted(connection, call) { Poll::Ready(()) } else { Poll::Pending });
            tokio::select! {
                biased;
                () = interrupted => call.reject(BodyReadError::Stopping),
                response = call.guard(router.call(request)) => response,
            }
        }
        Ok(()) => call.guard(router.call(request)).await,
        Err(problem) => {
            drop(request);
            call.problem(problem)
        }
    };
    drop(reservation);
    let (mut response, phase) = charge_response(connection, call, response);
    if connection.is_unread() {
        // Let hyper notice the unread body. It drains the rest if that has arrived, and otherwise announces in the
        // response that it will close the connection.
        Runtime::yield_now().await;
    }
    if connection.close_mode() != CloseMode::KeepOpen {
        // hyper closes the connection after this response. An HTTP/1.0 client would otherwise be sent keep-alive.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        *response.version_mut() = version;
    }
    connection.enter(phase);
    Ok(response)
}

/// Whether a long-lived request must continue on another connection.
fn is_interrupted(connection: &ConnState, call: CallInfo) -> bool {
    call.is_long_lived && connection.close_mode() != CloseMode::KeepOpen
}

fn request_body(connection: &Arc<ConnState>, call: CallInfo, body: Incoming, reservation: &SharedReservation) -> Body {
    if body.is_end_stream() {
        return Body::empty();
    }
    let body = RequestBody { body, connection: connection.clone(), call, is_complete: false };
    Body::new(MeteredBody::new(body, call, connection.memory().clone(), reservation.clone()))
}

/// Counts a response's memory unless its handler does, and returns the phase in which it is sent.
fn charge_response(connection: &Arc<ConnState>, call: CallInfo, response: Response) -> (Response, ConnPhase) {
    let is_reserved = response.extensions().get::<ReservedBody>().is_some();
    let Some(bytes) = response.body().size_hint().exact() else {
        let streaming = |body| StreamingBody { body: Some(body), connection: connection.clone(), call, is_reserved };
        let response = response.map(|body| Body::new(streaming(body)));
        return (response, if call.is_long_lived { ConnPhase::Watching } else { ConnPhase::Streaming });
    };
    if is_reserved || bytes <= SMALL_BYTES as u64 {
        return (response, ConnPhase::Responding);
    }
    let memory = connection.memory().clone();
    let charge = move |frame: Frame<Bytes>| frame.map_data(|bytes| memory.charge(bytes));
    let mut response = response.map(|body| Body::new(body.map_frame(charge)));
    response.headers_mut().insert(header::CONTENT_LENGTH, bytes.into());
    (response, ConnPhase::Responding)
}

/// A request body that reports its end to the connection.
struct RequestBody {
    body: Incoming,
    connection: Arc<ConnState>,
    call: CallInfo,
    is_complete: bool,
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.connection.close_mode() == CloseMode::Reject {
            return Poll::Ready(Some(Err(self.call.body_error(BodyReadError::Stopping))));
        }
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
            body_awaited();
            return Poll::Pending;
        };
        if frame.is_none() || self.body.is_end_stream() {
            self.is_complete = true;
            self.connection.end_request_body();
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

impl Drop for RequestBody {
    fn drop(&mut self) {
        if !self.is_complete {
            self.connection.leave_unread();
        }
    }
}

/// A response that is generated while the client reads it.
struct StreamingBody {
    /// `None` once aborted.
    body: Option<Body>,
    connection: Arc<ConnState>,
    call: CallInfo,
    is_reserved: bool,
}

impl StreamingBody {
    fn abort(&mut self, why: BodyReadError) -> Result<Frame<Bytes>, Error> {
        self.body = None;
        self.connection.close(CloseMode::Graceful);
        self.call.last_frame(why).ok_or_else(|| Error::new(why))
    }
}

impl Drop for StreamingBody {
    fn drop(&mut self) {
        self.connection.enter(ConnPhase::Responding);
    }
}

impl HttpBody for StreamingBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let is_interrupted = is_interrupted(&self.connection, self.call);
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        if is_interrupted {
            return Poll::Ready(Some(self.abort(BodyReadError::Stopping)));
        }
        let frame = ready!(Pin::new(body).poll_frame(cx)?);
        let charge = |bytes| if self.is_reserved { bytes } else { self.connection.memory().charge(bytes) };
        Poll::Ready(frame.map(|frame| Ok(frame.map_data(charge))))
    }
}
