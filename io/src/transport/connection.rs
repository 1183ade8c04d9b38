//! The dialling side of one connection: multiplexes requests and streams, and sends keepalives.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Select2};
use quorate_core::wire::{
    FRAME_BYTES_MAX, Frame, FrameError, FrameKind, Request, ResponseEnvelope, SnapshotReply, decode_frame, encode_frame,
};
use quorate_core::{ClusterId, probe};

use super::cert_binding::PeerIdentity;
use super::config::{TransportConfig, ms};
use super::frames::small_frame;
use super::handshake::DialledConnection;
use super::known_peers::PresenceGuard;
use super::queue::{BoundedQueue, Latch, PushError, detach};
use super::{CallError, NotSentReason, UnknownReason};
use crate::platform::Runtime;
use crate::platform::net::{ReadHalf, WriteHalf};
use crate::sync::lock;
use crate::tuning::node::FRAMES;

/// The largest response that this node accepts.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// The send queue of a connection.
pub(super) type Outbox = BoundedQueue<Vec<Bytes>>;

/// A connection to a peer, with its requests and streams in flight.
pub(super) struct PeerConnection {
    pub(super) peer: PeerIdentity,
    /// The cluster id that this node sent in the handshake.
    pub(super) local_cluster: ClusterId,
    /// Whether the handshake named the node that this node wants to reach.
    pub(super) sent_wanted: bool,
    outbox: Outbox,
    table: Mutex<InFlightTable>,
    closed: Latch,
    /// Held until the connection is closed.
    presence: Mutex<Option<PresenceGuard>>,
    /// Whether anything was received since the last check.
    has_received: AtomicBool,
    /// Whether anything was sent since the last check.
    has_sent: AtomicBool,
    stream_requests_max: usize,
}

#[derive(Default)]
struct InFlightTable {
    /// Requests and streams are numbered together.
    id_last: u64,
    calls: BTreeMap<u64, PendingCall>,
    streams: BTreeMap<u64, Arc<ReplyQueue>>,
    /// Why the connection is down.
    down: Option<String>,
}

impl InFlightTable {
    /// Allocates the id of a new request or stream, unless the connection is down.
    fn next_id(&mut self) -> Result<u64, CallError> {
        if let Some(reason) = &self.down {
            return Err(CallError::NotSent(NotSentReason::Unreachable(reason.clone())));
        }
        self.id_last += 1;
        Ok(self.id_last)
    }
}

/// A request that waits for its response.
struct PendingCall {
    caller: oneshot::Sender<Result<ResponseEnvelope, CallError>>,
    /// The parts that have arrived, if the response comes in parts.
    parts: BytesMut,
}

/// The received replies of a stream: type byte and payload.
type ReplyQueue = BoundedQueue<(u8, Bytes)>;

impl PeerConnection {
    /// Starts the tasks of a connection. They end when it breaks or is [closed](Self::close).
    pub(super) fn start(dialled: DialledConnection, config: &TransportConfig) -> Arc<Self> {
        let DialledConnection { read, write, buf, peer, local_cluster, sent_wanted, presence } = dialled;
        let connection = Arc::new(Self {
            peer,
            local_cluster,
            sent_wanted,
            outbox: BoundedQueue::new(config.queue_frames_max, config.queue_bytes_max),
            table: Mutex::default(),
            closed: Latch::new(),
            presence: Mutex::new(Some(presence)),
            has_received: AtomicBool::new(true),
            has_sent: AtomicBool::new(false),
            stream_requests_max: config.stream_requests_max,
        });
        detach(connection.clone().read_frames(read, buf));
        let writer = connection.clone();
        detach(async move {
            if let Err(e) = write_frames(&writer.outbox, &writer.closed, write).await {
                writer.close(&e);
            }
        });
        detach(connection.clone().keep_alive(ms(config.ping_ms), ms(config.silence_ms_max)));
        connection
    }

    pub(super) fn is_down(&self) -> bool {
        self.closed.is_set()
    }

    /// Closes the connection: the outcome of everything in flight is unknown.
    pub(super) fn close(&self, reason: &str) {
        let (calls, streams) = {
            let mut table = lock(&self.table);
            if table.down.is_some() {
                return;
            }
            table.down = Some(reason.to_owned());
            (std::mem::take(&mut table.calls), std::mem::take(&mut table.streams))
        };
        tracing::debug!(peer = %self.peer.node_id, reason, "connection closed");
        self.closed.set();
        drop(lock(&self.presence).take());
        self.outbox.close();
        for (_, call) in calls {
            // The caller may have stopped waiting.
            let _ = call.caller.send(Err(CallError::Unknown(UnknownReason::Disconnected(reason.to_owned()))));
        }
        for (_, stream) in streams {
            stream.close();
        }
    }

    fn down_reason(&self) -> String {
        lock(&self.table).down.clone().unwrap_or_else(|| "the peer ended the stream".to_owned())
    }

    fn push(&self, frame: Result<Vec<Bytes>, FrameError>) -> Result<(), CallError> {
        let frame = frame.map_err(|e| CallError::NotSent(too_large(e)))?;
        self.queue(frame).map_err(|e| self.not_sent(e))
    }

    fn queue(&self, frame: Vec<Bytes>) -> Result<(), PushError> {
        let bytes = frame.iter().map(Bytes::len).sum();
        self.has_sent.store(true, Ordering::Relaxed);
        self.outbox.push(frame, bytes)
    }

    fn not_sent(&self, error: PushError) -> CallError {
        probe!("transport: the send queue of a connection is full", error == PushError::Full);
        CallError::NotSent(match error {
            PushError::Full => NotSentReason::Overloaded,
            PushError::Closed => NotSentReason::Unreachable(self.down_reason()),
        })
    }

    /// Sends a request and waits for its response.
    pub(super) async fn call(&self, request: &Request, timeout: Duration) -> Result<ResponseEnvelope, CallError> {
        let (sender, receiver) = oneshot::channel();
        let id = {
            let mut table = lock(&self.table);
            let id = table.next_id()?;
            table.calls.insert(id, PendingCall { caller: sender, parts: BytesMut::new() });
            id
        };
        // Also removes the call if this future is dropped; the response is then ignored.
        let _forget = RemoveOnDrop { connection: self, id };
        let (what, payload) = request.encode();
        self.push(encode_frame(FrameKind::Request, what, id, payload))?;
        match Runtime::timeout(timeout, receiver).await {
            Ok(Ok(result)) => result,
            Ok(Err(oneshot::Canceled)) => Err(CallError::Unknown(UnknownReason::Disconnected(self.down_reason()))),
            Err(_) => Err(CallError::Unknown(UnknownReason::Timeout)),
        }
    }

    pub(super) fn open_stream(self: &Arc<Self>) -> Result<OutboundStream, CallError> {
        let replies = Arc::new(BoundedQueue::new(self.stream_requests_max + 1, usize::MAX));
        let mut table = lock(&self.table);
        let id = table.next_id()?;
        table.streams.insert(id, replies.clone());
        drop(table);
        Ok(OutboundStream { connection: self.clone(), id, replies, used: false })
    }

    async fn read_frames(self: Arc<Self>, mut read: impl ReadHalf, mut buf: BytesMut) {
        let mut closed = self.closed.subscribe();
        let reason = loop {
            match decode_frame(&mut buf, FRAME_BYTES_MAX) {
                Ok(Some(frame)) => match self.handle(frame) {
                    Ok(()) => continue,
                    Err(reason) => break reason,
                },
                Ok(None) => {}
                Err(e) => break e.to_string(),
            }
            match Runtime::select2(&mut closed, read.read(&mut buf)).await {
                Select2::First(_) => return,
                Select2::Second(Ok(0)) => break "closed by the peer".to_owned(),
                Select2::Second(Ok(_)) => self.has_received.store(true, Ordering::Relaxed),
                Select2::Second(Err(e)) => break e.to_string(),
            }
        };
        self.close(&reason);
    }

    /// Delivers a frame, or drops it if its request or stream no longer exists.
    fn handle(&self, frame: Frame) -> Result<(), String> {
        match frame.kind {
            FrameKind::Response => {
                let Some(mut call) = lock(&self.table).calls.remove(&frame.id) else { return Ok(()) };
                let payload = if call.parts.is_empty() {
                    frame.payload
                } else {
                    call.parts.extend_from_slice(&frame.payload);
                    call.parts.freeze()
                };
                let response = ResponseEnvelope::decode(frame.what, payload).map_err(CallError::malformed);
                // The caller may have stopped waiting.
                let _ = call.caller.send(response);
            }
            FrameKind::ResponsePart => {
                if let Some(call) = lock(&self.table).calls.get_mut(&frame.id) {
                    call.parts.extend_from_slice(&frame.payload);
                    if call.parts.len() > RESPONSE_BYTES_MAX {
                        return Err(format!("a response of more than {RESPONSE_BYTES_MAX} bytes"));
                    }
                }
            }
            FrameKind::StreamReply => {
                let Some(stream) = lock(&self.table).streams.get(&frame.id).cloned() else { return Ok(()) };
                if SnapshotReply::is_working(frame.what) {
                    probe!("transport: the receiver of a snapshot sends a keepalive");
                    // Keepalives are unsolicited and also arrive while the consumer is busy; one in the queue suffices.
                    let _ = stream.push_if_empty((frame.what, frame.payload), 0);
                    return Ok(());
                }
                if stream.push((frame.what, frame.payload), 0) == Err(PushError::Full) {
                    return Err("more replies than requests".to_owned());
                }
            }
            FrameKind::StreamEnd => {
                let stream = lock(&self.table).streams.remove(&frame.id);
                if let Some(stream) = stream {
                    stream.close();
                }
            }
            FrameKind::Pong => {}
            kind => return Err(format!("unexpected frame of kind {kind:?}")),
        }
        Ok(())
    }

    /// Pings a silent peer, and closes the connection if it stays silent. This detects half-open connections.
    async fn keep_alive(self: Arc<Self>, ping: Duration, silence_max: Duration) {
        let mut closed = self.closed.subscribe();
        let mut silence = Duration::ZERO;
        loop {
            if let Select2::First(_) = Runtime::select2(&mut closed, Runtime::sleep(ping)).await {
                return;
            }
            silence = if self.has_received.swap(false, Ordering::Relaxed) { Duration::ZERO } else { silence + ping };
            if silence >= silence_max {
                probe!("transport: the dialling side closes a silent connection");
                return self.close("the peer is silent");
            }
            if !self.has_sent.swap(false, Ordering::Relaxed) || !silence.is_zero() {
                let frame = small_frame(FrameKind::Ping, 0, 0, vec![]);
                // If the queue is closed, the next iteration ends the loop.
                let _ = self.outbox.push_always(frame, 0);
            }
        }
    }
}

fn too_large(e: FrameError) -> NotSentReason {
    match e {
        FrameError::TooLarge { bytes, bytes_max } => NotSentReason::TooLarge { bytes, bytes_max },
        other => NotSentReason::Unreachable(other.to_string()),
    }
}

/// Removes a call from the table when dropped.
struct RemoveOnDrop<'a> {
    connection: &'a PeerConnection,
    id: u64,
}

impl Drop for RemoveOnDrop<'_> {
    fn drop(&mut self) {
        lock(&self.connection.table).calls.remove(&self.id);
    }
}

/// The dialling side of one stream. Dropping it ends the stream on the peer.
pub(super) struct OutboundStream {
    connection: Arc<PeerConnection>,
    id: u64,
    replies: Arc<ReplyQueue>,
    /// Whether the peer knows of this stream.
    used: bool,
}

impl OutboundStream {
    /// Queues the next request. An error ends the stream and applies to all of its requests, so only the first request
    /// can fail with [`CallError::NotSent`].
    pub(super) fn send(&mut self, what: u8, payload: Vec<Bytes>) -> Result<(), CallError> {
        if self.used {
            let pushed = self.connection.push(encode_frame(FrameKind::StreamItem, what, self.id, payload));
            return pushed.map_err(CallError::mid_stream);
        }
        // Stream ids must reach the peer in order, because it treats an unknown older id as an ended stream. So the id
        // is assigned again at the first request.
        let queued = {
            let mut table = lock(&self.connection.table);
            if let Some(replies) = table.streams.remove(&self.id) {
                table.id_last += 1;
                self.id = table.id_last;
                table.streams.insert(self.id, replies);
            }
            let frame = encode_frame(FrameKind::StreamItem, what, self.id, payload);
            self.connection.queue(frame.map_err(|e| CallError::NotSent(too_large(e)))?)
        };
        queued.map_err(|e| self.connection.not_sent(e))?;
        self.used = true;
        Ok(())
    }

    /// Waits for the next reply. Cancel safe.
    pub(super) async fn recv(&self) -> Result<(u8, Bytes), CallError> {
        let reply = self.replies.pop().await;
        reply.ok_or_else(|| CallError::Unknown(UnknownReason::Disconnected(self.connection.down_reason())))
    }
}

impl Drop for OutboundStream {
    fn drop(&mut self) {
        let known = lock(&self.connection.table).streams.remove(&self.id).is_some();
        if known && self.used {
            let frame = small_frame(FrameKind::StreamEnd, 0, self.id, vec![]);
            // If the connection is closed, the peer ends the stream anyway.
            let _ = self.connection.outbox.push_always(frame, 0);
        }
    }
}

/// Writes the queued frames in batches until `closed` is set.
pub(super) async fn write_frames(outbox: &Outbox, closed: &Latch, mut write: impl WriteHalf) -> Result<(), String> {
    let mut closed = closed.subscribe();
    while let Some(frames) = outbox.pop_all().await {
        match Runtime::select2(&mut closed, write.write(coalesce(frames))).await {
            Select2::First(_) => return Ok(()),
            Select2::Second(result) => result.map_err(|e| e.to_string())?,
        }
    }
    Ok(())
}

/// Joins adjacent small pieces, so that many small frames become one write.
fn coalesce(frames: VecDeque<(Vec<Bytes>, usize)>) -> Vec<Bytes> {
    let is_small = |part: &Bytes| !FRAMES.join_bytes_max.is_reached_by(part.len());
    let small = frames.iter().flat_map(|(frame, _)| frame).filter(|part| is_small(part));
    let mut joined = BytesMut::with_capacity(small.map(Bytes::len).sum());
    let mut parts = Vec::new();
    for part in frames.into_iter().flat_map(|(frame, _)| frame) {
        if is_small(&part) {
            joined.extend_from_slice(&part);
            continue;
        }
        if !joined.is_empty() {
            parts.push(joined.split().freeze());
        }
        parts.push(part);
    }
    if !joined.is_empty() {
        parts.push(joined.freeze());
    }
    parts
}
