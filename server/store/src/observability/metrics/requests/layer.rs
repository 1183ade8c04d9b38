//! The middleware that tracks each request to its end. It adds no task and no wake-up.
//!
//! An HTTP request ends with its response head. A gRPC call ends with its status, which is in the head or in the
//! trailers. If the future or the body is dropped earlier, the client has disconnected.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use openraft_rt::Instant;
use quorate::inside::Moment;
use tonic::{Code, Status};
use tower::{Layer, Service};

use super::counts::{RequestMetrics, SeriesCounts, SeriesId};
use super::names::DIALECT;

/// The status of a request whose client disconnected, as in nginx and grpc-gateway.
const CLIENT_LEFT: usize = 499;

/// How a router's paths are labelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteSet {
    /// The paths of the REST API and of etcd's API.
    Native,
    /// Another system's paths, which count as one route.
    Dialect,
}

/// Counts and times requests.
#[derive(Clone)]
pub(crate) struct CountLayer {
    requests: Arc<RequestMetrics>,
    paths: RouteSet,
}

impl CountLayer {
    pub(crate) fn new(requests: Arc<RequestMetrics>, paths: RouteSet) -> Self {
        Self { requests, paths }
    }
}

impl<S> Layer<S> for CountLayer {
    type Service = CountService<S>;

    fn layer(&self, inner: S) -> Self::Service {
        CountService { layer: self.clone(), inner }
    }
}

/// A service whose requests are counted.
#[derive(Clone)]
pub(crate) struct CountService<S> {
    layer: CountLayer,
    inner: S,
}

impl<S: Service<Request, Response = Response, Future: Unpin>> Service<Request> for CountService<S> {
    type Response = Response;
    type Error = S::Error;
    type Future = CountFuture<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request) -> Self::Future {
        self.layer.count(request, |request| self.inner.call(request))
    }
}

impl CountLayer {
    /// Passes a request to `call`, and counts it.
    pub(crate) fn count<F>(&self, mut request: Request, call: impl FnOnce(Request) -> F) -> CountFuture<F> {
        let Self { requests, paths, .. } = self;
        let path = if *paths == RouteSet::Native { request.uri().path() } else { DIALECT };
        let handle =
            SeriesHandle { series: requests.find(request.method().as_str(), path), requests: requests.clone() };
        handle.counts().started.fetch_add(1, Relaxed);
        if !request.body().is_end_stream() {
            let handle = handle.clone();
            observe(request.body_mut(), move |frame| {
                if let Some(data) = frame.and_then(Frame::data_ref) {
                    handle.counts().received_bytes.fetch_add(data.len() as u64, Relaxed);
                }
            });
        }
        CountFuture { call: Some(TrackedRequest { handle, started: Some(Moment::now()) }), inner: call(request) }
    }
}

/// The future of a response.
pub(crate) struct CountFuture<F> {
    call: Option<TrackedRequest>,
    inner: F,
}

impl<E, F: Future<Output = Result<Response, E>> + Unpin> Future for CountFuture<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let mut response = ready!(Pin::new(&mut self.inner).poll(context))?;
        if let Some(call) = self.call.take() {
            call.on_response(&mut response);
        }
        Poll::Ready(Ok(response))
    }
}

/// The series in which a request is counted.
#[derive(Clone)]
struct SeriesHandle {
    requests: Arc<RequestMetrics>,
    series: SeriesId,
}

impl SeriesHandle {
    fn counts(&self) -> &SeriesCounts {
        self.requests.counts(self.series)
    }
}

/// A request, which ends exactly once.
struct TrackedRequest {
    handle: SeriesHandle,
    /// `None` once the request has ended.
    started: Option<Moment>,
}

impl TrackedRequest {
    fn on_response(mut self, response: &mut Response) {
        match response.status() {
            status if !self.handle.series.is_grpc => self.end(status.as_u16().into()),
            StatusCode::OK => self.end_by(response.headers()),
            // The codes that clients derive from a non-gRPC response.
            StatusCode::NOT_FOUND => self.end(Code::Unimplemented as usize),
            _ => self.end(Code::Unknown as usize),
        }
        match response.body().size_hint().exact() {
            // The body need not be observed, which saves an allocation.
            Some(bytes) if self.started.is_none() => self.sent(bytes),
            _ => observe(response.body_mut(), move |frame| self.on_frame(frame)),
        }
    }

    fn on_frame(&mut self, frame: Option<&Frame<Bytes>>) {
        let Some(frame) = frame else { return self.end(Code::Internal as usize) };
        if let Some(data) = frame.data_ref() {
            self.sent(data.len() as u64);
        } else if let Some(trailers) = frame.trailers_ref() {
            self.end_by(trailers);
        }
    }

    fn sent(&self, bytes: u64) {
        self.handle.counts().sent_bytes.fetch_add(bytes, Relaxed);
    }

    /// Ends the request if these headers or trailers have a gRPC status.
    fn end_by(&mut self, headers: &HeaderMap) {
        if let Some(code) = headers.get(Status::GRPC_STATUS) {
            self.end(Code::from_bytes(code.as_bytes()) as usize);
        }
    }

    fn end(&mut self, code: usize) {
        if let Some(started) = self.started.take() {
            self.handle.counts().end(code, Some(started.elapsed()));
        }
    }
}

impl Drop for TrackedRequest {
    fn drop(&mut self) {
        if self.started.is_some() {
            let code = if self.handle.series.is_grpc { Code::Cancelled as usize } else { CLIENT_LEFT };
            // No latency: a destructor may run outside any task, where a simulated machine has no clock.
            self.handle.counts().end(code, None);
        }
    }
}

/// Passes each frame of `body` to `on_frame`, and `None` when the body ends or fails.
fn observe(body: &mut Body, on_frame: impl FnMut(Option<&Frame<Bytes>>) + Send + Unpin + 'static) {
    *body = Body::new(ObservedBody { body: std::mem::take(body), on_frame });
}

struct ObservedBody<F> {
    body: Body,
    on_frame: F,
}

impl<F: FnMut(Option<&Frame<Bytes>>) + Unpin> HttpBody for ObservedBody<F> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        (self.on_frame)(frame.as_ref().and_then(|frame| frame.as_ref().ok()));
        // `Body` wraps the error again, and handlers look for its cause one level down.
        Poll::Ready(frame.map(|frame| frame.map_err(axum::Error::into_inner)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
