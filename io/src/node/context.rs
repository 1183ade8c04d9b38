//! What all components of a node share: configuration, consensus, log, store and transport, with helpers on them.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_core::bootstrap::Announcement;
use quorate_core::wire::{LeaderHint, MemberAction, MemberRequest, Reason, RejectCode, Request, Response, WriteError};
use quorate_core::{ClusterId, LogId, Member, NodeId};

use super::initial_data::AnnouncedCopy;
use super::pauses::PauseMeter;
use super::{NodeConfig, StartError, StopError, Storage};
use crate::disk::jobs::Jobs;
use crate::platform::{AsyncRuntime, DynDisk, DynLock, DynPlatform, Runtime, Select2};
use crate::raft::consensus::{Consensus, MemberConfig};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachineStore;
use crate::reserve::{Reserve, replace_file_reserved};
use crate::sync::lock;
use crate::transport::{CallError, CertBindings, NodeNames, PeerClient, PeerServer, PeerTarget, SharedIdentity};

/// The error text for a response whose type does not match the request.
pub(crate) const UNEXPECTED_RESPONSE: &str = "a response of the wrong type";

/// A follower's read takes this many round trips: to the leader, the heartbeat in flight, and the next one.
const TIMEOUT_ROUND_TRIPS: u32 = 3;

/// The base layer of a node. It refers to no other component.
pub(crate) struct NodeContext {
    pub(crate) config: NodeConfig,
    pub(crate) platform: DynPlatform,
    pub(crate) identity: SharedIdentity,
    pub(crate) consensus: Consensus,
    pub(crate) log: LogStore,
    pub(crate) store: StateMachineStore,
    pub(crate) dir: DataDir,
    /// Sends requests to other nodes.
    pub(crate) transport: PeerClient,
    /// Receives requests from other nodes.
    pub(crate) server: Mutex<Option<PeerServer>>,
    /// See [`round_trip`](Self::round_trip). In microseconds.
    pub(crate) round_trip_us: AtomicU64,
    pub(crate) pauses: PauseMeter,
    pub(crate) archive_position: Mutex<ArchivePosition>,
    /// The highest commit index that a leader has sent. It is ahead of this node's own while the node catches up.
    pub(crate) leader_commit: AtomicU64,
}

/// How far continuous backup is. The leader's archiver sets it, and followers copy it from the leader's pings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ArchivePosition {
    /// The index of the next entry that the archive needs.
    pub(crate) next_upload: Option<u64>,
    /// The archive can restore every change up to this index.
    pub(crate) archived: Option<u64>,
}

/// A node's handles to its data directory, besides the log and the store. Empty in memory mode.
pub(crate) struct DataDir {
    /// Writes the small files.
    pub(crate) jobs: Option<Jobs>,
    /// Space for writes that must succeed on a full disk.
    pub(crate) reserve: Option<Reserve>,
    /// Held as long as the node uses the directory.
    pub(crate) lock: DirLock,
}

/// The lock of a data directory, until it is released.
pub(crate) type DirLock = Arc<Mutex<Option<DynLock>>>;

/// Why a [ping](NodeContext::ping) returned no announcement.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PingError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("{0}")]
    Malformed(String),
}

impl PingError {
    /// Whether the peer rejected the handshake with `code`.
    pub(crate) fn has_code(&self, code: RejectCode) -> bool {
        matches!(self, Self::Call(error) if error.handshake_error().is_some_and(|error| error.code == code))
    }
}

impl NodeContext {
    pub(crate) fn node_id(&self) -> NodeId {
        self.identity.get().node_id
    }

    pub(crate) fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.config.timing.heartbeat_ms())
    }

    /// The longest of the round trips to the leader, to the candidate that this node has voted for, and to the closest
    /// quorum without the leader. It includes slower disks and recurring pauses: see `tracker/round_trips.rs`.
    pub(crate) fn round_trip(&self) -> Duration {
        Duration::from_micros(self.round_trip_us.load(Ordering::Relaxed))
    }

    pub(crate) fn set_round_trip(&self, round_trip: Duration) {
        self.round_trip_us.store(micros(round_trip), Ordering::Relaxed);
    }

    /// How long a working leader may be silent: the longest configured election timeout, extended for distant voters.
    pub(crate) fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.config.timing.election_timeout_max_ms()) + self.round_trip() * TIMEOUT_ROUND_TRIPS
    }

    /// Rejects a request from a peer in `cluster`, unless this node is a member of the same cluster.
    pub(crate) fn check_same_cluster(&self, cluster: ClusterId) -> Result<(), WriteError> {
        let is_same = cluster != ClusterId::NONE && cluster == self.identity.cluster();
        if is_same { Ok(()) } else { Err(not_ready("not members of the same cluster")) }
    }

    /// Sends this node's encoded announcement to a peer, and returns the peer's.
    pub(crate) async fn ping(&self, to: &PeerTarget, own: Bytes, timeout: Duration) -> Result<Announcement, PingError> {
        Ok(self.ping_with_copy(to, own, timeout).await?.0)
    }

    /// As [`ping`](Self::ping). Also returns the peer's copy of the initial data.
    pub(crate) async fn ping_with_copy(
        &self,
        to: &PeerTarget,
        own: Bytes,
        timeout: Duration,
    ) -> Result<(Announcement, AnnouncedCopy), PingError> {
        match self.transport.call(to, &Request::Bootstrap(own), timeout).await? {
            Response::Bootstrap(bytes) => {
                let both = Announcement::decode(&*bytes).and_then(|it| Ok((it, AnnouncedCopy::decode(bytes)?)));
                both.map_err(|e| PingError::Malformed(e.to_string()))
            }
            _ => Err(PingError::Malformed(UNEXPECTED_RESPONSE.to_owned())),
        }
    }

    /// A membership request with the configured request timeout.
    pub(crate) fn member_request(&self, action: MemberAction) -> Request {
        let deadline_ms = u64::try_from(self.config.request_timeout.as_millis()).unwrap_or(u64::MAX);
        Request::Member(MemberRequest { deadline_ms, action })
    }

    /// Where this node listens for peers.
    pub(crate) fn peer_addr(&self) -> String {
        lock(&self.server).as_ref().map_or_else(String::new, |server| server.local_addr().to_owned())
    }

    /// With TLS, binds the members to their certificates; while there are no members, the initial cluster.
    pub(crate) fn bind_certificates(&self, members: &MemberConfig) {
        if self.config.peer_tls.is_none() {
            return;
        }
        let list = &self.config.initial_cluster.members;
        let mut bindings = CertBindings::default();
        for (id, member) in members.all() {
            // The initial cluster may be newer than the membership, if an operator has moved the member.
            let moved = list.get(&member.name).into_iter().flatten().filter(|addr| !member.peer_addrs.contains(addr));
            let addrs = member.peer_addrs.iter().chain(moved).cloned().collect();
            bindings.members.insert(id, NodeNames { name: member.name.clone(), addrs });
        }
        if bindings.members.is_empty() {
            bindings.listed =
                list.iter().map(|(name, addrs)| NodeNames { name: name.clone(), addrs: addrs.clone() }).collect();
        }
        self.identity.bind(bindings);
        if let Some(server) = &*lock(&self.server) {
            server.check_bindings();
        }
    }

    /// Durably replaces a small file in the data directory. Does nothing in memory mode.
    pub(crate) async fn persist(&self, name: &str, bytes: Vec<u8>) -> Result<(), StopError> {
        let Self { config, dir: DataDir { jobs, reserve, .. }, .. } = self;
        let (Storage::Dir(dir), Some(jobs)) = (&config.storage, jobs) else { return Ok(()) };
        let path = dir.join(name);
        let reserve = reserve.clone();
        let persisted = jobs.run(move |disk| replace_file_reserved(disk, reserve.as_ref(), &path, &bytes)).await;
        persisted.unwrap_or_else(|e| Err(io::Error::other(e))).map_err(|e| StopError::Storage(e.to_string()))
    }

    pub(crate) fn leader(&self) -> Option<(NodeId, PeerTarget)> {
        let state = self.consensus.soft_state();
        let id = state.leader?;
        let member = state.members.get(id)?;
        Some((id, PeerTarget { node: Some(id), addrs: member.peer_addrs.clone() }))
    }

    pub(crate) fn other_leader(&self) -> Option<(NodeId, PeerTarget)> {
        self.leader().filter(|(id, _)| *id != self.node_id())
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leader_term().is_some()
    }

    /// The term in which this node believes that it leads.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        self.consensus.leader_term()
    }

    pub(crate) fn leader_hint(&self) -> Option<LeaderHint> {
        let state = self.consensus.soft_state();
        let id = state.other_leader()?;
        let member = state.members.get(id)?.as_ref().clone();
        Some(LeaderHint { id, member })
    }

    pub(crate) fn member(&self, id: NodeId) -> Option<Member> {
        self.consensus.members().get(id).map(|member| Member::clone(member))
    }

    /// A member's name and id, for messages.
    pub(crate) fn display_name(&self, id: NodeId) -> String {
        self.member(id).map_or_else(|| id.to_string(), |member| format!("{} ({id})", member.name))
    }

    /// Waits until this node has applied `index`.
    pub(crate) async fn wait_applied(&self, index: LogId, timeout: Duration) -> Result<(), Reason> {
        if self.store.applied() >= Some(index) {
            return Ok(());
        }
        let mut applied = self.store.applied_watch();
        let reached = applied.wait_until(|applied| *applied >= Some(index));
        // No further batch is applied after consensus has stopped.
        let ended = self.consensus.watch().stopped();
        match Box::pin(Runtime::timeout(timeout, Runtime::select2(reached, ended))).await {
            Ok(Select2::First(_)) => Ok(()),
            Ok(Select2::Second(())) => Err(Reason::Stopping),
            Err(_) => Err(Reason::Timeout),
        }
    }
}

/// Saturates.
pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

pub(crate) fn not_ready(why: &str) -> WriteError {
    WriteError::NotApplied(Reason::NotReady(why.to_owned()))
}

pub(crate) fn invalid(why: impl ToString) -> WriteError {
    WriteError::NotApplied(Reason::Invalid(why.to_string()))
}

/// Runs `job` with `path` on a disk worker. An error names `path`.
pub(crate) async fn run_io<T: Send + 'static>(
    jobs: &Jobs,
    path: &Path,
    job: impl FnOnce(&DynDisk, &Path) -> io::Result<T> + Send + 'static,
) -> Result<T, StartError> {
    let job_path = path.to_owned();
    let result = jobs.run(move |disk| job(disk, &job_path)).await.map_err(io::Error::other).flatten();
    result.map_err(|error| StartError::Io { path: path.to_owned(), error })
}
