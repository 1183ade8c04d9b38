//! The task of one HTTP/2 stream: passes the request to its handler, and sends the response at the client's pace.

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::time::SystemTime;

use axum::body::{Body, HttpBody};
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use hyper::body::Frame;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;

use super::recv_body::{BodyCollectors, RecvBody};
use super::stream::{H2Stream, SendChunk};
use crate::api::problem::BodyReadError;
use crate::http::call::ApiKind;
use crate::http::memory::{SMALL_BYTES, STALL_PERIOD, STALL_PERIODS_MAX, StallMonitor, TURN_BYTES};
use crate::http::metered::{MeteredBody, SharedReservation};
use crate::http::routes::Routes;
use crate::observability::request_log::RequestTrace;
use crate::service::ReservedBody;
use crate::service::memory::MemoryKind;
use crate::service::origin::ClientOrigin;
use crate::tuning::CODEC;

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
    let conn = &stream.conn;
    let reservation = SharedReservation::default();
    let length = request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let mut collector = None;
    let request = request.map(|body| {
        if body.is_end_stream() {
            Body::empty()
        } else {
            let received = RecvBody::new(body, length, call, conn.clone());
            collector = Some(received.collector());
            Body::new(MeteredBody::new(received, call, conn.memory.clone(), reservation.clone()))
        }
    });
    if let Some(collector) = &collector
        && call.is_duplex
    {
        collectors.add(collector.clone());
    }
    let response = trace.scope(call.guard(routes.call(call.api, origin, request)));
    let mut handled = Box::pin(handle(stream, response, reservation, respond));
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
    reservation: SharedReservation,
    mut respond: SendResponse<SendChunk>,
) {
    let call = stream.call;
    if stream.conn.memory.account.is_overdrawn() {
        tokio::select! {
            biased;
            _ = poll_fn(|cx| respond.poll_reset(cx)) => return,
            () = wait_while_overdrawn(&stream) => {}
            () = interrupted(&stream) => {}
        }
    }
    let response = tokio::select! {
        biased;
        _ = poll_fn(|cx| respond.poll_reset(cx)) => return,
        response = response => response,
        () = interrupted(&stream) => call.reject(BodyReadError::Stopping),
    };
    drop(reservation);
    send(stream, response, respond).await;
}

/// Some handlers reserve nothing for their responses. This keeps a client that does not read from piling those up.
async fn wait_while_overdrawn(stream: &H2Stream) {
    if !stream.call.is_keep_alive {
        stream.conn.memory.wait_while_overdrawn().await;
    }
}

pub(super) async fn send(stream: Arc<H2Stream>, response: Response, mut respond: SendResponse<SendChunk>) {
    let (mut head, body) = response.into_parts();
    if stream.call.api != ApiKind::Grpc
        && let Ok(date) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()))
    {
        head.headers.insert(header::DATE, date);
    }
    let is_empty = body.is_end_stream();
    let is_reserved = head.extensions.remove::<ReservedBody>().is_some();
    let Ok(out) = respond.send_response(Response::from_parts(head, ()), is_empty) else { return };
    let mut sender = ResponseSender { stream, out, is_reserved };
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
    /// See [`ReservedBody`].
    is_reserved: bool,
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
            let frame = match frame.into_data() {
                Ok(bytes) => Frame::data(self.send_slices(self.charge(bytes)).await?),
                Err(trailers) => trailers,
            };
            self.send_frame(frame, is_last)?;
            if is_last {
                drop(body);
                return self.drained().await;
            }
            if std::mem::replace(&mut waits, true) {
                self.drained().await?;
            }
        }
    }

    fn charge(&self, bytes: Bytes) -> Bytes {
        // A batch of short messages is a copy, which has none of their reservations.
        let may_be_batch = self.stream.call.is_long_lived && bytes.len() < 2 * CODEC.grpc_batch_bytes.get();
        if self.is_reserved && !may_be_batch { bytes } else { self.stream.conn.memory.charge(bytes) }
    }

    /// Sends a long frame slice by slice, and returns the last one. `h2` assigns a stream as much of the connection's
    /// window as the stream has data for, so short responses on other streams would wait for seconds.
    async fn send_slices(&mut self, mut bytes: Bytes) -> Option<Bytes> {
        let is_sliced = bytes.len() > TURN_BYTES;
        while bytes.len() > TURN_BYTES {
            self.send_frame(Frame::data(bytes.split_to(TURN_BYTES)), false)?;
            self.drained().await?;
        }
        // Nobody watches over a small frame, so it must not keep the whole buffer in memory.
        Some(if is_sliced && bytes.len() <= SMALL_BYTES { Bytes::copy_from_slice(&bytes) } else { bytes })
    }

    fn send_frame(&mut self, frame: Frame<Bytes>, is_last: bool) -> Option<()> {
        match frame.into_data() {
            Ok(bytes) => self.out.send_data(self.stream.chunk(bytes), is_last).ok(),
            Err(frame) => self.out.send_trailers(frame.into_trailers().ok()?).ok(),
        }
    }

    fn abort(&mut self, why: BodyReadError) -> Option<()> {
        // The last frame would queue behind data that the client does not read.
        self.send_frame(self.stream.call.last_frame(why).filter(|_| self.stream.is_drained())?, true)
    }

    /// Waits until the client has read nearly all that `h2` buffers. A watch may stall for as long as nobody waits.
    async fn drained(&mut self) -> Option<()> {
        let stream = &self.stream;
        if stream.is_drained() {
            return Some(());
        }
        let memory = &stream.conn.memory;
        let mut monitor = StallMonitor::new(&memory.sent);
        stream.take_sent();
        // A reset or the end of the connection drops the chunks.
        while Box::pin(Runtime::timeout(STALL_PERIOD, poll_fn(|cx| stream.poll_drained(cx)))).await.is_err() {
            let stalls = monitor.end_period(stream.take_sent());
            let has_timed_out = stalls >= STALL_PERIODS_MAX && !stream.call.is_long_lived;
            let is_urgent = || stream.conn.closing.initialized() || memory.must_evict(MemoryKind::Responses);
            if has_timed_out || (stalls > 0 && is_urgent()) {
                return None;
            }
        }
        Some(())
    }
}

async fn next_frame(stream: &H2Stream, body: &mut Body) -> Option<Result<Frame<Bytes>, axum::Error>> {
    // The only message of an ordinary response exists already.
    if stream.call.is_long_lived {
        wait_while_overdrawn(stream).await;
    }
    poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await
}
