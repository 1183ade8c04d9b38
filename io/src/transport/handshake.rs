//! The peer handshake, in which each end of a connection learns the other's identity.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use openraft_rt::AsyncRuntime;
use quorate_core::process::Process;
use quorate_core::wire::secret::ProofField;
use quorate_core::wire::{
    DialTarget, FrameKind, HandshakeError, Hello, PROTOCOL_VERSION, Purpose, RejectCode, Welcome,
};
use quorate_core::{ClusterId, LogId, NodeId, probe};

use super::NotSentReason;
use super::cert_binding::{CertBindings, PeerIdentity};
use super::config::{TransportConfig, ms};
use super::frames::{read_handshake, small_frame};
use super::known_peers::{KnownPeers, PresenceGuard};
use super::proof::{PeerKeys, Transcript, random_bytes};
use super::queue::Latch;
use super::traffic::{MeteredHalf, TrafficStats};
use crate::platform::net::{Net, PeerCredential, ReadHalf, WriteHalf};
use crate::platform::{DynNet, DynRead, DynWrite, Runtime};
use crate::sync::lock;

/// What is wrong with a node that claims to be a member, and the remedy.
pub(super) const NO_SECRET: &str = "does not prove the cluster's secret. If it is a member that has lost the file \
                                    `secret`, copy that file from another member's data directory, and restart it";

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
    keys: PeerKeys,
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
    /// Creates a handle to `identity`, which can prove nothing.
    pub fn new(identity: LocalIdentity) -> Self {
        Self::with_keys(identity, PeerKeys::default())
    }

    /// Creates a handle to `identity`.
    pub(crate) fn with_keys(identity: LocalIdentity, keys: PeerKeys) -> Self {
        let local = Mutex::new(identity);
        let rejected = Latch::new();
        Self(Arc::new(IdentityState {
            local,
            keys,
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

    /// The keys that handshakes prove.
    pub(crate) fn keys(&self) -> &PeerKeys {
        &self.0.keys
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
    // If the secret is enforced meanwhile, this connection is one of those that were open before.
    let is_enforced = identity.keys().is_enforced(hello.cluster_id);
    let key = identity.keys().of_dialler(hello.cluster_id).into_iter().next();
    let mut payload = hello.encode();
    payload.extend(wanted.map(|wanted| wanted.encode()));
    payload.extend(key.as_ref().map(|_| ProofField::to_suffix(random_bytes().into())));
    let payload = Bytes::from(payload.concat());
    let mut buf = BytesMut::new();
    let greeting = async {
        let (mut read, mut write) = net.secure_outbound(host, read, write).await?;
        write.write(small_frame(FrameKind::Hello, 0, 0, vec![payload.clone()])).await?;
        let frame = read_handshake(&mut read, &mut buf).await?;
        Ok((read, write, frame))
    };
    let (mut read, mut write, mut frame) = exchange(config, (host, addr), greeting).await?;
    let mut is_proven = false;
    if let Some(key) = key.filter(|_| frame.kind == FrameKind::Ping) {
        let transcript = Transcript { hello: payload, nonce: frame.payload };
        let proving = async {
            transcript.prove(&key, &mut write).await?;
            read_handshake(&mut read, &mut buf).await
        };
        frame = exchange(config, (host, addr), proving).await?;
        let proof = ProofField::of_payload(frame.payload.clone());
        is_proven = proof.is_ok_and(|proof| transcript.is_accepted_with(&key, &proof));
    }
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
    let has_credential = is_proven || read.credential().is_some();
    let peer = PeerIdentity { node_id, cluster_id, process, name, has_credential };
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
    let is_trusted = has_credential || !is_enforced;
    let presence = identity.known().admit(peer.node_id, &peer.process, is_trusted);
    let presence = presence.map_err(NotSentReason::StaleProcess)?;
    // Data goes to members, which are dialled by id, and a snapshot comes from any address.
    let needs_member = expect.is_some() || purpose == Purpose::Bulk;
    if !is_trusted && (needs_member || peer.cluster_id != ClusterId::NONE) {
        return Err(NotSentReason::AuthFailed(format!("{host}: the node there {NO_SECRET}")));
    }
    let (read, write) = identity.traffic().meter(peer.node_id, read, write);
    Ok(DialledConnection { read, write, buf, peer, local_cluster: hello.cluster_id, sent_wanted, presence })
}

/// One step of the dialling side. Each has its own timeout, so that a distant peer has time for all round trips.
async fn exchange<T: Send>(
    config: &TransportConfig,
    (host, addr): (&str, &str),
    step: impl Future<Output = io::Result<T>> + Send,
) -> Result<T, NotSentReason> {
    match Runtime::timeout(ms(config.handshake_ms), step).await {
        Ok(Ok(result)) => Ok(result),
        Ok(Err(e)) if e.kind() == io::ErrorKind::PermissionDenied => {
            Err(NotSentReason::AuthFailed(format!("{host}: {e}")))
        }
        Ok(Err(e)) => Err(NotSentReason::Unreachable(format!("{addr}: {e}"))),
        Err(_) => {
            probe!("transport: a handshake times out");
            Err(NotSentReason::Unreachable(format!("{addr}: timeout in the handshake")))
        }
    }
}

/// Whether both ids are set and differ.
pub(super) fn clusters_differ(a: ClusterId, b: ClusterId) -> bool {
    a != ClusterId::NONE && b != ClusterId::NONE && a != b
}
