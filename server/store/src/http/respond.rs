//! Handles one HTTP/1.1 request: checks the host policy, and limits the memory of the request and the response.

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
use tower::Service;

use super::call::{ApiKind, CallInfo};
use super::connection::{CloseMode, ConnPhase, ConnState};
use super::hosts::HostPolicy;
use super::memory_budget::{BudgetKind, Charge, SMALL_BYTES};
use super::metered::{MeteredBody, SharedCharge};
use crate::api::problem::BodyReadError;
use crate::observability::request_log::{body_arrived, body_awaited};
use crate::service::memory::PoolPressure;
use crate::service::origin::ClientOrigin;

/// Returns the router's response, or an error if the host policy rejects the request or memory is exhausted.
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
    let request = request.map(|body| request_body(connection, call, body));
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
    connection.release();
    let (mut response, phase) = charge_response(connection, call, response);
    if connection.is_unread() {
        // Let hyper notice the unread body. It drains the rest if that has arrived, and otherwise announces in the
        // response that it will close the connection.
        tokio::task::yield_now().await;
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

fn request_body(connection: &Arc<ConnState>, call: CallInfo, body: Incoming) -> Body {
    if body.is_end_stream() {
        return Body::empty();
    }
    let body = RequestBody { body, connection: connection.clone(), call, bytes: 0, is_complete: false };
    if call.is_duplex {
        Body::new(MeteredBody::new(body, call, connection.budget().clone(), SharedCharge::default()))
    } else {
        Body::new(body)
    }
}

/// Charges a response's memory, and returns the phase in which it is sent.
fn charge_response(connection: &Arc<ConnState>, call: CallInfo, response: Response) -> (Response, ConnPhase) {
    let Some(Ok(bytes)) = response.body().size_hint().exact().map(usize::try_from) else {
        let response =
            response.map(|body| Body::new(StreamingBody { body: Some(body), connection: connection.clone(), call }));
        return (response, if call.is_long_lived { ConnPhase::Watching } else { ConnPhase::Streaming });
    };
    let counted = if response.extensions().get::<PoolPressure>().is_some() {
        Some(response)
    } else if call.api == ApiKind::Gateway && bytes > SMALL_BYTES {
        connection.budget().try_charge(BudgetKind::Responses, bytes).map(|charge| {
            let charge = Arc::new(charge);
            let count = move |frame: Frame<Bytes>| frame.map_data(|bytes| ChargedBytes::bytes(bytes, charge.clone()));
            let mut response = response.map(|body| Body::new(body.map_frame(count)));
            response.headers_mut().insert(header::CONTENT_LENGTH, bytes.into());
            response
        })
    } else {
        connection.reserve(bytes).then_some(response)
    };
    (counted.unwrap_or_else(|| call.response_dropped()), ConnPhase::Responding)
}

/// Bytes that are charged until hyper has written them.
struct ChargedBytes {
    bytes: Bytes,
    _charge: Arc<Charge>,
}

impl ChargedBytes {
    fn bytes(bytes: Bytes, charge: Arc<Charge>) -> Bytes {
        Bytes::from_owner(Self { bytes, _charge: charge })
    }
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A request body that is read only while the budget has capacity for it.
struct RequestBody {
    body: Incoming,
    connection: Arc<ConnState>,
    /// How many bytes have arrived.
    bytes: usize,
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
        let announced = usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX);
        // A stream of messages is metered instead.
        if !self.call.is_duplex && !self.connection.reserve(self.bytes.saturating_add(announced)) {
            return Poll::Ready(Some(Err(self.call.body_error(BodyReadError::Overloaded))));
        }
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
            body_awaited();
            return Poll::Pending;
        };
        if let Some(Ok(frame)) = &frame {
            self.bytes += frame.data_ref().map_or(0, Bytes::len);
        }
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
}

impl StreamingBody {
    fn charge(&mut self, frame: Frame<Bytes>) -> Result<Frame<Bytes>, Error> {
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        if bytes <= SMALL_BYTES || self.call.is_keep_alive {
            return Ok(frame);
        }
        match self.connection.budget().overcommit(BudgetKind::Responses, bytes) {
            Some(charge) => Ok(frame.map_data(|bytes| ChargedBytes::bytes(bytes, Arc::new(charge)))),
            None => self.abort(BodyReadError::Overloaded),
        }
    }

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
        Poll::Ready(frame.map(|frame| self.charge(frame)))
    }
}
