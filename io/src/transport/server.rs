//! The server side of the peer transport: accepts connections and dispatches their requests to a [`PeerService`].

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{BoxStream, StreamExt, unfold};
use openraft_rt::{AsyncRuntime, Select2, Select3};
use quorate_core::cluster_secret::ClusterSecret;
use quorate_core::snapshot::ResumePoint;
use quorate_core::wire::secret::ProofField;
use quorate_core::wire::{
    AppendRequest, AppendResponse, DialTarget, FRAME_BYTES_MAX, Frame, FrameKind, HandshakeError, Hello, PullProgress,
    PullRequest, PulledPart, Reason, RejectCode, Request, Response, ResponseEnvelope, SnapshotMeta, SnapshotPart,
    SnapshotReply, Welcome, WriteError, decode_frame, encode_frame,
};
use quorate_core::{ClusterId, LogId, NodeId, Vote, probe};

use super::cert_binding::PeerIdentity;
use super::config::{TransportConfig, ms};
use super::connection::{Outbox, write_frames};
use super::frames::{read_handshake, small_frame};
use super::handshake::{LocalIdentity, NO_SECRET, SharedIdentity, clusters_differ};
use super::handshake_limit::{HandshakeLimit, RejectionLog};
use super::known_peers::PresenceGuard;
use super::proof::{Transcript, random_bytes};
use super::queue::{BoundedQueue, Latch, PushError, detach};
use crate::platform::net::{Listener, Net, PeerCredential, ReadHalf, WriteHalf};
use crate::platform::{DynListener, DynNet, DynPlatform, DynRead, DynWrite, Moment, Runtime};
use crate::sync::lock;
use crate::tuning::node::FRAMES;

/// The polling interval while a part is being sent.
const BETWEEN_PARTS: Duration = Duration::from_millis(1);

/// The handlers for requests from peers.
pub(crate) trait PeerService: Send + Sync + 'static {
    /// Decides whether to admit the sender of `hello`. The transport checks the protocol version, differing clusters
    /// and the expected node id, but not whether either side may be uninitialized.
    ///
    /// # Errors
    /// The reason, which is sent to the peer.
    fn admit(&self, hello: &Hello) -> Result<(), HandshakeError>;

    /// Called when a member of another cluster dials this node looking for one of its own members. An older binary does
    /// not send `wanted`.
    fn on_foreign_hello(&self, hello: &Hello, wanted: Option<&DialTarget>) {
        let _ = (hello, wanted);
    }

    /// Handles one request. Dropped when the connection breaks.
    fn call(&self, from: PeerIdentity, request: Request) -> impl Future<Output = ResponseEnvelope> + Send;

    /// Handles one append stream: one response per request, in order. The stream may end after an unsuccessful
    /// response. Dropped when the connection breaks.
    fn append(
        &self,
        from: PeerIdentity,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxStream<'static, AppendResponse>;

    /// How much of a snapshot this node has from an earlier transfer, so that the peer sends only the rest. Called
    /// before [`PeerService::snapshot`] gets its first part.
    fn resume_point(&self, from: &PeerIdentity, meta: &SnapshotMeta) -> Option<ResumePoint>;

    /// Receives one snapshot and returns this node's vote. A part is acknowledged when it is taken from the stream; a
    /// stream that ends before [`SnapshotPart::End`] was abandoned. Dropped when the connection breaks. There is no
    /// time limit: the transport sends keepalives meanwhile.
    fn snapshot(
        &self,
        from: PeerIdentity,
        parts: BoxStream<'static, SnapshotPart>,
    ) -> impl Future<Output = Result<Vote, WriteError>> + Send;

    /// Called when a process connects as a peer whose known process is still connected. The service must find out which
    /// of them is running.
    fn on_duplicate(&self, hello: &Hello);

    /// Called when the last inbound connection from a peer closes.
    fn on_disconnect(&self, peer: NodeId);

    /// Streams this node's newest snapshot to a pulling peer; [`PulledPart::Failed`] if it is older than `at_least`. If
    /// this node still has the snapshot in `resume`, streams its manifest and the rest. Polled only when the peer has
    /// capacity. Dropped when the connection breaks.
    fn pull(&self, from: PeerIdentity, at_least: LogId, resume: Option<PullProgress>)
    -> BoxStream<'static, PulledPart>;
}

/// Accepts connections until it is shut down or dropped.
pub(crate) struct PeerServer {
    addr: String,
    shared: Arc<PeerServerState>,
}

struct PeerServerState {
    closed: Latch,
    identity: SharedIdentity,
    handshakes: HandshakeLimit,
    connections: Mutex<ConnectionTable>,
}

#[derive(Default)]
struct ConnectionTable {
    id_last: u64,
    open: BTreeMap<u64, Arc<InboundConnection>>,
}

impl Drop for PeerServer {
    fn drop(&mut self) {
        self.shutdown();
    }
}

impl PeerServer {
    /// Listens at `addr` and serves every peer that the service admits.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub(crate) async fn start<S: PeerService>(
        platform: &DynPlatform,
        addr: &str,
        identity: SharedIdentity,
        config: TransportConfig,
        service: Arc<S>,
    ) -> io::Result<Self> {
        let listener = platform.net().listen(addr).await?;
        let addr = listener.local_addr()?;
        let connections = Mutex::default();
        let handshakes = HandshakeLimit::new(config.handshakes_max, platform.net().is_secure());
        let shared = Arc::new(PeerServerState { closed: Latch::new(), identity, handshakes, connections });
        let acceptor = Arc::new(Acceptor { config, service, shared: shared.clone() });
        detach(acceptor.accept(platform.net().clone(), listener));
        Ok(Self { addr, shared })
    }

    /// The bound address.
    pub(crate) fn local_addr(&self) -> &str {
        &self.addr
    }

    /// Closes the inbound connections of a node that was removed, or whose process has been replaced.
    pub(crate) fn disconnect(&self, node: NodeId) {
        for connection in lock(&self.shared.connections).open.values().filter(|it| it.peer.node_id == node) {
            connection.close();
        }
    }

    /// Closes the connections of formerly unknown nodes whose certificates do not match their new bindings.
    pub(crate) fn check_bindings(&self) {
        for connection in lock(&self.shared.connections).open.values() {
            if self.shared.identity.check_binding(&connection.peer, connection.credential.as_deref()).is_err() {
                connection.close();
            }
        }
    }

    /// Closes the connections of nodes that have neither a certificate nor this secret.
    pub(crate) fn disconnect_strangers(&self, secret: &ClusterSecret) {
        for connection in lock(&self.shared.connections).open.values() {
            if connection.credential.is_none() && connection.key.as_ref() != Some(&secret.key) {
                connection.close();
            }
        }
    }

    /// Stops listening and closes all connections. The tasks end.
    pub(crate) fn shutdown(&self) {
        self.shared.closed.set();
        for connection in lock(&self.shared.connections).open.values() {
            connection.close();
        }
    }
}

/// Accepts connections and performs their handshakes.
struct Acceptor<S> {
    config: TransportConfig,
    service: Arc<S>,
    shared: Arc<PeerServerState>,
}

/// Decrements the counter on drop.
struct InFlightGuard<'a>(&'a AtomicUsize);

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A connection after the handshake.
struct Admitted {
    read: DynRead,
    write: DynWrite,
    buf: BytesMut,
    peer: PeerIdentity,
    key: Option<Vec<u8>>,
    presence: PresenceGuard,
}

impl<S: PeerService> Acceptor<S> {
    async fn accept(self: Arc<Self>, net: DynNet, mut listener: DynListener) {
        /// Time for file descriptors to become free.
        const PAUSE_MS: u64 = 50;
        let mut closed = self.shared.closed.subscribe();
        let rejections = Arc::new(RejectionLog::<Moment>::new());
        loop {
            let (read, write, from) = match Runtime::select2(&mut closed, listener.accept()).await {
                Select2::First(_) => return,
                Select2::Second(Ok(accepted)) => accepted,
                Select2::Second(Err(e)) => {
                    tracing::warn!(error = %e, "cannot accept connections at the peer address");
                    Runtime::sleep(ms(PAUSE_MS)).await;
                    continue;
                }
            };
            let full = lock(&self.shared.connections).open.len() >= self.config.connections_max;
            let Some(mut permit) = (!full).then(|| self.shared.handshakes.acquire(&from)).flatten() else {
                probe!("transport: a listener has too many handshakes in flight", !full);
                rejections.log(&from, "too many are open");
                continue;
            };
            let this = self.clone();
            let net = net.clone();
            let rejections = rejections.clone();
            detach(async move {
                let mut closed = this.shared.closed.subscribe();
                let handshake = this.handshake(&net, read, write);
                let admitted = match Runtime::select3(&mut closed, permit.evicted(), handshake).await {
                    Select3::First(_) => return,
                    Select3::Second(()) => return rejections.log(&from, "too many handshakes are in flight"),
                    Select3::Third(Ok(admitted)) => admitted,
                    Select3::Third(Err(e)) if e.kind() == io::ErrorKind::PermissionDenied => {
                        return rejections.log(&from, &e.to_string());
                    }
                    Select3::Third(Err(e)) => return tracing::debug!(from, error = %e, "handshake failed"),
                };
                drop(permit);
                this.serve(admitted, from).await;
            });
        }
    }

    /// Fails with [`PermissionDenied`](io::ErrorKind::PermissionDenied) if the peer is not who it claims to be.
    async fn handshake(&self, net: &DynNet, read: DynRead, write: DynWrite) -> io::Result<Admitted> {
        let mut buf = BytesMut::new();
        let greeting = async {
            let (mut read, write) = net.secure_inbound(read, write).await?;
            let frame = read_handshake(&mut read, &mut buf).await?;
            Ok((read, write, frame))
        };
        let (mut read, mut write, frame) = self.in_time(greeting).await?;
        if frame.kind != FrameKind::Hello {
            return Err(io::Error::other("not a handshake"));
        }
        let wanted = DialTarget::decode(frame.payload.clone()).map_err(io::Error::other)?;
        let nonce = ProofField::of_payload(frame.payload.clone()).map_err(io::Error::other)?;
        let hello = Hello::decode(frame.payload.clone()).map_err(io::Error::other)?;
        let keys = || self.shared.identity.keys().of_dialler(hello.cluster_id);
        let mut key = None;
        let mut own_proof = None;
        if !nonce.is_empty() && !keys().is_empty() {
            let transcript = Transcript { hello: frame.payload, nonce: random_bytes().into() };
            let proof = self.in_time(transcript.challenge((&mut read, &mut write), &mut buf)).await?;
            // A key that was replaced during the wait proves nothing.
            key = transcript.proven_key(keys(), &proof);
            own_proof = key.as_ref().map(|key| transcript.welcome_proof(key));
        }
        let Hello { cluster_id, node_id, process, .. } = hello;
        let has_credential = key.is_some() || read.credential().is_some();
        let peer = PeerIdentity { node_id, cluster_id, process, name: hello.name.clone(), has_credential };
        // This comes first, because `check_hello` updates what this node knows about the peer.
        if let Err(why) = self.shared.identity.check_binding(&peer, read.credential().as_deref()) {
            let error = HandshakeError::new(RejectCode::Other, &why);
            self.in_time(write.write(small_frame(FrameKind::Refused, 0, 0, error.encode()))).await?;
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        let (version, presence) = match self.check_hello(&hello, wanted.as_ref(), has_credential) {
            Ok(checked) => checked,
            Err(error) => {
                self.in_time(write.write(small_frame(FrameKind::Refused, 0, 0, error.encode()))).await?;
                // The other rejections have codes of their own, and are part of normal operation.
                let is_denied = error.code == RejectCode::Other;
                let kind = if is_denied { io::ErrorKind::PermissionDenied } else { io::ErrorKind::Other };
                return Err(io::Error::new(kind, format!("node {} ({:?}): {error}", hello.node_id, hello.name)));
            }
        };
        let LocalIdentity { cluster_id, node_id, process, name, .. } = self.shared.identity.get();
        let mut welcome = Welcome { version, cluster_id, node_id, process, name }.encode();
        welcome.extend(own_proof.map(ProofField::to_suffix));
        self.in_time(write.write(small_frame(FrameKind::Welcome, 0, 0, welcome))).await?;
        Ok(Admitted { read, write, buf, peer, key, presence })
    }

    /// One step of a handshake. Each has its own timeout, so that a distant peer has time for all round trips.
    async fn in_time<T: Send>(&self, step: impl Future<Output = io::Result<T>> + Send) -> io::Result<T> {
        let result = Runtime::timeout(ms(self.config.handshake_ms), step).await;
        result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Negotiates the protocol version and registers the sender among the known peers.
    fn check_hello(
        &self,
        hello: &Hello,
        wanted: Option<&DialTarget>,
        has_credential: bool,
    ) -> Result<(u32, PresenceGuard), HandshakeError> {
        let version = hello.version()?;
        let local = self.shared.identity.get();
        let expects_other = hello.expect.map_or(wanted.is_some(), |id| id != local.node_id);
        if expects_other && hello.cluster_id != ClusterId::NONE && hello.cluster_id != local.cluster_id {
            self.service.on_foreign_hello(hello, wanted);
        }
        let differ = clusters_differ(hello.cluster_id, local.cluster_id);
        let admitted = if differ { Ok(()) } else { self.service.admit(hello) };
        // A node that was removed long ago may expect old ids, but must still learn of its removal.
        if let Err(error) = &admitted
            && error.code == RejectCode::Removed
        {
            return Err(error.clone());
        }
        if hello.expect.is_some_and(|id| id != local.node_id) {
            return Err(HandshakeError::new(RejectCode::NotThisNode, format!("this is node {}", local.node_id)));
        }
        if differ {
            let own = local.cluster_id;
            let other = hello.cluster_id;
            let text = format!("it is in cluster {own}, and the dialling node is in {other}");
            return Err(HandshakeError::new(RejectCode::OtherCluster, text));
        }
        admitted?;
        let is_trusted = has_credential || !self.shared.identity.keys().is_enforced(local.cluster_id);
        let presence = self.shared.identity.known().admit(hello.node_id, &hello.process, is_trusted);
        let presence = presence.inspect_err(|error| {
            if error.code == RejectCode::Busy {
                self.service.on_duplicate(hello);
            }
        })?;
        // This comes last, so that a disk from before the secret learns that it was rolled back.
        if !is_trusted && hello.cluster_id != ClusterId::NONE {
            return Err(HandshakeError::new(RejectCode::Other, format!("the dialling node {NO_SECRET}")));
        }
        Ok((version, presence))
    }

    async fn serve(self: Arc<Self>, admitted: Admitted, from: String) {
        let Admitted { read, write, buf, peer, key, presence } = admitted;
        let node_id = peer.node_id;
        let credential = read.credential();
        let (read, write) = self.shared.identity.traffic().meter(node_id, read, write);
        // One response for each accepted request, plus capacity for stream replies.
        let frames_max = self.config.queue_frames_max.saturating_add(self.config.requests_max);
        let connection = Arc::new(InboundConnection {
            peer,
            key,
            credential,
            outbox: BoundedQueue::new(frames_max, self.config.queue_bytes_max),
            closed: Latch::new(),
            presence: Mutex::new(Some(presence)),
            streams: Mutex::default(),
            in_flight: AtomicUsize::new(0),
        });
        let id = {
            let mut connections = lock(&self.shared.connections);
            connections.id_last += 1;
            let id = connections.id_last;
            connections.open.insert(id, connection.clone());
            id
        };
        if self.shared.closed.is_set() {
            connection.close();
        }
        let writer = connection.clone();
        detach(async move {
            // The reader logs why the connection broke.
            let _ = write_frames(&writer.outbox, &writer.closed, write).await;
            writer.close();
        });
        let dispatcher = Arc::new(Dispatcher { server: self.clone(), connection: connection.clone() });
        if let Err(reason) = dispatcher.receive(read, buf).await {
            tracing::debug!(from, peer = %node_id, reason, "connection closed");
        }
        connection.close();
        let is_gone = {
            let mut connections = lock(&self.shared.connections);
            connections.open.remove(&id);
            connections.open.values().all(|other| other.peer.node_id != node_id)
        };
        if is_gone && !self.shared.closed.is_set() {
            self.service.on_disconnect(node_id);
        }
    }
}

/// The accepting side of one stream.
struct InboundStream {
    /// The received requests: type byte and payload.
    items: BoundedQueue<(u8, Bytes)>,
    /// Set when the peer wants no more responses.
    ended: Latch,
}

impl InboundStream {
    fn end(&self) {
        self.items.close();
        self.ended.set();
    }
}

/// The accepting side of one connection.
struct InboundConnection {
    peer: PeerIdentity,
    /// The key that the peer has proven.
    key: Option<Vec<u8>>,
    credential: Option<Arc<dyn PeerCredential>>,
    outbox: Outbox,
    closed: Latch,
    /// Held until the connection is closed.
    presence: Mutex<Option<PresenceGuard>>,
    streams: Mutex<InboundStreams>,
    in_flight: AtomicUsize,
}

#[derive(Default)]
struct InboundStreams {
    /// Ids increase, so any id up to this one that is not open has ended.
    id_last: u64,
    open: BTreeMap<u64, Arc<InboundStream>>,
}

impl InboundConnection {
    fn close(&self) {
        self.closed.set();
        drop(lock(&self.presence).take());
        self.outbox.close();
        let streams = std::mem::take(&mut lock(&self.streams).open);
        for stream in streams.into_values() {
            stream.end();
        }
    }

    /// Queues a frame. A peer that lets its responses pile up is disconnected.
    fn push(&self, frame: Vec<Bytes>) {
        let bytes = frame.iter().map(Bytes::len).sum();
        if self.outbox.push(frame, bytes) == Err(PushError::Full) {
            self.close();
        }
    }

    /// Sends a small response.
    fn respond(&self, id: u64, response: &Response) {
        let (what, payload) = response.encode();
        self.push(small_frame(FrameKind::Response, what, id, payload));
    }

    /// Sends a response. Other frames may be interleaved with the parts of a large one.
    async fn respond_in_parts(&self, id: u64, response: &ResponseEnvelope) {
        let (what, mut payload) = response.encode();
        let mut left: usize = payload.iter().map(Bytes::len).sum();
        let part_bytes = FRAMES.part_bytes_max.get();
        while FRAMES.part_bytes_max.is_exceeded_by(left) {
            let part = take_front(&mut payload, part_bytes);
            left -= part_bytes;
            self.push(small_frame(FrameKind::ResponsePart, what, id, part));
            while !self.outbox.is_empty() && !self.closed.is_set() {
                Runtime::sleep(BETWEEN_PARTS).await;
            }
        }
        self.push(small_frame(FrameKind::Response, what, id, payload));
    }

    fn reply_to_snapshot(&self, id: u64, reply: SnapshotReply) {
        let (what, payload) = reply.encode();
        self.push(small_frame(FrameKind::StreamReply, what, id, payload));
    }

    fn end_stream(&self, id: u64) {
        let stream = lock(&self.streams).open.remove(&id);
        if let Some(stream) = stream {
            stream.end();
            self.push(small_frame(FrameKind::StreamEnd, 0, id, vec![]));
        }
    }
}

/// Takes this many bytes off the front, without copying them.
fn take_front(payload: &mut Vec<Bytes>, bytes: usize) -> Vec<Bytes> {
    let mut front = Vec::new();
    let mut wanted = bytes;
    while let Some(first) = payload.first_mut().filter(|_| wanted > 0) {
        let part = first.split_to(first.len().min(wanted));
        wanted -= part.len();
        if first.is_empty() {
            payload.remove(0);
        }
        front.push(part);
    }
    front
}

/// Copies a small payload. A command in it may live long, and must not retain the whole receive buffer, which
/// heartbeats fill between two writes.
fn copy_if_small(payload: Bytes) -> Bytes {
    if FRAMES.small_bytes_max.is_exceeded_by(payload.len()) { payload } else { Bytes::copy_from_slice(&payload) }
}

/// Dispatches the requests and streams of one connection to the service.
struct Dispatcher<S> {
    server: Arc<Acceptor<S>>,
    connection: Arc<InboundConnection>,
}

impl<S: PeerService> Dispatcher<S> {
    /// Reads frames until the connection closes. The error is the reason why it broke.
    async fn receive(self: Arc<Self>, mut read: impl ReadHalf, mut buf: BytesMut) -> Result<(), String> {
        let mut closed = self.connection.closed.subscribe();
        let idle_max = ms(self.server.config.idle_ms_max);
        loop {
            while let Some(frame) = decode_frame(&mut buf, FRAME_BYTES_MAX).map_err(|e| e.to_string())? {
                self.handle(frame)?;
            }
            match Runtime::select2(&mut closed, Runtime::timeout(idle_max, read.read(&mut buf))).await {
                Select2::First(_) => return Ok(()),
                Select2::Second(Ok(Ok(0))) => return Err("closed by the peer".to_owned()),
                Select2::Second(Ok(Ok(_))) => {}
                Select2::Second(Ok(Err(e))) => return Err(e.to_string()),
                Select2::Second(Err(_)) => {
                    probe!("transport: the accepting side closes an idle connection");
                    return Err("the peer is silent".to_owned());
                }
            }
        }
    }

    fn handle(self: &Arc<Self>, frame: Frame) -> Result<(), String> {
        let connection = &self.connection;
        let frame = Frame { payload: copy_if_small(frame.payload), ..frame };
        match frame.kind {
            FrameKind::Ping => connection.push(small_frame(FrameKind::Pong, 0, frame.id, vec![])),
            FrameKind::Request => match Request::decode(frame.what, frame.payload) {
                Ok(request) => self.start_call(frame.id, request),
                Err(e) => {
                    tracing::warn!(peer = %connection.peer.node_id, error = %e, "a peer sent an invalid request");
                    let failure = WriteError::NotApplied(Reason::Invalid(e.to_string()));
                    connection.respond(frame.id, &Response::Failed(failure));
                }
            },
            FrameKind::StreamItem => {
                let Some(stream) = self.stream_for(&frame) else { return Ok(()) };
                let bytes = frame.payload.len();
                if stream.items.push((frame.what, frame.payload), bytes) == Err(PushError::Full) {
                    return Err("a stream has more requests in flight than its window allows".to_owned());
                }
            }
            FrameKind::StreamEnd => {
                let stream = lock(&connection.streams).open.remove(&frame.id);
                if let Some(stream) = stream {
                    stream.end();
                }
            }
            kind => return Err(format!("unexpected frame of kind {kind:?}")),
        }
        Ok(())
    }

    fn start_call(&self, id: u64, request: Request) {
        // Raft's own requests are few, and must not starve behind client requests.
        let is_raft =
            !matches!(request, Request::Write(_) | Request::ReadIndex | Request::Bootstrap(_) | Request::Member(_));
        let in_flight = self.connection.in_flight.fetch_add(1, Ordering::SeqCst);
        if !is_raft && in_flight >= self.server.config.requests_max {
            probe!("transport: a connection has too many requests in flight");
            self.connection.in_flight.fetch_sub(1, Ordering::SeqCst);
            return self.connection.respond(id, &Response::Failed(WriteError::NotApplied(Reason::Overloaded)));
        }
        let server = self.server.clone();
        let connection = self.connection.clone();
        detach(async move {
            let _guard = InFlightGuard(&connection.in_flight);
            let mut closed = connection.closed.subscribe();
            // Boxed: the future takes kilobytes, which would be copied whenever the task is moved.
            let call = Box::pin(server.service.call(connection.peer.clone(), request));
            if let Select2::Second(response) = Runtime::select2(&mut closed, call).await {
                connection.respond_in_parts(id, &response).await;
            }
        });
    }

    /// The stream that a frame belongs to; its first frame opens it. `None` if the stream has ended.
    fn stream_for(self: &Arc<Self>, frame: &Frame) -> Option<Arc<InboundStream>> {
        let id = frame.id;
        let config = &self.server.config;
        let mut streams = lock(&self.connection.streams);
        if id <= streams.id_last {
            return streams.open.get(&id).cloned();
        }
        streams.id_last = id;
        if streams.open.len() >= config.streams_max {
            drop(streams);
            tracing::warn!(peer = %self.connection.peer.node_id, "a peer opened too many streams on a connection");
            self.connection.push(small_frame(FrameKind::StreamEnd, 0, id, vec![]));
            return None;
        }
        let items = BoundedQueue::new(config.stream_requests_max, config.stream_bytes_max + FRAME_BYTES_MAX);
        let stream = Arc::new(InboundStream { items, ended: Latch::new() });
        streams.open.insert(id, stream.clone());
        drop(streams);
        let this = self.clone();
        let source = stream.clone();
        let what = frame.what;
        detach(async move {
            let closed = this.connection.closed.subscribe();
            let ended = source.ended.subscribe();
            let work = async {
                match what {
                    0 => this.serve_appends(id, source).await,
                    what if PullRequest::opens(what) => this.serve_pull(id, source).await,
                    _ => this.serve_snapshot(id, source).await,
                }
            };
            Runtime::select3(closed, ended, work).await;
            this.connection.end_stream(id);
        });
        Some(stream)
    }

    async fn serve_appends(&self, id: u64, source: Arc<InboundStream>) {
        let peer = self.connection.peer.node_id;
        let requests = unfold(source, move |source| async move {
            let (_, payload) = source.items.pop().await?;
            let request = AppendRequest::decode(payload);
            let request = request.inspect_err(|e| tracing::warn!(%peer, error = %e, "a peer sent an invalid append"));
            Some((request.ok()?, source))
        });
        let mut responses = self.server.service.append(self.connection.peer.clone(), requests.boxed());
        while let Some(response) = responses.next().await {
            self.connection.push(small_frame(FrameKind::StreamReply, 0, id, response.encode()));
        }
    }

    async fn serve_snapshot(self: &Arc<Self>, id: u64, source: Arc<InboundStream>) {
        let peer = self.connection.peer.node_id;
        let parts = unfold((source, self.clone(), None), move |(source, this, response)| async move {
            if let Some(response) = response {
                this.connection.reply_to_snapshot(id, response);
            }
            let (what, payload) = source.items.pop().await?;
            let part = SnapshotPart::decode(what, payload);
            let part = part.inspect_err(|e| tracing::warn!(%peer, error = %e, "invalid part of a snapshot")).ok()?;
            let response = match &part {
                // Acknowledged only when the service polls for more, so that a rejection is the first reply.
                SnapshotPart::Begin { meta, .. } => {
                    let point = this.server.service.resume_point(&this.connection.peer, meta);
                    Some(point.map_or(SnapshotReply::Taken, SnapshotReply::GoOn))
                }
                _ => {
                    this.connection.reply_to_snapshot(id, SnapshotReply::Taken);
                    None
                }
            };
            Some((part, (source, this, response)))
        });
        let mut received = Box::pin(self.server.service.snapshot(self.connection.peer.clone(), parts.boxed()));
        let last = loop {
            match Runtime::select2(&mut received, Runtime::sleep(ms(self.server.config.ping_ms))).await {
                Select2::First(Ok(vote)) => break SnapshotReply::Installed(vote),
                Select2::First(Err(failure)) => break SnapshotReply::Failed(failure),
                Select2::Second(()) => self.connection.reply_to_snapshot(id, SnapshotReply::Working),
            }
        };
        self.connection.reply_to_snapshot(id, last);
    }

    /// Has no timeout: a peer that requests no part is still busy with the parts that it has received.
    async fn serve_pull(&self, id: u64, source: Arc<InboundStream>) {
        let peer = self.connection.peer.node_id;
        let mut parts = None;
        while let Some((what, payload)) = source.items.pop().await {
            let parts = match (PullRequest::decode(what, payload), &mut parts) {
                (Ok(PullRequest::Begin { at_least, begun: resume }), None) => {
                    parts.insert(self.server.service.pull(self.connection.peer.clone(), at_least, resume))
                }
                (Ok(PullRequest::Next), Some(parts)) => parts,
                _ => return tracing::warn!(%peer, "a peer that pulls a snapshot sent an invalid request"),
            };
            let Some(part) = parts.next().await else { return };
            let (what, payload) = part.encode();
            match encode_frame(FrameKind::StreamReply, what, id, payload) {
                Ok(frame) => self.connection.push(frame),
                Err(error) => return tracing::warn!(%peer, %error, "cannot send a part of a snapshot"),
            }
            if part.is_last() {
                return;
            }
        }
    }
}
