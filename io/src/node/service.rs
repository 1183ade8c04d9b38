//! Handles the requests of peers: Raft's go to consensus, the others to the node.
//!
//! Consensus relies on correct peers. So besides the checks of the wire's decoders, a request in the name of a candidate or a leader
//! is taken only from that node itself, and only within the cluster.

use std::collections::BTreeSet;
use std::fmt;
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
use quorate_core::wire::{
    Answer, AppendRequest, AppendResponse, Begun, Hello, PulledPart, Question, Reason, Refusal, RefusalCode, Request,
    Response, SnapshotMeta, SnapshotPart, TransferLeader, VoteRequest, Wanted, WriteError,
};
use quorate_core::{ClusterId, LogId, NodeId, Vote};

use super::leadership::contact::End;
use super::parts::Parts;
use super::writes::backlog::Unchecked;
use crate::jobs::lock;
use crate::platform::{AsyncRuntime, Instant, Moment, Platform, Select2, WatchReceiver};
use crate::raft::consensus::Consensus;
use crate::snapshot::{SnapshotData, SnapshotReceiver};
use crate::transfer::TransferReport;
use crate::transport::{PeerIdentity, PeerService};

/// See the [module](self).
pub(crate) struct Service<P: Platform> {
    node: Arc<Parts<P>>,
    /// No votes before: a node that has restarted does not remember which leader's lease it acknowledged.
    quiet_until: Moment<P>,
    /// The processes with the identity of this node that have been logged.
    doubles: Mutex<BTreeSet<u64>>,
}

fn not_ready(why: &str) -> WriteError {
    WriteError::NotApplied(Reason::NotReady(why.to_owned()))
}

fn invalid(why: impl fmt::Display) -> WriteError {
    WriteError::NotApplied(Reason::Invalid(why.to_string()))
}

fn storage(e: io::Error) -> WriteError {
    match e.kind() {
        io::ErrorKind::InvalidData => invalid(e),
        _ => WriteError::NotApplied(Reason::Storage(e.to_string())),
    }
}

impl<P: Platform> Service<P> {
    /// Votes and pre-votes are answered with an error for the first `quiet`.
    pub(crate) fn new(node: &Arc<Parts<P>>, quiet: Option<Duration>) -> Self {
        let quiet_until = Moment::<P>::now() + quiet.unwrap_or_default();
        Self { node: node.clone(), quiet_until, doubles: Mutex::default() }
    }

    /// For a request that `from` sends in the name of `vote`.
    fn consensus_for(&self, from: &PeerIdentity, vote: &Vote) -> Result<&Consensus<P>, WriteError> {
        let cluster = self.node.base.identity.cluster();
        if cluster == ClusterId::NONE || from.cluster_id != cluster {
            return Err(not_ready("not members of the same cluster"));
        }
        if vote.node != from.node_id {
            return Err(invalid("the sender is not the candidate or leader that its request names"));
        }
        Ok(&self.node.base.consensus)
    }

    /// Not before the lease has run out that this node may have acknowledged to a leader, and not before the other members could
    /// say that its disk is a copy or an older state.
    fn may_vote(&self) -> bool {
        Moment::<P>::now() >= self.quiet_until && self.node.tracker.is_disk_accepted()
    }

    async fn vote(&self, from: &PeerIdentity, request: VoteRequest, pre: bool) -> Result<Response, WriteError> {
        let consensus = self.consensus_for(from, &request.vote)?;
        if !pre {
            // A candidate makes its own vote durable before it asks others for theirs.
            let promises = Promises { term: request.vote.term, ..Promises::default() };
            self.node.base.identity.known().promised(from.node_id, promises);
        }
        if !self.may_vote() {
            return Err(not_ready("no votes so soon after the start"));
        }
        if request.leadership_transfer {
            self.node.leaders.note_end(End::TakenOver);
        }
        consensus.vote(request, pre).await.map(Response::Vote)
    }

    async fn append_one(&self, from: &PeerIdentity, mut request: AppendRequest) -> Result<Response, WriteError> {
        let consensus = self.consensus_for(from, &request.vote)?;
        self.node.peers.agrees_with(&request.vote, request.ids()).map_err(invalid)?;
        if self.node.space.take_commands_off(&mut request) && request.entries.is_empty() {
            return Ok(Response::Append(AppendResponse::DiskFull));
        }
        let vote = request.vote;
        self.node.leaders.hears(&vote);
        let response = consensus.append(request).await?;
        if !matches!(response, AppendResponse::HigherVote(_)) {
            self.node.leaders.heard_of(vote.node, vote.term);
        }
        Ok(Response::Append(response))
    }

    async fn transfer(&self, from: &PeerIdentity, request: TransferLeader) -> Result<Response, WriteError> {
        let consensus = self.consensus_for(from, &request.from)?;
        self.node.leaders.note_end(End::HandedOver);
        consensus.transfer(request).await.map(Response::TransferLeader)
    }
}

/// At most this many processes with the identity of this node are logged. Each asks every second.
const DOUBLES_TOLD_MAX: usize = 64;

impl<P: Platform> Service<P> {
    /// The answer to a node with the id of this one. Of two members on copies of one disk, the other members know which was there
    /// first. Of two that belong to no cluster, one has to stop. Two that are each alone in their cluster both go on, since neither
    /// knows whose data is needed; that keeps them from being ready (`peers/other_clusters.rs`).
    fn same_id(&self, hello: &Hello) -> Refusal {
        let own = self.node.base.identity.get();
        if hello.process.run == own.process.run {
            return Refusal::new(RefusalCode::Itself, "this is the node that dials");
        }
        let is_blank = hello.cluster_id == ClusterId::NONE;
        if is_blank && (own.cluster_id != ClusterId::NONE || own.process.run < hello.process.run) {
            return copied(hello.process.boot_epoch);
        }
        let text = "this node has the same id: one of the two runs on a copy of the other's data directory";
        let mut told = lock(&self.doubles);
        if told.len() < DOUBLES_TOLD_MAX && told.insert(hello.process.run) {
            tracing::error!(node = %own.node_id, from = hello.name, "another process runs with the identity of this node");
        }
        Refusal::new(RefusalCode::NotThisNode, text)
    }

    /// Receives a snapshot, or the rest of one. If this future is dropped, what has been received is kept for the next attempt.
    async fn receive(
        &self,
        from: NodeId,
        meta: &SnapshotMeta,
        parts: &mut BoxStream<'static, SnapshotPart>,
    ) -> Result<SnapshotData, WriteError> {
        let store = &self.node.base.store;
        let Some(called_off) = store.partial_snapshots().enter(from) else {
            return Err(not_ready("an earlier attempt has to end first"));
        };
        let mut receiving = store.receive(from, manifest(meta));
        let mut progress = TransferReport::begin(format!("from node {from}"), receiving.receiver().bytes());
        let taking = take(parts, receiving.receiver(), &mut progress).boxed();
        let taken = match P::Runtime::select2(called_off, taking).await {
            Select2::First(_) => Err(invalid("another attempt has begun")),
            Select2::Second(taken) => taken,
        };
        match &taken {
            Ok(_) => progress.done(),
            Err(failure) => progress.give_up(failure),
        }
        taken
    }

    /// The requests up to the first command that a full disk cannot take, and whether there was such a command. They come no faster than
    /// this node [applies](super::writes::backlog) them.
    fn until_full(
        &self,
        requests: BoxStream<'static, AppendRequest>,
    ) -> (BoxStream<'static, AppendRequest>, Arc<AtomicBool>) {
        let refused = Arc::new(AtomicBool::new(false));
        let start = (self.node.clone(), requests, refused.clone(), Unchecked::new());
        let taken = unfold(start, |(node, mut requests, refused, mut unchecked)| async move {
            if refused.load(Ordering::Acquire) {
                return None;
            }
            let mut request = requests.next().await?;
            if !node.writes.has_room_for(&request, &mut unchecked).await {
                return None;
            }
            if node.space.take_commands_off(&mut request) {
                refused.store(true, Ordering::Release);
                if request.entries.is_empty() {
                    return None;
                }
            }
            Some((request, (node, requests, refused, unchecked)))
        });
        (taken.boxed(), refused)
    }
}

impl<P: Platform> PeerService for Service<P> {
    fn admit(&self, hello: &Hello) -> Result<(), Refusal> {
        if hello.node_id == self.node.base.node_id() {
            return Err(self.same_id(hello));
        }
        let cluster = self.node.base.identity.cluster();
        if hello.cluster_id == ClusterId::NONE {
            return Ok(());
        }
        if hello.cluster_id == cluster && self.node.members.has_seen_removed(hello.node_id, hello.membership) {
            let text = format!("cluster {cluster} has removed node {}", hello.node_id);
            return Err(Refusal::new(RefusalCode::Removed, text));
        }
        Ok(())
    }

    fn is_looked_for(&self, hello: &Hello, wanted: Option<&Wanted>) {
        self.node.cluster.is_looked_for(hello, wanted);
    }

    fn doubt(&self, hello: &Hello) {
        let (node, id, process) = (self.node.clone(), hello.node_id, hello.process);
        self.node.life.spawn(async move { node.peers.ask_known_process(id, process).await });
    }

    async fn call(&self, from: PeerIdentity, request: Request) -> Answer {
        let member = from.cluster_id == self.node.base.identity.cluster();
        let result = match request {
            Request::Write(_) | Request::ReadIndex if !member => Err(not_ready("not members of the same cluster")),
            Request::Append(request) => self.append_one(&from, request).await,
            Request::Vote(request) => self.vote(&from, request, false).await,
            Request::PreVote(request) => self.vote(&from, request, true).await,
            Request::TransferLeader(request) => self.transfer(&from, request).await,
            Request::Write(write) => Ok(self.node.writes.handle_write(write).await),
            Request::ReadIndex => return self.node.reads.handle_read_index().await,
            Request::Bootstrap(shown) => match Question::in_ping(&shown) {
                None => Ok(Response::Bootstrap(self.node.cluster.handle_bootstrap(&from, shown))),
                Some(_) if !member || from.cluster_id == ClusterId::NONE => {
                    Err(not_ready("not members of the same cluster"))
                }
                Some(question) => Ok(Response::Bootstrap(self.node.questions.reply(question).await.into_response())),
            },
            Request::Member(request) => Ok(self.node.members.handle_member(&from, request).await),
        };
        result.unwrap_or_else(Response::Failed).into()
    }

    fn append(
        &self,
        from: PeerIdentity,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxStream<'static, AppendResponse> {
        let (node, cluster, peer) = (self.node.clone(), self.node.base.identity.cluster(), from);
        let (requests, refused) = self.until_full(requests);
        let requests = requests.take_while(move |request| {
            let member = cluster != ClusterId::NONE && peer.cluster_id == cluster;
            let speaks_for_itself = request.vote.node == peer.node_id;
            let is_taken = member && speaks_for_itself && node.peers.agrees_with(&request.vote, request.ids()).is_ok();
            // A node that is just being admitted refuses until it knows that it is a member, and the leader tries again.
            if !is_taken && cluster != ClusterId::NONE {
                tracing::warn!(peer = %peer.node_id, member, speaks_for_itself, "append refused");
            }
            ready(is_taken)
        });
        let responses = self.node.base.consensus.append_all(requests.boxed());
        let last = once(async move { refused.load(Ordering::Acquire) }).filter(|refused| ready(*refused));
        responses.chain(last.map(|_| AppendResponse::DiskFull)).boxed()
    }

    fn begun(&self, from: &PeerIdentity, meta: &SnapshotMeta) -> Option<ResumePoint> {
        self.node.base.store.partial_snapshots().begun(from.node_id, &manifest(meta))
    }

    async fn snapshot(
        &self,
        from: PeerIdentity,
        mut parts: BoxStream<'static, SnapshotPart>,
    ) -> Result<Vote, WriteError> {
        let Some(SnapshotPart::Begin { vote, meta }) = parts.next().await else {
            return Err(invalid("a snapshot without a beginning"));
        };
        let consensus = self.consensus_for(&from, &vote)?;
        if self.node.space.disk_full() {
            return Err(WriteError::NotApplied(Reason::DiskFull(self.node.space.who_is_full())));
        }
        self.node.peers.agrees_with(&vote, meta.last_log_id).map_err(invalid)?;
        let (last, log) = (meta.last_log_id, &self.node.base.log);
        // This node may have installed it already, and the answer was lost. If it installed it again, consensus would forget that
        // it has written the entries after it.
        let has_it = || consensus.follows(&vote) && last.is_none_or(|last| log.holds(last));
        let answer = if has_it() {
            vote
        } else {
            let snapshot = self.receive(from.node_id, &meta, &mut parts).await?;
            // Consensus installs it after what is to be applied, and does nothing else meanwhile: this node would answer no heartbeat.
            let mut applied = self.node.base.store.applied_watch();
            let _ = applied.wait_until(|applied| log.to_apply(*applied).entries == 0).await;
            if has_it() { vote } else { consensus.install(&vote, &meta, snapshot).await? }
        };
        // The leader relies on everything in the snapshot being durable here. Consensus does not install what this node has
        // committed already, and then answers before the log is durable.
        if let Some(last) = last.filter(|_| answer == vote) {
            log.wait_durable(last).await.map_err(storage)?;
        }
        Ok(answer)
    }

    fn gone(&self, peer: NodeId) {
        // A node that has just restarted does not vote, and does not ask for votes.
        if self.may_vote() {
            let node = self.node.clone();
            self.node.life.spawn(async move { node.leaders.miss_leader(peer).await });
        }
    }

    fn pull(&self, from: PeerIdentity, at_least: LogId, begun: Option<Begun>) -> BoxStream<'static, PulledPart> {
        self.node.base.serve_pull(&from, at_least, begun)
    }
}

/// Receives everything after the beginning.
async fn take<P: Platform>(
    parts: &mut BoxStream<'static, SnapshotPart>,
    receiver: &mut SnapshotReceiver<P>,
    progress: &mut TransferReport<P::Runtime>,
) -> Result<SnapshotData, WriteError> {
    let trailer = loop {
        match parts.next().await {
            Some(SnapshotPart::Chunk(chunk)) => {
                progress.add(chunk.len());
                receiver.chunk(chunk).await.map_err(storage)?;
            }
            Some(SnapshotPart::End(trailer)) => break trailer,
            Some(SnapshotPart::Begin { .. }) => return Err(invalid("a snapshot that begins twice")),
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
