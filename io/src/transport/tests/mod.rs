//! Tests of the transport over an in-memory network, on tokio.

mod memory;
mod resolver;
mod streams;

use std::assert_matches;
use std::future::{Future, pending};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use futures_util::stream::{BoxStream, StreamExt};
use openraft_rt::AsyncRuntime;
use quorate_core::process::Process;
use quorate_core::snapshot::{ResumePoint, Trailer};
use quorate_core::wire::{
    AppendRequest, AppendResponse, FRAME_BYTES_MAX, FrameKind, HandshakeError, Hello, PROTOCOL_VERSION, PullProgress,
    PulledPart, Reason, RejectCode, Request, Response, ResponseEnvelope, SnapshotMeta, SnapshotPart, Welcome,
    WriteError,
};
use quorate_core::{ClusterId, LogId, NodeId, Vote};
use tokio::sync::watch;

use self::memory::MemoryNet;
use super::frames::{read_handshake, small_frame};
use super::*;
use crate::platform::Runtime;
use crate::platform::net::{Listener, Net, ReadHalf, WriteHalf};

const CLUSTER: ClusterId = ClusterId(77);
const SERVER: NodeId = NodeId(2);
const SECONDS: Duration = Duration::from_secs(10);

/// Runs a test on tokio, with a timeout.
fn run(test: impl Future<Output = ()> + Send + 'static) {
    Runtime::new(2).block_on(async {
        Runtime::timeout(Duration::from_secs(30), test).await.expect("the test hangs");
    });
}

/// Echoes bootstrap messages, but never responds to `hang`.
struct TestService {
    reject: Mutex<Option<HandshakeError>>,
    hellos: Mutex<Vec<Hello>>,
    /// Peers whose last connection has closed.
    gone: watch::Sender<u64>,
    /// Append requests or chunks consumed, over all streams.
    taken: watch::Sender<u64>,
    /// Streams that have ended.
    ended: watch::Sender<u64>,
    /// Streams consume requests only while this exceeds `taken`.
    allowed: watch::Sender<u64>,
}

impl TestService {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            reject: Mutex::new(None),
            hellos: Mutex::default(),
            gone: watch::Sender::new(0),
            taken: watch::Sender::new(0),
            ended: watch::Sender::new(0),
            allowed: watch::Sender::new(u64::MAX),
        })
    }
}

/// Counts an ended stream, however it ends.
struct StreamEndGuard(Arc<watch::Sender<u64>>);

impl Drop for StreamEndGuard {
    fn drop(&mut self) {
        self.0.send_modify(|n| *n += 1);
    }
}

async fn reaches(sender: &watch::Sender<u64>, wanted: u64) {
    let mut receiver = sender.subscribe();
    receiver.wait_for(|n| *n >= wanted).await.unwrap();
}

impl PeerService for TestService {
    fn pull(&self, _: PeerIdentity, at_least: LogId, _: Option<PullProgress>) -> BoxStream<'static, PulledPart> {
        let last = match at_least.index {
            0 => PulledPart::Failed(WriteError::NotApplied(Reason::NotReady("none".to_owned()))),
            _ => PulledPart::End(Bytes::new()),
        };
        let chunk = |n: u64| PulledPart::Chunk(n.to_le_bytes().to_vec().into());
        futures_util::stream::iter((0..at_least.index).map(chunk).chain([last])).boxed()
    }

    fn on_duplicate(&self, _: &Hello) {}

    fn on_disconnect(&self, _: NodeId) {
        self.gone.send_modify(|n| *n += 1);
    }

    fn admit(&self, hello: &Hello) -> Result<(), HandshakeError> {
        self.hellos.lock().unwrap().push(hello.clone());
        self.reject.lock().unwrap().clone().map_or(Ok(()), Err)
    }

    async fn call(&self, _from: PeerIdentity, request: Request) -> ResponseEnvelope {
        let response = match request {
            Request::Bootstrap(message) if &message[..] == b"hang" => pending().await,
            Request::Bootstrap(message) if &message[..] == b"large" => Response::Bootstrap(large()),
            Request::Bootstrap(message) => Response::Bootstrap(message),
            _ => Response::NotLeader(None),
        };
        response.into()
    }

    fn append(
        &self,
        _from: PeerIdentity,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxStream<'static, AppendResponse> {
        let taken = self.taken.clone();
        let allowed = self.allowed.clone();
        let ended = StreamEndGuard(Arc::new(self.ended.clone()));
        requests
            .then(move |request| {
                let _ended = &ended;
                let taken = taken.clone();
                let allowed = allowed.clone();
                async move {
                    let next = *taken.borrow() + 1;
                    reaches(&allowed, next).await;
                    taken.send_modify(|n| *n += 1);
                    AppendResponse::Success(request.last())
                }
            })
            .boxed()
    }

    /// Has a partial snapshot at entry 9.
    fn resume_point(&self, _: &PeerIdentity, meta: &SnapshotMeta) -> Option<ResumePoint> {
        let tally = Trailer { chunks: 3, ..Trailer::default() };
        meta.last_log_id
            .filter(|last| last.index == 9)
            .map(|_| ResumePoint { tally, after: Bytes::from_static(b"key") })
    }

    async fn snapshot(
        &self,
        _from: PeerIdentity,
        mut parts: BoxStream<'static, SnapshotPart>,
    ) -> Result<Vote, WriteError> {
        let _ended = StreamEndGuard(Arc::new(self.ended.clone()));
        let mut started = None;
        loop {
            let next = *self.taken.borrow() + 1;
            reaches(&self.allowed, next).await;
            match parts.next().await {
                Some(SnapshotPart::Begin { vote, .. }) => started = Some(vote),
                Some(SnapshotPart::Chunk(_)) => self.taken.send_modify(|n| *n += 1),
                Some(SnapshotPart::End(trailer)) if &trailer[..] == b"good" => return Ok(started.unwrap()),
                _ => return Err(WriteError::NotApplied(Reason::Invalid("bad trailer".to_owned()))),
            }
        }
    }
}

fn start(boot_epoch: u64, run: u64) -> Process {
    Process { boot_epoch, run, ..Process::default() }
}

fn identity(node: u64, cluster_id: ClusterId) -> SharedIdentity {
    let node_id = NodeId(node);
    let name = format!("n{node}");
    SharedIdentity::new(LocalIdentity { cluster_id, node_id, process: start(1, node), name, membership: None })
}

/// One node that accepts and one that dials.
struct Pair {
    net: MemoryNet,
    service: Arc<TestService>,
    server: PeerServer,
    peers: PeerClient,
    target: PeerTarget,
}

async fn pair(config: TransportConfig) -> Pair {
    let net = MemoryNet::new();
    let platform = net.platform();
    let service = TestService::new();
    let server =
        PeerServer::start(&platform, "b:1", identity(2, CLUSTER), config.clone(), service.clone()).await.unwrap();
    let peers = PeerClient::new(platform, identity(1, CLUSTER), config);
    Pair { net, service, server, peers, target: target() }
}

fn target() -> PeerTarget {
    PeerTarget { node: Some(SERVER), addrs: vec!["b:1".to_owned()] }
}

fn bootstrap(text: &str) -> Request {
    Request::Bootstrap(Bytes::copy_from_slice(text.as_bytes()))
}

impl Pair {
    async fn echo(&self, text: &str) -> Result<(), CallError> {
        match self.peers.call(&self.target, &bootstrap(text), SECONDS).await? {
            Response::Bootstrap(bytes) => assert_eq!(bytes, text.as_bytes()),
            other => panic!("{other:?}"),
        }
        Ok(())
    }
}

#[test]
fn concurrent_requests_get_their_own_responses() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let hang = bootstrap("hang");
        let mut hanging = Box::pin(pair.peers.call(&pair.target, &hang, SECONDS));
        assert!(futures_util::poll!(&mut hanging).is_pending());
        let calls = (0..200).map(|i| {
            let pair = &pair;
            async move { pair.echo(&format!("message {i}")).await }
        });
        assert!(join_all(calls).await.into_iter().all(|result| result.is_ok()));
        assert_eq!(pair.service.hellos.lock().unwrap().len(), 1);
        assert_eq!(pair.peers.peer_identity(SERVER).unwrap().name, "n2");
        pair.echo(&"large ".repeat(1_000_000)).await.unwrap();
    });
}

/// Larger than any frame.
fn large() -> Bytes {
    (0..5_000_000_u32).flat_map(u32::to_le_bytes).collect()
}

#[test]
fn large_response_is_chunked_and_interleaved_with_others() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        assert!(large().len() > FRAME_BYTES_MAX);
        let request = bootstrap("large");
        let mut call = Box::pin(pair.peers.call(&pair.target, &request, SECONDS));
        assert!(futures_util::poll!(&mut call).is_pending());
        pair.echo("between").await.unwrap();
        assert!(call.await == Ok(Response::Bootstrap(large())), "it differs");
    });
}

#[test]
fn a_deadline_leaves_the_outcome_unknown_and_the_connection_usable() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let result = pair.peers.call(&pair.target, &bootstrap("hang"), Duration::from_millis(50)).await;
        assert_eq!(result, Err(CallError::Unknown(UnknownReason::Timeout)));
        pair.echo("again").await.unwrap();
        assert_eq!(pair.service.hellos.lock().unwrap().len(), 1);
    });
}

#[test]
fn oversized_request_is_not_sent() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let request = Request::Bootstrap(Bytes::from(vec![0; FRAME_BYTES_MAX]));
        let result = pair.peers.call(&pair.target, &request, SECONDS).await;
        assert_matches!(result, Err(CallError::NotSent(NotSentReason::TooLarge { .. })));
        pair.echo("again").await.unwrap();
    });
}

#[test]
fn a_broken_connection_leaves_the_outcome_unknown_and_is_replaced() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        pair.echo("first").await.unwrap();
        let hang = bootstrap("hang");
        let mut hanging = Box::pin(pair.peers.call(&pair.target, &hang, SECONDS));
        assert!(futures_util::poll!(&mut hanging).is_pending());
        pair.net.cut_all();
        assert_matches!(hanging.await, Err(CallError::Unknown(UnknownReason::Disconnected(_))));
        pair.echo("second").await.unwrap();
        assert_eq!(pair.service.hellos.lock().unwrap().len(), 2);
    });
}

#[test]
fn an_unreachable_peer_fails_fast_and_is_dialled_again() {
    run(async {
        let net = MemoryNet::new();
        let platform = net.platform();
        let peers = PeerClient::new(platform.clone(), identity(1, CLUSTER), TransportConfig::default());
        for _ in 0..3 {
            let result = peers.call(&target(), &bootstrap("x"), SECONDS).await;
            assert_matches!(result, Err(CallError::NotSent(NotSentReason::Unreachable(_))));
        }
        let config = TransportConfig::default();
        let _server =
            PeerServer::start(&platform, "b:1", identity(2, CLUSTER), config, TestService::new()).await.unwrap();
        while peers.call(&target(), &bootstrap("x"), SECONDS).await.is_err() {
            Runtime::sleep(Duration::from_millis(5)).await;
        }
    });
}

#[test]
fn the_next_address_is_tried() {
    run(async {
        let mut pair = pair(TransportConfig::default()).await;
        pair.target.addrs.insert(0, "nobody:1".to_owned());
        pair.echo("x").await.unwrap();
    });
}

#[test]
fn handshake_rejections_carry_their_reason() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let dial = |cluster, target: PeerTarget| {
            let peers = PeerClient::new(pair.net.platform(), identity(3, cluster), TransportConfig::default());
            async move {
                match peers.call(&target, &bootstrap("x"), SECONDS).await {
                    Err(CallError::NotSent(NotSentReason::Rejected(error))) => Some(error.code),
                    Ok(_) => None,
                    Err(e) => panic!("{e}"),
                }
            }
        };
        assert_eq!(dial(ClusterId(5), target()).await, Some(RejectCode::OtherCluster));
        let other = PeerTarget { node: Some(NodeId(9)), ..target() };
        assert_eq!(dial(CLUSTER, other.clone()).await, Some(RejectCode::NotThisNode));
        assert_eq!(dial(ClusterId::NONE, PeerTarget { node: None, ..target() }).await, None);
        *pair.service.reject.lock().unwrap() = Some(HandshakeError::new(RejectCode::Removed, "gone"));
        assert_eq!(dial(CLUSTER, target()).await, Some(RejectCode::Removed));
        assert_eq!(dial(CLUSTER, other).await, Some(RejectCode::Removed), "regardless of the expected node");
        assert_eq!(dial(ClusterId(5), target()).await, Some(RejectCode::OtherCluster));
    });
}

#[test]
fn older_boot_epoch_is_rejected() {
    run(async {
        let net = MemoryNet::new();
        let platform = net.platform();
        let peers = PeerClient::new(platform.clone(), identity(1, CLUSTER), TransportConfig::default());
        let mut listener = net.listen("b:1").await.unwrap();
        let epochs = async {
            for process in [start(5, 1), start(4, 2)] {
                let (mut read, mut write, _) = listener.accept().await.unwrap();
                read_handshake(&mut read, &mut BytesMut::new()).await.unwrap();
                let welcome = Welcome {
                    version: PROTOCOL_VERSION,
                    cluster_id: CLUSTER,
                    node_id: SERVER,
                    process,
                    name: String::new(),
                };
                write.write(small_frame(FrameKind::Welcome, 0, 0, welcome.encode())).await.unwrap();
            }
        };
        let calls = async {
            // Admitted, and then disconnected, before or after the request was sent.
            let result = peers.call(&target(), &bootstrap("x"), SECONDS).await;
            let disconnected = matches!(
                result,
                Err(CallError::Unknown(UnknownReason::Disconnected(_))
                    | CallError::NotSent(NotSentReason::Unreachable(_)))
            );
            assert!(disconnected, "{result:?}");
            let result = peers.call(&target(), &bootstrap("x"), SECONDS).await;
            let Err(CallError::NotSent(NotSentReason::StaleProcess(error))) = result else { panic!("{result:?}") };
            assert_eq!(error.code, RejectCode::StaleEpoch);
        };
        futures_util::future::join(epochs, calls).await;
    });
}

#[test]
fn joining_a_cluster_means_a_new_handshake() {
    run(async {
        let net = MemoryNet::new();
        let platform = net.platform();
        let service = TestService::new();
        let config = TransportConfig::default();
        let here = identity(1, ClusterId::NONE);
        let there = identity(2, ClusterId::NONE);
        let server = PeerServer::start(&platform, "b:1", there, config.clone(), service.clone()).await.unwrap();
        let peers = PeerClient::new(platform, here.clone(), config);
        let pair = Pair { net, service, server, peers, target: target() };
        pair.echo("blank").await.unwrap();
        here.set_cluster(CLUSTER);
        pair.echo("member").await.unwrap();
        let clusters: Vec<_> = pair.service.hellos.lock().unwrap().iter().map(|hello| hello.cluster_id).collect();
        assert_eq!(clusters, [ClusterId::NONE, CLUSTER]);
    });
}

#[test]
fn garbage_closes_the_connection_and_nothing_else() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        let hello = hello();
        let huge = u32::MAX.to_le_bytes().to_vec();
        let unexpected = small_frame(FrameKind::Welcome, 0, 0, vec![]).concat();
        let openings = [vec![0; 4096], huge.clone(), b"GET / HTTP/1.1\r\n\r\n".repeat(300), unexpected.clone()];
        let late = [vec![7; 100], huge, unexpected].map(|garbage| [hello.clone(), garbage].concat());
        for garbage in openings.into_iter().chain(late) {
            let (mut read, mut write) = pair.net.connect("b:1").await.unwrap();
            // The peer may have hung up before it has read everything.
            let _ = write.write(vec![garbage.into()]).await;
            let mut buf = BytesMut::new();
            while !matches!(read.read(&mut buf).await, Ok(0) | Err(_)) {}
        }
        // An undecodable request gets an error response, and later requests still work.
        let (mut read, mut write) = pair.net.connect("b:1").await.unwrap();
        let request = small_frame(FrameKind::Request, 99, 1, vec![]).concat();
        write.write(vec![[hello, request].concat().into()]).await.unwrap();
        let mut buf = BytesMut::new();
        assert_eq!(read_handshake(&mut read, &mut buf).await.unwrap().kind, FrameKind::Welcome);
        let frame = read_handshake(&mut read, &mut buf).await.unwrap();
        let response = Response::decode(frame.what, frame.payload);
        assert_matches!(response, Ok(Response::Failed(WriteError::NotApplied(Reason::Invalid(_)))));
        pair.echo("still there").await.unwrap();
    });
}

/// The first frame that a peer sends.
fn hello() -> Vec<u8> {
    let hello = Hello {
        version_min: PROTOCOL_VERSION,
        version_max: PROTOCOL_VERSION,
        cluster_id: CLUSTER,
        node_id: NodeId(6),
        process: start(1, 6),
        name: String::new(),
        expect: None,
        purpose: quorate_core::wire::Purpose::Control,
        membership: None,
    };
    small_frame(FrameKind::Hello, 0, 0, hello.encode()).concat()
}

/// Accepts one connection, completes the handshake, and then neither reads nor writes.
async fn stalled_peer(net: &MemoryNet) -> impl Future<Output = (memory::MemoryRead, memory::MemoryWrite)> + use<> {
    let mut listener = net.listen("b:1").await.unwrap();
    async move {
        let (mut read, mut write, _) = listener.accept().await.unwrap();
        read_handshake(&mut read, &mut BytesMut::new()).await.unwrap();
        let welcome = Welcome {
            version: PROTOCOL_VERSION,
            cluster_id: CLUSTER,
            node_id: SERVER,
            process: start(1, 2),
            name: String::new(),
        };
        write.write(small_frame(FrameKind::Welcome, 0, 0, welcome.encode())).await.unwrap();
        (read, write)
    }
}

#[test]
fn full_send_queue_rejects_requests() {
    run(async {
        let net = MemoryNet::new();
        let stalled = stalled_peer(&net).await;
        let config = TransportConfig { queue_frames_max: 4, ..Default::default() };
        let peers = PeerClient::new(net.platform(), identity(1, CLUSTER), config);
        let calls = async {
            let request = bootstrap(&"x".repeat(10_000));
            let target = target();
            let calls = (0..20).map(|_| peers.call(&target, &request, Duration::from_millis(300)));
            let results = join_all(calls).await;
            let rejected = |r: &&Result<_, _>| **r == Err(CallError::NotSent(NotSentReason::Overloaded));
            let unknown = |r: &&Result<_, _>| **r == Err(CallError::Unknown(UnknownReason::Timeout));
            assert!(results.iter().filter(rejected).count() >= 10);
            assert!(results.iter().filter(unknown).count() >= 4);
        };
        futures_util::future::join(calls, stalled).await;
    });
}

#[test]
fn send_queue_holds_a_response_for_every_accepted_request() {
    run(async {
        const REQUESTS: u64 = 100;
        let config = TransportConfig { queue_frames_max: 4, requests_max: REQUESTS as usize, ..Default::default() };
        let pair = pair(config).await;
        let (what, payload) = bootstrap(&"x".repeat(1_000)).encode();
        let request = |id| small_frame(FrameKind::Request, what, id, payload.clone()).concat();
        let all: Vec<u8> = hello().into_iter().chain((1..=REQUESTS).flat_map(request)).collect();
        let (mut read, mut write) = pair.net.connect("b:1").await.unwrap();
        write.write(vec![all.into()]).await.unwrap();
        // Nothing reads until all responses are queued, and the network cannot buffer them.
        Runtime::sleep(Duration::from_millis(200)).await;
        let mut buf = BytesMut::new();
        assert_eq!(read_handshake(&mut read, &mut buf).await.unwrap().kind, FrameKind::Welcome);
        for _ in 0..REQUESTS {
            assert_eq!(read_handshake(&mut read, &mut buf).await.unwrap().kind, FrameKind::Response);
        }
    });
}

#[test]
fn silent_connection_is_closed() {
    run(async {
        let net = MemoryNet::new();
        let stalled = stalled_peer(&net).await;
        let config = TransportConfig { ping_ms: 20, silence_ms_max: 100, ..Default::default() };
        let peers = PeerClient::new(net.platform(), identity(1, CLUSTER), config);
        let target = target();
        let request = bootstrap("x");
        let call = peers.call(&target, &request, SECONDS);
        let (result, _halves) = futures_util::future::join(call, stalled).await;
        assert_matches!(result, Err(CallError::Unknown(UnknownReason::Disconnected(why))) if why.contains("silent"));
    });
}

#[test]
fn pings_keep_an_idle_connection_open() {
    run(async {
        let config = TransportConfig { ping_ms: 20, silence_ms_max: 200, idle_ms_max: 200, ..Default::default() };
        let pair = pair(config).await;
        pair.echo("first").await.unwrap();
        Runtime::sleep(Duration::from_millis(700)).await;
        pair.echo("second").await.unwrap();
        assert_eq!(pair.service.hellos.lock().unwrap().len(), 1);
    });
}

#[test]
fn excess_concurrent_requests_are_rejected_as_not_applied() {
    run(async {
        let pair = pair(TransportConfig { requests_max: 2, ..Default::default() }).await;
        let hang = bootstrap("hang");
        let target = target();
        let calls = (0..5).map(|_| pair.peers.call(&target, &hang, Duration::from_millis(300)));
        let results = join_all(calls).await;
        let rejected = Ok(Response::Failed(WriteError::NotApplied(Reason::Overloaded)));
        assert_eq!(results.iter().filter(|r| **r == rejected).count(), 3);
    });
}

#[test]
fn handshakes_are_limited_in_number_and_time() {
    run(async {
        let pair = pair(TransportConfig { handshakes_max: 1, handshake_ms: 100, ..Default::default() }).await;
        let (mut first, _write) = pair.net.connect("b:1").await.unwrap();
        let (mut second, _write) = pair.net.connect("b:1").await.unwrap();
        let mut buf = BytesMut::new();
        assert_eq!(second.read(&mut buf).await.unwrap(), 0);
        assert_eq!(first.read(&mut buf).await.unwrap(), 0);
        // The permit is released shortly after the connection closes.
        while pair.echo("again").await.is_err() {
            Runtime::sleep(Duration::from_millis(1)).await;
        }
    });
}

#[test]
fn shutdown_ends_everything() {
    run(async {
        let pair = pair(TransportConfig::default()).await;
        pair.echo("first").await.unwrap();
        let hang = bootstrap("hang");
        let mut hanging = Box::pin(pair.peers.call(&pair.target, &hang, SECONDS));
        assert!(futures_util::poll!(&mut hanging).is_pending());
        pair.server.shutdown();
        assert_matches!(hanging.await, Err(CallError::Unknown(UnknownReason::Disconnected(_))));
        pair.peers.shutdown();
        assert_eq!(pair.echo("later").await, Err(CallError::NotSent(NotSentReason::Stopped)));
        while pair.net.halves() > 0 {
            Runtime::sleep(Duration::from_millis(1)).await;
        }
    });
}

#[test]
fn dropping_the_last_handle_ends_the_tasks() {
    run(async {
        let Pair { net, server, peers, target, .. } = pair(TransportConfig::default()).await;
        peers.call(&target, &bootstrap("x"), SECONDS).await.unwrap();
        assert_eq!(net.halves(), 4);
        drop(peers.clone());
        peers.call(&target, &bootstrap("x"), SECONDS).await.unwrap();
        drop(peers);
        while net.halves() > 0 {
            Runtime::sleep(Duration::from_millis(1)).await;
        }
        drop(server);
    });
}
