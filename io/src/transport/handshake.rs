//! The peer handshake, in which each end of a connection learns the other's identity.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use openraft_rt::AsyncRuntime;
use quorate_core::process::Process;
use quorate_core::wire::{
    DialTarget, Frame, FrameError, FrameKind, HANDSHAKE_BYTES_MAX, HandshakeError, Hello, PROTOCOL_VERSION, Purpose,
    RejectCode, Welcome, decode_frame, encode_frame,
};
use quorate_core::{ClusterId, LogId, NodeId, probe};

use super::NotSentReason;
use super::cert_binding::{CertBindings, PeerIdentity};
use super::config::{TransportConfig, ms};
use super::known_peers::{KnownPeers, PresenceGuard};
use super::queue::Latch;
use super::traffic::{MeteredHalf, TrafficStats};
use crate::platform::net::{Net, PeerCredential, ReadHalf, WriteHalf};
use crate::platform::{DynNet, DynRead, DynWrite, Runtime};
use crate::sync::lock;

/// This node's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalIdentity {
    /// The cluster id, or [`ClusterId::NONE`].
    pub cluster_id: ClusterId,
    /// The node id.
    pub node_id: NodeId,
    /// The node's current process.
    pub process: Process,
    /// The human-readable name.
    pub name: String,
    /// The newest committed membership that the node may rely on, if any: see [`Hello::membership`].
    pub membership: Option<LogId>,
}

/// A [`LocalIdentity`] that all handshakes share. It is mutable because the cluster may be bootstrapped later.
#[derive(Clone)]
pub struct SharedIdentity(Arc<IdentityState>);

struct IdentityState {
    local: Mutex<LocalIdentity>,
    known: KnownPeers,
    traffic: TrafficStats,
    /// The first rejection that concerns this node's disk.
    rejection: Mutex<Option<HandshakeError>>,
    rejected: Latch,
    wanted: Mutex<WantedPeers>,
    bindings: Mutex<CertBindings>,
}

/// The nodes that this node wants to reach.
#[derive(Debug, Default)]
struct WantedPeers {
    members: BTreeMap<NodeId, DialTarget>,
    /// Removed members, by address.
    removed: BTreeMap<String, DialTarget>,
}

impl SharedIdentity {
    /// Creates a handle to `identity`.
    pub fn new(identity: LocalIdentity) -> Self {
        let local = Mutex::new(identity);
        let rejected = Latch::new();
        Self(Arc::new(IdentityState {
            local,
            known: KnownPeers::default(),
            traffic: TrafficStats::default(),
            rejection: Mutex::default(),
            rejected,
            wanted: Mutex::default(),
            bindings: Mutex::default(),
        }))
    }

    /// Makes later handshakes accept these nodes only with their own certificates.
    pub(crate) fn bind(&self, bindings: CertBindings) {
        *lock(&self.0.bindings) = bindings;
    }

    /// Checks that the remote end may act as `peer`. Always succeeds without TLS.
    pub(super) fn check_binding(&self, peer: &PeerIdentity, cert: Option<&dyn PeerCredential>) -> Result<(), String> {
        cert.map_or(Ok(()), |cert| lock(&self.0.bindings).check(peer, cert))
    }

    /// Sets the target that later handshakes name: a member, or the removed member that had an address.
    pub(crate) fn set_wanted(&self, members: BTreeMap<NodeId, DialTarget>, removed: BTreeMap<String, DialTarget>) {
        *lock(&self.0.wanted) = WantedPeers { members, removed };
    }

    pub(super) fn wanted(&self, node: Option<NodeId>, addrs: &[String]) -> Option<DialTarget> {
        let wanted = lock(&self.0.wanted);
        match node {
            Some(id) => wanted.members.get(&id).cloned(),
            None => addrs.iter().find_map(|addr| wanted.removed.get(addr)).cloned(),
        }
    }

    /// The current identity.
    pub fn get(&self) -> LocalIdentity {
        lock(&self.0.local).clone()
    }

    /// The known processes of peers.
    pub(crate) fn known(&self) -> &KnownPeers {
        &self.0.known
    }

    /// The traffic counters of peers.
    pub(crate) fn traffic(&self) -> &TrafficStats {
        &self.0.traffic
    }

    /// Waits until a peer rejects this process because of its disk: see [`HandshakeError::is_stale_disk`].
    pub(crate) async fn disk_rejection(&self) -> HandshakeError {
        loop {
            // A latch always completes with an error.
            let _ = self.0.rejected.subscribe().await;
            if let Some(error) = lock(&self.0.rejection).clone() {
                return error;
            }
        }
    }

    fn record_rejection(&self, error: &HandshakeError) {
        if error.is_stale_disk() {
            lock(&self.0.rejection).get_or_insert_with(|| error.clone());
            self.0.rejected.set();
        }
    }

    /// This node's current cluster id.
    pub fn cluster(&self) -> ClusterId {
        lock(&self.0.local).cluster_id
    }

    /// Sets the cluster id for later handshakes. Existing outbound connections are replaced on their next use.
    pub(crate) fn set_cluster(&self, cluster_id: ClusterId) {
        lock(&self.0.local).cluster_id = cluster_id;
    }

    /// Records a committed membership unless a newer one is known. Returns the newest.
    pub(crate) fn update_membership(&self, at: Option<LogId>) -> Option<LogId> {
        let mut identity = lock(&self.0.local);
        identity.membership = identity.membership.max(at);
        identity.membership
    }
}

/// A frame whose payload is known to be small.
pub(super) fn small_frame(kind: FrameKind, what: u8, id: u64, payload: Vec<Bytes>) -> Vec<Bytes> {
    encode_frame(kind, what, id, payload).expect("the payload is far below the limit of a frame")
}

/// Reads one handshake frame. Buffers at most [`HANDSHAKE_BYTES_MAX`] plus one read from an unauthenticated peer.
pub(super) async fn read_handshake(read: &mut impl ReadHalf, buf: &mut BytesMut) -> io::Result<Frame> {
    loop {
        let invalid = |e: FrameError| io::Error::new(io::ErrorKind::InvalidData, e);
        if let Some(frame) = decode_frame(buf, HANDSHAKE_BYTES_MAX).map_err(invalid)? {
            return Ok(frame);
        }
        if read.read(buf).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// An outbound connection after a successful handshake.
pub(super) struct DialledConnection {
    pub(super) read: MeteredHalf<DynRead>,
    pub(super) write: MeteredHalf<DynWrite>,
    /// Bytes received after the welcome.
    pub(super) buf: BytesMut,
    pub(super) peer: PeerIdentity,
    /// The cluster id that this node sent in the handshake.
    pub(super) local_cluster: ClusterId,
    /// Whether the handshake named the node that this node wants to reach.
    pub(super) sent_wanted: bool,
    pub(super) presence: PresenceGuard,
}

/// Connects to `addr`, which `host` resolved to, and performs the handshake. `wanted` describes the expected node.
pub(super) async fn handshake(
    net: &DynNet,
    identity: &SharedIdentity,
    config: &TransportConfig,
    (host, addr): (&str, &str),
    (expect, wanted): (Option<NodeId>, Option<DialTarget>),
    purpose: Purpose,
) -> Result<DialledConnection, NotSentReason> {
    let unreachable = |e: &dyn std::fmt::Display| NotSentReason::Unreachable(format!("{addr}: {e}"));
    let (read, write) = Runtime::timeout(ms(config.connect_ms), net.connect(addr))
        .await
        .inspect_err(|_| probe!("transport: a connect times out"))
        .map_err(|_| unreachable(&"timeout while connecting"))?
        .map_err(|e| unreachable(&e))?;
    let local = identity.get();
    let hello = Hello {
        version_min: PROTOCOL_VERSION,
        version_max: PROTOCOL_VERSION,
        cluster_id: local.cluster_id,
        node_id: local.node_id,
        process: local.process,
        name: local.name,
        expect,
        purpose,
        membership: local.membership,
    };
    let sent_wanted = wanted.is_some();
    let exchange = async {
        let (mut read, mut write) = net.secure_outbound(host, read, write).await?;
        let payload = hello.encode().into_iter().chain(wanted.map(|wanted| wanted.encode())).collect();
        write.write(small_frame(FrameKind::Hello, 0, 0, payload)).await?;
        let mut buf = BytesMut::new();
        let frame = read_handshake(&mut read, &mut buf).await?;
        io::Result::Ok((read, write, frame, buf))
    };
    let (read, write, frame, buf) = Runtime::timeout(ms(config.handshake_ms), exchange)
        .await
        .inspect_err(|_| probe!("transport: a handshake times out"))
        .map_err(|_| unreachable(&"timeout in the handshake"))?
        .map_err(|e| match e.kind() {
            io::ErrorKind::PermissionDenied => NotSentReason::AuthFailed(format!("{host}: {e}")),
            _ => unreachable(&e),
        })?;
    let welcome = match frame.kind {
        FrameKind::Welcome => Welcome::decode(frame.payload).map_err(|e| unreachable(&e))?,
        FrameKind::Refused => {
            let error = HandshakeError::decode(frame.payload).map_err(|e| unreachable(&e))?;
            identity.record_rejection(&error);
            return Err(NotSentReason::Rejected(error));
        }
        _ => return Err(unreachable(&"not a handshake response")),
    };
    let Welcome { cluster_id, node_id, process, name, .. } = welcome;
    let peer = PeerIdentity { node_id, cluster_id, process, name };
    if expect.is_some_and(|id| id != peer.node_id) {
        let text = format!("{addr} is now node {}", peer.node_id);
        return Err(NotSentReason::Rejected(HandshakeError::new(RejectCode::NotThisNode, text)));
    }
    if clusters_differ(hello.cluster_id, peer.cluster_id) {
        let text = format!("{addr} belongs to cluster {}, this node to {}", peer.cluster_id, hello.cluster_id);
        return Err(NotSentReason::Rejected(HandshakeError::new(RejectCode::OtherCluster, text)));
    }
    let bound = identity.check_binding(&peer, read.credential().as_deref());
    bound.map_err(|why| NotSentReason::AuthFailed(format!("{host}: {why}")))?;
    let presence = identity.known().admit(peer.node_id, &peer.process).map_err(NotSentReason::StaleProcess)?;
    let (read, write) = identity.traffic().meter(peer.node_id, read, write);
    Ok(DialledConnection { read, write, buf, peer, local_cluster: hello.cluster_id, sent_wanted, presence })
}

/// Whether both ids are set and differ.
pub(super) fn clusters_differ(a: ClusterId, b: ClusterId) -> bool {
    a != ClusterId::NONE && b != ClusterId::NONE && a != b
}
