//! The task of one stream: it brings the request to the router, and the answer back as fast as the client takes it.

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use hyper::body::Frame;
use tokio::time::{sleep, timeout};

use super::received::{Collectors, Received};
use super::stream::{Piece, Stream};
use crate::http::account::{Claim, SMALL_BYTES, Use};
use crate::http::call::Interface;
use crate::http::metered::{Claimed, Metered};
use crate::memory::Demand;
use crate::recorder::Trace;
use crate::rest::problem::Unread;

/// A client that takes less than [`PROGRESS_BYTES`] of an answer in this time has stalled. The stream is reset if memory is short, or
/// if the connection is to end.
const STALLED_AFTER: Duration = Duration::from_secs(5);
const PROGRESS_BYTES: usize = 64 << 10;
/// Otherwise that happens after so many of these times in a row; to a watch only if it holds more than so many bytes.
const STALLS_MAX: u32 = 6;
const WATCH_HOLDS_BYTES: usize = 4 << 20;
/// `h2` gets so much of a response at a time. It gives a stream as much of the connection's window as that has bytes for, and the short responses of
/// other streams would wait for seconds.
const SLICE_BYTES: usize = 128 << 10;
/// Between two looks of an endless answer for room.
const LOOKS_EVERY: Duration = Duration::from_millis(50);

/// Answers a request. It is dropped as soon as its client takes it back.
pub(super) fn exchange(
    stream: Arc<Stream>,
    router: Router,
    trace: Trace,
    request: Request<RecvStream>,
    respond: SendResponse<Piece>,
    collectors: &mut Collectors,
) -> impl Future<Output = ()> + use<> {
    let (call, account, claimed) = (stream.call, &stream.all.account, Claimed::default());
    let length = request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let mut collector = None;
    let request = request.map(|body| match body.is_end_stream() {
        true => Body::empty(),
        false => {
            let received = Received::new(body, length, call, account.clone());
            collector = Some(received.collector());
            Body::new(Metered::new(received, call, account.clone(), claimed.clone()))
        }
    });
    if let Some(collector) = &collector
        && call.is_duplex
    {
        collectors.add(collector.clone());
    }
    let mut handled = Box::pin(handle(stream, router, trace, request, claimed, respond));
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
    stream: Arc<Stream>,
    mut router: Router,
    trace: Trace,
    request: Request<Body>,
    claimed: Claimed,
    mut respond: SendResponse<Piece>,
) {
    let (call, account) = (stream.call, &stream.all.account);
    let mut response = tokio::select! {
        biased;
        _ = poll_fn(|cx| respond.poll_reset(cx)) => return,
        response = trace.follow(call.route(&mut router, request)) => response,
        () = interrupted(&stream) => call.refusal(Unread::Stopping),
    };
    drop(claimed);
    let bytes = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    let may_refuse =
        (call.reads || call.interface != Interface::Rest) && response.extensions().get::<Demand>().is_none();
    if may_refuse && bytes > SMALL_BYTES && !account.has_room(Use::Answers, bytes) {
        response = call.unsent();
    }
    send(stream, response, respond).await;
}

/// Sends an answer.
pub(super) async fn send(stream: Arc<Stream>, response: Response, mut respond: SendResponse<Piece>) {
    let (mut head, body) = response.into_parts();
    if stream.call.interface != Interface::Grpc
        && let Ok(date) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()))
    {
        head.headers.insert(header::DATE, date);
    }
    let (is_empty, reserved) = (body.is_end_stream(), head.extensions.remove::<Demand>());
    let Ok(out) = respond.send_response(Response::from_parts(head, ()), is_empty) else { return };
    let mut sending = Sending { stream, out, reserved };
    if !is_empty && sending.all(body).await.is_none() {
        // After this code, etcd's client resumes a watch.
        sending.out.send_reset(Reason::INTERNAL_ERROR);
    }
}

/// Ends when a request that has no end of its own must go on at another node.
async fn interrupted(stream: &Stream) {
    if !stream.call.lasts {
        return pending().await;
    }
    stream.all.ending.wait().await;
}

/// The body of an answer on its way. Its methods return `None` if the stream is broken.
struct Sending {
    stream: Arc<Stream>,
    out: SendStream<Piece>,
    /// If its memory is reserved, it does not count in the account.
    reserved: Option<Demand>,
}

impl Sending {
    async fn all(&mut self, mut body: Body) -> Option<()> {
        // The trailers follow a single message at once, so that they are written together.
        let mut waits = self.stream.call.lasts;
        loop {
            let frame = tokio::select! {
                biased;
                _ = poll_fn(|cx| self.out.poll_reset(cx)) => return None,
                () = interrupted(&self.stream) => return self.break_off(Unread::Stopping),
                frame = next_frame(&self.stream, &mut body) => frame.transpose().ok()?,
            };
            let is_last = frame.as_ref().is_none_or(Frame::is_trailers) || body.is_end_stream();
            let frame = frame.unwrap_or_else(|| Frame::data(Bytes::new()));
            let Ok(claim) = self.claim(&frame) else { return self.break_off(Unread::Overloaded) };
            let len = frame.data_ref().map_or(0, Bytes::len);
            let frame = match frame.into_data() {
                Ok(bytes) => Frame::data(self.all_but_a_slice(bytes, &claim).await?),
                Err(trailers) => trailers,
            };
            self.put(frame, claim, is_last)?;
            if is_last {
                drop(body);
                return self.drained(len).await;
            }
            if std::mem::replace(&mut waits, true) {
                self.drained(len).await?;
            }
        }
    }

    /// Counts a frame in the account, if it has to and there is room.
    fn claim(&self, frame: &Frame<Bytes>) -> Result<Option<Arc<Claim>>, Unread> {
        let (account, call) = (&self.stream.all.account, self.stream.call);
        let claim = match frame.data_ref().map_or(0, Bytes::len) {
            len if len <= SMALL_BYTES || call.renews || self.reserved.is_some() => return Ok(None),
            // Only gRPC can refuse a request after the head of its answer.
            len if call.interface == Interface::Grpc && !call.lasts => account.claim(Use::Answers, len),
            len => account.overdraw(Use::Answers, len),
        };
        claim.map(|claim| Some(Arc::new(claim))).ok_or(Unread::Overloaded)
    }

    /// Sends a long frame slice by slice, and returns the last one.
    async fn all_but_a_slice(&mut self, mut bytes: Bytes, claim: &Option<Arc<Claim>>) -> Option<Bytes> {
        let len = bytes.len();
        while bytes.len() > SLICE_BYTES {
            self.put(Frame::data(bytes.split_to(SLICE_BYTES)), claim.clone(), false)?;
            self.drained(len).await?;
        }
        Some(bytes)
    }

    fn put(&mut self, frame: Frame<Bytes>, claim: Option<Arc<Claim>>, is_last: bool) -> Option<()> {
        match frame.into_data() {
            Ok(bytes) => self.out.send_data(self.stream.piece(bytes, claim), is_last).ok(),
            Err(frame) => self.out.send_trailers(frame.into_trailers().ok()?).ok(),
        }
    }

    fn break_off(&mut self, why: Unread) -> Option<()> {
        // The last word would wait behind what the client does not take.
        self.put(self.stream.call.last_frame(why).filter(|_| self.stream.is_drained())?, None, true)
    }

    /// Waits until the client has taken nearly all that `h2` has. That is of a frame of this length, all of which is in memory until then.
    async fn drained(&mut self, len: usize) -> Option<()> {
        let (stream, mut stalls) = (&self.stream, 0);
        while !stream.is_drained() {
            stream.take_sent();
            // A reset, and the end of the connection, drop the pieces.
            if timeout(STALLED_AFTER, poll_fn(|cx| stream.poll_drained(cx))).await.is_ok() {
                break;
            }
            stalls = if stream.take_sent() < PROGRESS_BYTES { stalls + 1 } else { 0 };
            let is_urgent = stream.all.ending.initialized() || !stream.all.account.has_room(Use::Answers, 0);
            let is_urgent = is_urgent || self.reserved.as_ref().is_some_and(Demand::is_unmet);
            if (stalls > 0 && is_urgent) || (stalls >= STALLS_MAX && (!stream.call.lasts || len > WATCH_HOLDS_BYTES)) {
                return None;
            }
        }
        Some(())
    }
}

/// An endless answer produces nothing while there is no room: one large event for thousands of watchers is sent to some at a time.
async fn next_frame(stream: &Stream, body: &mut Body) -> Option<Result<Frame<Bytes>, axum::Error>> {
    loop {
        let frame = poll_fn(|cx| {
            match stream.call.lasts && !stream.call.renews && !stream.all.account.has_room(Use::Answers, 0) {
                true => Poll::Ready(None),
                false => Pin::new(&mut *body).poll_frame(cx).map(Some),
            }
        });
        match frame.await {
            Some(frame) => return frame,
            None => sleep(LOOKS_EVERY).await,
        }
    }
}
