//! Handles peer requests: Raft RPCs go to consensus, the others to the node's components.
//!
//! Consensus assumes correct peers. So in addition to the decoders' checks, a request on behalf of a candidate or
//! leader is accepted only from that node, and only within the cluster.

use std::collections::BTreeSet;
use std::future::ready;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::stream::{BoxStream, StreamExt, once, unfold};
use quorate_core::copied_disk::copied;
use quorate_core::process::Promises;
use quorate_core::snapshot::{Manifest, ResumePoint, Trailer};
use quorate_core::wire::secret::SecretRequest;
use quorate_core::wire::{
    AppendRequest, AppendResponse, DialTarget, FanoutQuery, HandshakeError, Hello, PullProgress, PulledPart, Reason,
    RejectCode, Request, Response, ResponseEnvelope, SnapshotMeta, SnapshotPart, TransferLeader, VoteRequest,
    WriteError,
};
use quorate_core::{ClusterId, LogId, NodeId, Vote, probe};

use super::context::{invalid, not_ready};
use super::inner::NodeInner;
use super::leadership::contact::LeaderChangeCause;
use super::writes::backlog::UncheckedAppends;
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime, Select2};
use crate::raft::consensus::Consensus;
use crate::snapshot::transfer::TransferProgress;
use crate::snapshot::{SnapshotData, SnapshotReceiver};
use crate::sync::lock;
use crate::transport::{PeerIdentity, PeerService};

/// How many duplicate processes with this node's identity are logged at most. Each one dials every second.
const DUPLICATES_LOGGED_MAX: usize = 64;

type Appends = BoxStream<'static, AppendRequest>;
type Parts = BoxStream<'static, SnapshotPart>;
type PulledParts = BoxStream<'static, PulledPart>;

/// Dispatches the requests that the peer server receives.
pub(crate) struct PeerHandler {
    node: Arc<NodeInner>,
    /// No votes before this time: a restarted node does not remember which leader's lease it acknowledged.
    quiet_until: Moment,
    /// The duplicate processes with this node's identity that were logged.
    logged_duplicates: Mutex<BTreeSet<u64>>,
}

fn storage(e: io::Error) -> WriteError {
    match e.kind() {
        io::ErrorKind::InvalidData => invalid(e),
        _ => WriteError::NotApplied(Reason::Storage(e.to_string())),
    }
}

impl PeerHandler {
    /// Vote and pre-vote requests are rejected for the first `quiet`.
    pub(crate) fn new(node: &Arc<NodeInner>, quiet: Option<Duration>) -> Self {
        let quiet_until = Moment::now() + quiet.unwrap_or_default();
        Self { node: node.clone(), quiet_until, logged_duplicates: Mutex::default() }
    }

    /// Authorizes a request that `from` sends on behalf of `vote`.
    fn consensus_for(&self, from: &PeerIdentity, vote: &Vote) -> Result<&Consensus, WriteError> {
        self.node.ctx.check_same_cluster(from.cluster_id)?;
        if vote.node != from.node_id {
            return Err(invalid("the sender is not the candidate or leader that its request names"));
        }
        Ok(&self.node.ctx.consensus)
    }

    /// Not until any lease that this node acknowledged has expired, and the other members have had the chance to report
    /// its disk as a copy or a rollback.
    fn may_vote(&self) -> bool {
        Moment::now() >= self.quiet_until && self.node.tracker.is_disk_accepted()
    }

    async fn vote(&self, from: &PeerIdentity, request: VoteRequest, pre: bool) -> Result<Response, WriteError> {
        self.consensus_for(from, &request.vote)?;
        if !pre {
            // A candidate persists its own vote before it requests others.
            let promises = Promises { term: request.vote.term, ..Promises::default() };
            self.node.ctx.identity.known().record_promise(from.node_id, promises);
        }
        if !self.may_vote() {
            probe!("leadership: a node refuses to vote so soon after its start");
            return Err(not_ready("no votes so soon after the start"));
        }
        if request.leadership_transfer {
            self.node.leaders.record_change_cause(LeaderChangeCause::TakenOver);
        }
        self.node.leaders.vote(request, pre).await.map(Response::Vote)
    }

    /// Must precede every request of a leader that consensus acknowledges.
    fn promise_to(&self, leader: &Vote) -> Result<(), WriteError> {
        if self.node.leaders.promise_to(leader) { Ok(()) } else { Err(not_ready("it is voting for a later leader")) }
    }

    async fn append_one(&self, from: &PeerIdentity, mut request: AppendRequest) -> Result<Response, WriteError> {
        let consensus = self.consensus_for(from, &request.vote)?;
        self.node.peers.check_log_matches(&request.vote, request.ids()).map_err(invalid)?;
        if self.node.space.strip_commands(&mut request) && request.entries.is_empty() {
            return Ok(Response::Append(AppendResponse::DiskFull));
        }
        let vote = request.vote;
        self.promise_to(&vote)?;
        self.node.leaders.record_append(&vote);
        self.node.leaders.record_commit(&request);
        let response = consensus.append(request).await?;
        if !matches!(response, AppendResponse::HigherVote(_)) {
            self.node.leaders.record_contact(vote.node, vote.term);
        }
        Ok(Response::Append(response))
    }

    async fn transfer(&self, from: &PeerIdentity, request: TransferLeader) -> Result<Response, WriteError> {
        let consensus = self.consensus_for(from, &request.from)?;
        self.node.leaders.record_change_cause(LeaderChangeCause::Transferred);
        if consensus.has_vote(&request.from) {
            self.node.leaders.record_successor(request.from.term, request.to);
            self.node.leaders.end_promise(request.from.node);
        }
        consensus.transfer(request).await.map(Response::TransferLeader)
    }

    /// Rejects a peer that has this node's id. If both are members on copies of one disk, the other members know which
    /// came first. If neither has a cluster, one must stop. If each is a single-node cluster, both keep running,
    /// because neither knows whose data is needed, but neither is ready (`peers/other_clusters.rs`).
    fn reject_duplicate_id(&self, hello: &Hello) -> HandshakeError {
        let own = self.node.ctx.identity.get();
        if hello.process.run == own.process.run {
            return HandshakeError::new(RejectCode::Itself, "this is the node that dials");
        }
        let is_uninitialized = hello.cluster_id == ClusterId::NONE;
        if is_uninitialized && (own.cluster_id != ClusterId::NONE || own.process.run < hello.process.run) {
            return copied(hello.process.boot_epoch);
        }
        let text = "this node has the same id: one of the two runs on a copy of the other's data directory";
        let mut logged = lock(&self.logged_duplicates);
        if logged.len() < DUPLICATES_LOGGED_MAX && logged.insert(hello.process.run) {
            let node = own.node_id;
            let from = &hello.name;
            tracing::error!(%node, from, "another process runs with the identity of this node");
        }
        HandshakeError::new(RejectCode::NotThisNode, text)
    }

    /// Receives or resumes a snapshot. If the future is dropped, the received part is kept for the next attempt.
    async fn receive(&self, from: NodeId, meta: &SnapshotMeta, parts: &mut Parts) -> Result<SnapshotData, WriteError> {
        let store = &self.node.ctx.store;
        let Some(cancelled) = store.partial_snapshots().register_sender(from) else {
            return Err(not_ready("an earlier attempt has to end first"));
        };
        let mut receiving = store.receive(from, manifest(meta));
        let mut progress = TransferProgress::start(format!("from node {from}"), receiving.receiver().bytes());
        let chunks = receive_chunks(parts, receiving.receiver(), &mut progress).boxed();
        let received = match Runtime::select2(cancelled, chunks).await {
            Select2::First(_) => Err(invalid("another attempt has begun")),
            Select2::Second(received) => received,
        };
        received.inspect(|_| progress.done()).inspect_err(|failure| progress.abort(failure))
    }

    /// Passes on requests until a full disk rejects a command; the flag reports whether that happened. Applies
    /// [backpressure](super::writes::backlog) if the state machine lags.
    fn until_full(&self, requests: Appends) -> (Appends, Arc<AtomicBool>) {
        let rejected = Arc::new(AtomicBool::new(false));
        let start = (self.node.clone(), requests, rejected.clone(), UncheckedAppends::new());
        let taken = unfold(start, |(node, mut requests, rejected, mut unchecked)| async move {
            if rejected.load(Ordering::Acquire) {
                return None;
            }
            let mut request = requests.next().await?;
            if !node.writes.wait_for_capacity(&request, &mut unchecked).await {
                return None;
            }
            if node.space.strip_commands(&mut request) {
                rejected.store(true, Ordering::Release);
                if request.entries.is_empty() {
                    return None;
                }
            }
            Some((request, (node, requests, rejected, unchecked)))
        });
        (taken.boxed(), rejected)
    }
}

impl PeerService for PeerHandler {
    fn admit(&self, hello: &Hello) -> Result<(), HandshakeError> {
        if hello.node_id == self.node.ctx.node_id() {
            return Err(self.reject_duplicate_id(hello));
        }
        let cluster = self.node.ctx.identity.cluster();
        if hello.cluster_id == ClusterId::NONE {
            return Ok(());
        }
        if hello.cluster_id == cluster && self.node.members.has_seen_removed(hello.node_id, hello.membership) {
            let text = format!("cluster {cluster} has removed node {}", hello.node_id);
            return Err(HandshakeError::new(RejectCode::Removed, text));
        }
        if !self.node.members.has_enforced_secret() && self.node.members.is_alone() {
            return Err(HandshakeError::new(RejectCode::Busy, "this node knows of no other member yet"));
        }
        Ok(())
    }

    fn on_foreign_hello(&self, hello: &Hello, wanted: Option<&DialTarget>) {
        self.node.cluster.handle_probe(hello, wanted);
    }

    fn on_duplicate(&self, hello: &Hello) {
        let node = self.node.clone();
        let id = hello.node_id;
        let process = hello.process;
        self.node.life.spawn(async move { node.peers.probe_known_process(id, process).await });
    }

    async fn call(&self, from: PeerIdentity, request: Request) -> ResponseEnvelope {
        let member = from.cluster_id == self.node.ctx.identity.cluster();
        let result = match request {
            Request::Write(_) | Request::ReadIndex if !member => Err(not_ready("not members of the same cluster")),
            Request::Append(request) => self.append_one(&from, request).await,
            Request::Vote(request) => self.vote(&from, request, false).await,
            Request::PreVote(request) => self.vote(&from, request, true).await,
            Request::TransferLeader(request) => self.transfer(&from, request).await,
            Request::Write(write) => Ok(self.node.writes.handle_write(write).await),
            Request::ReadIndex => return self.node.reads.handle_read_index().await,
            Request::Bootstrap(payload) if let Some(request) = SecretRequest::in_ping(&payload) => {
                self.node.members.handle_secret(&from, request).await
            }
            Request::Bootstrap(payload) => match FanoutQuery::in_ping(&payload) {
                None => Ok(Response::Bootstrap(self.node.cluster.handle_bootstrap(&from, payload))),
                Some(query) => match self.node.ctx.check_same_cluster(from.cluster_id) {
                    Ok(()) => Ok(Response::Bootstrap(self.node.fanout.reply(query).await.into_response())),
                    Err(error) => Err(error),
                },
            },
            Request::Member(request) => Ok(self.node.members.handle_member(&from, request).await),
        };
        result.unwrap_or_else(Response::Failed).into()
    }

    fn append(&self, from: PeerIdentity, requests: Appends) -> BoxStream<'static, AppendResponse> {
        let node = self.node.clone();
        let cluster = self.node.ctx.identity.cluster();
        let peer = from;
        let (requests, rejected) = self.until_full(requests);
        let requests = requests.take_while(move |request| {
            let member = cluster != ClusterId::NONE && peer.cluster_id == cluster;
            let speaks_for_itself = request.vote.node == peer.node_id;
            let is_accepted =
                member && speaks_for_itself && node.peers.check_log_matches(&request.vote, request.ids()).is_ok();
            // A node that is being admitted rejects appends until it learns of its admission; the leader retries.
            if !is_accepted && cluster != ClusterId::NONE {
                tracing::warn!(peer = %peer.node_id, member, speaks_for_itself, "append rejected");
            }
            ready(is_accepted && node.leaders.promise_to(&request.vote))
        });
        let leaders = self.node.leaders.clone();
        let requests = requests.inspect(move |request| leaders.record_commit(request));
        let responses = self.node.ctx.consensus.append_all(requests.boxed());
        let last = once(async move { rejected.load(Ordering::Acquire) }).filter(|rejected| ready(*rejected));
        responses.chain(last.map(|_| AppendResponse::DiskFull)).boxed()
    }

    fn resume_point(&self, from: &PeerIdentity, meta: &SnapshotMeta) -> Option<ResumePoint> {
        self.node.ctx.store.partial_snapshots().resume_point(from.node_id, &manifest(meta))
    }

    async fn snapshot(&self, from: PeerIdentity, mut parts: Parts) -> Result<Vote, WriteError> {
        let Some(SnapshotPart::Begin { vote, meta }) = parts.next().await else {
            return Err(invalid("a snapshot without a header"));
        };
        let consensus = self.consensus_for(&from, &vote)?;
        if self.node.space.disk_full() {
            return Err(WriteError::NotApplied(Reason::DiskFull(self.node.space.full_member_names())));
        }
        self.node.peers.check_log_matches(&vote, meta.last_log_id).map_err(invalid)?;
        self.promise_to(&vote)?;
        let last = meta.last_log_id;
        let log = &self.node.ctx.log;
        // The snapshot may be installed already, with the response lost. Reinstalling it would make consensus forget
        // the entries after it.
        let has_it = || consensus.has_vote(&vote) && last.is_none_or(|last| log.contains(last));
        let response = if has_it() {
            probe!("peers: a follower already has the snapshot that it is offered");
            vote
        } else {
            let snapshot = self.receive(from.node_id, &meta, &mut parts).await?;
            // Consensus would block until the apply backlog is empty, and respond to no heartbeat meanwhile.
            let mut applied = self.node.ctx.store.applied_watch();
            let _ = applied.wait_until(|applied| log.apply_backlog(*applied).entries == 0).await;
            if has_it() { vote } else { consensus.install(&vote, &meta, snapshot).await? }
        };
        // The leader relies on the whole snapshot being durable here. Consensus skips a snapshot that this node has
        // already committed, and then responds before the log is durable.
        if let Some(last) = last.filter(|_| response == vote) {
            log.wait_durable(last).await.map_err(storage)?;
        }
        Ok(response)
    }

    fn on_disconnect(&self, peer: NodeId) {
        // A node that has just restarted neither votes nor campaigns.
        if self.may_vote() {
            let node = self.node.clone();
            self.node.life.spawn(async move { node.leaders.on_peer_disconnect(peer).await });
        }
    }

    fn pull(&self, from: PeerIdentity, at_least: LogId, partial: Option<PullProgress>) -> PulledParts {
        self.node.ctx.serve_pull(&from, at_least, partial)
    }
}

/// Receives everything after `Begin`.
async fn receive_chunks(
    parts: &mut Parts,
    receiver: &mut SnapshotReceiver,
    progress: &mut TransferProgress,
) -> Result<SnapshotData, WriteError> {
    let trailer = loop {
        match parts.next().await {
            Some(SnapshotPart::Chunk(chunk)) => {
                progress.add(chunk.len());
                receiver.chunk(chunk).await.map_err(storage)?;
            }
            Some(SnapshotPart::End(trailer)) => break trailer,
            Some(SnapshotPart::Begin { .. }) => return Err(invalid("a snapshot with two headers")),
            None => return Err(invalid("the snapshot was abandoned")),
        }
    };
    progress.arrived();
    let trailer = Trailer::decode(&trailer).map_err(invalid)?;
    receiver.finish(trailer).await.map_err(storage)
}

fn manifest(meta: &SnapshotMeta) -> Manifest {
    Manifest { applied: meta.last_log_id, membership: meta.last_membership.clone(), digest: meta.digest }
}
