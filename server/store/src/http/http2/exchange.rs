//! The task of one HTTP/2 stream: passes the request to its handler, and sends the response at the client's pace.

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use axum::body::{Body, HttpBody};
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use hyper::body::Frame;
use tokio::time::{sleep, timeout};

use super::recv_body::{BodyCollectors, RecvBody};
use super::stream::{H2Stream, SendChunk};
use crate::api::problem::BodyReadError;
use crate::http::call::ApiKind;
use crate::http::memory_budget::{BudgetKind, Charge, SMALL_BYTES};
use crate::http::metered::{MeteredBody, SharedCharge};
use crate::http::routes::Routes;
use crate::observability::request_log::RequestTrace;
use crate::service::memory::PoolPressure;
use crate::service::origin::ClientOrigin;

/// A client that reads less than [`PROGRESS_BYTES`] of a response in this time has stalled. The stream is reset if
/// memory is short, or if the connection is closing.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const PROGRESS_BYTES: usize = 64 << 10;
/// Otherwise it is reset after this many consecutive stalls; a watch only if it holds more than the bytes below.
const STALLS_MAX: u32 = 6;
const STALLED_WATCH_BYTES_MAX: usize = 4 << 20;
/// How much of a response `h2` gets at a time. It assigns a stream as much of the connection's window as the stream has
/// data for, so short responses on other streams would wait for seconds.
const SLICE_BYTES: usize = 128 << 10;
/// How often a paused stream of events checks for free budget.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Handles a request. The handler is dropped as soon as the client cancels it.
pub(super) fn exchange(
    stream: Arc<H2Stream>,
    mut routes: Routes,
    origin: ClientOrigin,
    trace: RequestTrace,
    request: Request<RecvStream>,
    respond: SendResponse<SendChunk>,
    collectors: &mut BodyCollectors,
) -> impl Future<Output = ()> + use<> {
    let call = stream.call;
    let budget = &stream.conn.budget;
    let charged = SharedCharge::default();
    let length = request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let mut collector = None;
    let request = request.map(|body| {
        if body.is_end_stream() {
            Body::empty()
        } else {
            let received = RecvBody::new(body, length, call, budget.clone());
            collector = Some(received.collector());
            Body::new(MeteredBody::new(received, call, budget.clone(), charged.clone()))
        }
    });
    if let Some(collector) = &collector
        && call.is_duplex
    {
        collectors.add(collector.clone());
    }
    let response = trace.scope(call.guard(routes.call(call.api, origin, request)));
    let mut handled = Box::pin(handle(stream, response, charged, respond));
    poll_fn(move |cx| {
        let handled = handled.as_mut().poll(cx);
        if let Some(collector) = &collector
            && handled.is_pending()
        {
            collector.collect(cx);
        }
        handled
    })
}

async fn handle(
    stream: Arc<H2Stream>,
    response: impl Future<Output = Response>,
    charged: SharedCharge,
    mut respond: SendResponse<SendChunk>,
) {
    let call = stream.call;
    let budget = &stream.conn.budget;
    let mut response = tokio::select! {
        biased;
        _ = poll_fn(|cx| respond.poll_reset(cx)) => return,
        response = response => response,
        () = interrupted(&stream) => call.reject(BodyReadError::Stopping),
    };
    drop(charged);
    let bytes = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    let may_reject =
        (call.is_read || call.api != ApiKind::Rest) && response.extensions().get::<PoolPressure>().is_none();
    if may_reject && bytes > SMALL_BYTES && !budget.has_capacity(BudgetKind::Responses, bytes) {
        response = call.response_dropped();
    }
    send(stream, response, respond).await;
}

pub(super) async fn send(stream: Arc<H2Stream>, response: Response, mut respond: SendResponse<SendChunk>) {
    let (mut head, body) = response.into_parts();
    if stream.call.api != ApiKind::Grpc
        && let Ok(date) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()))
    {
        head.headers.insert(header::DATE, date);
    }
    let is_empty = body.is_end_stream();
    let reserved = head.extensions.remove::<PoolPressure>();
    let Ok(out) = respond.send_response(Response::from_parts(head, ()), is_empty) else { return };
    let mut sender = ResponseSender { stream, out, reserved };
    if !is_empty && sender.send_body(body).await.is_none() {
        // After this code, etcd's client resumes a watch.
        sender.out.send_reset(Reason::INTERNAL_ERROR);
    }
}

/// Returns when a long-lived request must continue at another node.
async fn interrupted(stream: &H2Stream) {
    if !stream.call.is_long_lived {
        return pending().await;
    }
    stream.conn.closing.wait().await;
}

/// Sends a response body. The methods return `None` if the stream is broken.
struct ResponseSender {
    stream: Arc<H2Stream>,
    out: SendStream<SendChunk>,
    /// A response with reserved memory is not charged to the budget.
    reserved: Option<PoolPressure>,
}

impl ResponseSender {
    async fn send_body(&mut self, mut body: Body) -> Option<()> {
        // The trailers follow a single message at once, so that they are written together.
        let mut waits = self.stream.call.is_long_lived;
        loop {
            let frame = tokio::select! {
                biased;
                _ = poll_fn(|cx| self.out.poll_reset(cx)) => return None,
                () = interrupted(&self.stream) => return self.abort(BodyReadError::Stopping),
                frame = next_frame(&self.stream, &mut body) => frame.transpose().ok()?,
            };
            let is_last = frame.as_ref().is_none_or(Frame::is_trailers) || body.is_end_stream();
            let frame = frame.unwrap_or_else(|| Frame::data(Bytes::new()));
            let Ok(charge) = self.charge(&frame) else { return self.abort(BodyReadError::Overloaded) };
            let len = frame.data_ref().map_or(0, Bytes::len);
            let frame = match frame.into_data() {
                Ok(bytes) => Frame::data(self.send_slices(bytes, &charge).await?),
                Err(trailers) => trailers,
            };
            self.send_frame(frame, charge, is_last)?;
            if is_last {
                drop(body);
                return self.drained(len).await;
            }
            if std::mem::replace(&mut waits, true) {
                self.drained(len).await?;
            }
        }
    }

    /// Charges a frame to the budget, if required.
    fn charge(&self, frame: &Frame<Bytes>) -> Result<Option<Arc<Charge>>, BodyReadError> {
        let budget = &self.stream.conn.budget;
        let call = self.stream.call;
        let charge = match frame.data_ref().map_or(0, Bytes::len) {
            len if len <= SMALL_BYTES || call.is_keep_alive || self.reserved.is_some() => return Ok(None),
            len if call.has_events => budget.charge_events(len),
            // Only gRPC can reject a request after the response head.
            len if call.api == ApiKind::Grpc && !call.is_long_lived => budget.try_charge(BudgetKind::Responses, len),
            len => budget.overcommit(BudgetKind::Responses, len),
        };
        charge.map(|charge| Some(Arc::new(charge))).ok_or(BodyReadError::Overloaded)
    }

    /// Sends a long frame slice by slice, and returns the last one.
    async fn send_slices(&mut self, mut bytes: Bytes, charge: &Option<Arc<Charge>>) -> Option<Bytes> {
        let len = bytes.len();
        while bytes.len() > SLICE_BYTES {
            self.send_frame(Frame::data(bytes.split_to(SLICE_BYTES)), charge.clone(), false)?;
            self.drained(len).await?;
        }
        Some(bytes)
    }

    fn send_frame(&mut self, frame: Frame<Bytes>, charge: Option<Arc<Charge>>, is_last: bool) -> Option<()> {
        match frame.into_data() {
            Ok(bytes) => self.out.send_data(self.stream.chunk(bytes, charge), is_last).ok(),
            Err(frame) => self.out.send_trailers(frame.into_trailers().ok()?).ok(),
        }
    }

    fn abort(&mut self, why: BodyReadError) -> Option<()> {
        // The last frame would queue behind data that the client does not read.
        self.send_frame(self.stream.call.last_frame(why).filter(|_| self.stream.is_drained())?, None, true)
    }

    /// Waits until the client has read nearly all that `h2` buffers. The whole frame of `len` bytes is held until then.
    async fn drained(&mut self, len: usize) -> Option<()> {
        let stream = &self.stream;
        let mut stalls = 0;
        while !stream.is_drained() {
            stream.take_sent();
            // A reset or the end of the connection drops the chunks.
            if Box::pin(timeout(STALL_TIMEOUT, poll_fn(|cx| stream.poll_drained(cx)))).await.is_ok() {
                break;
            }
            stalls = if stream.take_sent() < PROGRESS_BYTES { stalls + 1 } else { 0 };
            let is_urgent = stream.conn.closing.initialized() || self.is_memory_short();
            if (stalls > 0 && is_urgent)
                || (stalls >= STALLS_MAX && (!stream.call.is_long_lived || len > STALLED_WATCH_BYTES_MAX))
            {
                return None;
            }
        }
        Some(())
    }

    /// Whether other responses wait for, or are denied, the kind of memory that this one holds.
    fn is_memory_short(&self) -> bool {
        let budget = &self.stream.conn.budget;
        !budget.has_capacity(BudgetKind::Responses, 0)
            || (self.stream.call.has_events && budget.are_events_waiting())
            || self.reserved.as_ref().is_some_and(PoolPressure::is_exhausted)
    }
}

/// A stream of events pauses while the budget is exhausted, so a large event reaches many watchers a few at a time.
async fn next_frame(stream: &H2Stream, body: &mut Body) -> Option<Result<Frame<Bytes>, axum::Error>> {
    loop {
        let frame = poll_fn(|cx| {
            let must_wait = stream.call.has_events && !stream.conn.budget.has_capacity_for_events();
            if must_wait { Poll::Ready(None) } else { Pin::new(&mut *body).poll_frame(cx).map(Some) }
        });
        match frame.await {
            Some(frame) => return frame,
            None => Box::pin(stream.conn.budget.while_paused(sleep(POLL_INTERVAL))).await,
        }
    }
}
