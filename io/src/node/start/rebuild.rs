//! Rebuilds a store that is corrupt, or behind its log, before consensus starts. The node keeps its identity.
//!
//! ```text
//!   corruption found by a read ──► marker in the store's directory ──► stop with exit code 6 ──► next start ─┐
//!   corruption found on opening, or a store behind the purged part of the log ───────────────────────────────┤
//!                                         a full reread finds no corruption: the store is kept ◄─────────────┤
//!                                                                                                            ▼
//!           the log is complete: an empty store          the log continues from a snapshot at P, or was
//!                              │                         behind it: a peer's snapshot at or above P
//!                              └───────────────────┬──────────────────────────┘
//!                                      normal startup: log replay
//! ```
//!
//! Safety: the vote and the log are not modified, so this node keeps every vote and entry that it acknowledged. A
//! snapshot contains only committed entries. So if the log has a different entry at the snapshot's last index, that
//! entry and its successors were never committed; and if the log ends before that index, all its entries are in the
//! snapshot. In these two cases opening the log resets it to the snapshot, as after any other snapshot. Otherwise the
//! log keeps every entry after the snapshot. An empty store replays everything that this node ever acknowledged,
//! because a snapshot is acknowledged only once the log has a record of it.
//!
//! The old store is kept until its replacement is installed. If there is no space for both, a peer must first send its
//! whole snapshot once, which proves that it is readable. A store with an intact index is used again if no peer
//! delivers: the peers may need its values to repair their own.
//!
//! During the rebuild the node runs no server and no consensus: it does not vote, serve requests, or learn new peer
//! addresses. If all peers move meanwhile, it must be restarted with their new addresses (`--join`). If it was removed
//! from its cluster, the peers report that, and it does not start.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt};
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::process::Process;
use quorate_core::snapshot::{ChunkVerifier, Manifest, Trailer};
use quorate_core::wire::{PullProgress, PulledPart, Reason, WriteError};
use quorate_core::{LogId, probe};

use super::directory::Recovery;
use super::force;
use crate::node::context::{NodeContext, not_ready};
use crate::node::{StartError, StopError};
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::raft::log_store::{self, LogSummary};
use crate::raft::state_machine::{BackgroundJob, BackgroundKind};
use crate::snapshot::transfer::{SendGuard, TransferProgress};
use crate::snapshot::{EncodedPart, ReceivedSnapshot, SnapshotParts, SnapshotReceiver};
use crate::store::{GenerationBuilder, StoreError, directory};
use crate::transport::{
    CallError, LocalIdentity, PeerClient, PeerIdentity, PeerKeys, PeerTarget, PullStream, SharedIdentity,
};
use crate::tuning::node::REBUILD;

/// The interval between rounds of requests to all peers.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl Recovery<'_> {
    /// Replaces a corrupt store with a new one. Waits indefinitely for a peer that has the state, unless the old store
    /// `is_usable`: only some of its values are corrupt.
    pub(crate) async fn rebuild(&self, corruption: StoreError, is_usable: bool) -> Result<(), StartError> {
        let Some(log) = log_store::peek(&self.readers, self.dir).await? else {
            // A store without a log belongs to no node.
            return Err(corruption.into());
        };
        let generation = self.store_dir.run(directory::next_generation).await?;
        tracing::warn!(
            damage = %corruption,
            "the state machine's store is corrupt: this node rebuilds it; the log is intact"
        );
        match log.snapshot {
            None => self.create_empty(generation).await?,
            Some(snapshot) => {
                let sources = self.sources(&log);
                let mut target = PullTarget { at_least: snapshot, generation, old_store: OldStore::Kept };
                if sources.is_empty() || !self.pull_from(&sources, &log, &mut target, is_usable).await? {
                    if is_usable && target.old_store != OldStore::Removed {
                        tracing::warn!("no peer has sent a snapshot: this node continues with its corrupt values");
                        return Ok(self.store_dir.run(directory::remove_marker).await?);
                    }
                    return Err(StartError::StateLost {
                        dir: self.dir.to_owned(),
                        damage: Box::new(corruption),
                        snapshot,
                    });
                }
            }
        }
        tracing::info!(generation, "the state machine's store is rebuilt");
        Ok(())
    }

    /// Creates an empty store, for a log that is complete from its first entry.
    async fn create_empty(&self, generation: u64) -> Result<(), StoreError> {
        probe!("rebuild: the store is replayed from a complete log");
        let created = self.store_dir.run(move |disk, dir| {
            directory::remove_others(disk, dir, generation)?;
            let built = GenerationBuilder::start(disk, dir, generation, None)?.finish(&Manifest::default())?;
            built.install(disk, dir).map(drop)
        });
        created.await
    }

    /// The nodes that may have the state, in order: the latest known members, those of the bootstrap record, and the
    /// configured addresses. Empty if this node is the only member of a forced cluster.
    pub(super) fn sources(&self, log: &LogSummary) -> Vec<PeerTarget> {
        if force::is_sole_member(self.config, &self.records) {
            return Vec::new();
        }
        let own = log.identity.node_id;
        let initial_members = self.records.bootstrap.as_ref().map(BootstrapRecord::membership);
        let members = log.membership.iter().chain(&initial_members).flat_map(|membership| &membership.members);
        let others = members.filter(|(id, _)| **id != own);
        let known = others.map(|(id, member)| PeerTarget { node: Some(*id), addrs: member.peer_addrs.clone() });
        let mut seen = BTreeSet::new();
        let configured = self.config.listed_peers().chain(self.config.join_peers());
        known
            .chain(configured.map(|addrs| PeerTarget { node: None, addrs }))
            // An initial member and its replacement may have the same address.
            .filter(|target| !target.addrs.is_empty() && seen.insert((target.node, target.addrs.clone())))
            .collect()
    }

    /// A client with this node's identity, for a process that takes no part in consensus.
    pub(super) fn peer_client(&self, log: &LogSummary) -> PeerClient {
        let local = LocalIdentity {
            cluster_id: self.records.cluster(),
            node_id: log.identity.node_id,
            // This start's boot epoch becomes durable only when the log is opened.
            process: Process { boot_epoch: log.boot_epoch, ..Process::default() },
            name: self.config.name.clone(),
            membership: self.records.admission.map(|admission| admission.at),
        };
        let identity = SharedIdentity::with_keys(local, PeerKeys::new(None, self.records.secret.clone()));
        PeerClient::new(self.platform.clone(), identity, self.config.transport.clone())
    }

    /// Returns whether a peer had the state. Gives up after the bootstrap grace period, and only if this node is to
    /// force a new cluster, or can continue with its old store.
    async fn pull_from(
        &self,
        sources: &[PeerTarget],
        log: &LogSummary,
        target: &mut PullTarget,
        is_usable: bool,
    ) -> Result<bool, StartError> {
        let started = Moment::now();
        let is_forced = force::is_pending(self.config, &self.records);
        self.store_dir.run(directory::remove_unfinished).await?;
        let peers = self.peer_client(log);
        loop {
            for source in sources {
                let mut partial: Option<SnapshotReceiver> = None;
                let mut bytes = 0;
                let mut interrupted_at = Moment::now();
                loop {
                    match self.pull(&peers, source, target, &mut partial).await {
                        Ok(()) => {
                            probe!("rebuild: the store is pulled from a peer");
                            peers.shutdown();
                            return Ok(true);
                        }
                        Err(PullError::Removed) => {
                            return Err(StartError::Consensus(StopError::Removed(self.records.cluster())));
                        }
                        Err(PullError::Disk(error)) if !error.is_full() => return Err(error.into()),
                        Err(PullError::Disk(_)) if target.old_store == OldStore::Kept => {
                            partial = None;
                            self.make_room(&peers, source, target).await?;
                            if target.old_store == OldStore::Removed {
                                continue;
                            }
                        }
                        Err(error) => {
                            tracing::warn!(from = ?source.addrs, %error, "no snapshot to rebuild the store from yet")
                        }
                    }
                    partial = partial.and_then(|mut part| part.resume().is_some().then_some(part));
                    let reached = partial.as_ref().map_or(0, SnapshotReceiver::bytes);
                    if reached > bytes {
                        bytes = reached;
                        interrupted_at = Moment::now();
                    }
                    if reached == 0 || REBUILD.resume_timeout.is_reached_by(interrupted_at.elapsed()) {
                        break;
                    }
                    Runtime::sleep(RETRY_INTERVAL / 4).await;
                }
            }
            let may_give_up = is_forced || (is_usable && target.old_store == OldStore::Kept);
            if may_give_up && started.elapsed() >= self.config.bootstrap_grace {
                return Ok(false);
            }
            Runtime::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Removes the old store, provided that this peer can read all of its own.
    async fn make_room(
        &self,
        peers: &PeerClient,
        source: &PeerTarget,
        target: &mut PullTarget,
    ) -> Result<(), StoreError> {
        if let Err(error) = verify_source(peers, source, target.at_least).await {
            tracing::warn!(from = ?source.addrs, %error, "no space beside the corrupt store, and no good one yet");
            return Ok(());
        }
        tracing::warn!(from = ?source.addrs, "no space beside the corrupt store: a peer's is intact, so it is removed");
        target.old_store = OldStore::Removed;
        let generation = target.generation;
        self.store_dir.run(move |disk, dir| directory::remove_others(disk, dir, generation)).await
    }

    /// Pulls a snapshot from a peer. After an interruption the received part stays in `partial`.
    async fn pull(
        &self,
        peers: &PeerClient,
        source: &PeerTarget,
        target: &PullTarget,
        partial: &mut Option<SnapshotReceiver>,
    ) -> Result<(), PullError> {
        let PullTarget { at_least, generation, .. } = *target;
        let rest = partial.as_mut().and_then(|receiver| {
            let manifest = receiver.manifest().encode();
            receiver.resume().map(|point| PullProgress { manifest, point })
        });
        let resumes = rest.is_some();
        probe!("rebuild: an interrupted pull is resumed", resumes);
        let (mut stream, manifest) = begin_pull(peers, source, at_least, rest).await?;
        if !resumes || partial.as_ref().is_none_or(|receiver| *receiver.manifest() != manifest) {
            // Delete the part of another snapshot first: it has the same file name.
            *partial = None;
        }
        let layout = Some(self.machine.layout());
        let fresh = || SnapshotReceiver::into_file(self.store_dir.clone(), generation, manifest, layout);
        let receiver = partial.get_or_insert_with(fresh);
        let mut progress = TransferProgress::start(format!("from {}", source.addrs.join(" ")), receiver.bytes());
        let received = receive(&mut stream, receiver, &mut progress).await;
        let ReceivedSnapshot::File(built) = received.inspect_err(|error| progress.abort(error))? else {
            return Err(StoreError::Stopped.into());
        };
        progress.done();
        Ok(self.store_dir.run(move |disk, dir| built.install(disk, dir).map(drop)).await?)
    }
}

/// What a rebuild needs from a peer, and where it goes.
#[derive(Clone, Copy)]
struct PullTarget {
    at_least: LogId,
    generation: u64,
    old_store: OldStore,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum OldStore {
    Kept,
    Removed,
}

/// Asks a peer for its snapshot, or for the `rest` of it, and receives the manifest.
async fn begin_pull(
    peers: &PeerClient,
    source: &PeerTarget,
    at_least: LogId,
    rest: Option<PullProgress>,
) -> Result<(PullStream, Manifest), PullError> {
    let config = peers.config();
    let dial = Duration::from_millis(config.connect_ms + config.handshake_ms);
    let mut stream = peers.open_pull_stream(source, at_least, rest, dial).await?;
    let PulledPart::Begin(manifest) = next_part(&mut stream).await? else {
        return Err(peer_error("it sent no manifest"));
    };
    let manifest = Manifest::decode(&manifest).map_err(peer_error)?;
    if manifest.applied < Some(at_least) {
        return Err(peer_error("its snapshot is older than the one that this node had"));
    }
    Ok((stream, manifest))
}

/// Receives and verifies a peer's whole snapshot without storing it.
async fn verify_source(peers: &PeerClient, source: &PeerTarget, at_least: LogId) -> Result<(), PullError> {
    let (mut stream, _) = begin_pull(peers, source, at_least, None).await?;
    let mut verifier = ChunkVerifier::default();
    loop {
        match next_part(&mut stream).await? {
            PulledPart::Chunk(chunk) => drop(verifier.chunk(&chunk).map_err(peer_error)?),
            PulledPart::End(trailer) => {
                let trailer = Trailer::decode(&trailer).map_err(peer_error)?;
                return verifier.finish(&trailer).map_err(peer_error);
            }
            PulledPart::Begin(_) | PulledPart::Failed(_) => return Err(peer_error("a snapshot with two headers")),
        }
    }
}

/// Receives everything after the manifest.
async fn receive(
    stream: &mut PullStream,
    receiver: &mut SnapshotReceiver,
    progress: &mut TransferProgress,
) -> Result<ReceivedSnapshot, PullError> {
    let trailer = loop {
        match next_part(stream).await? {
            PulledPart::Chunk(chunk) => {
                progress.add(chunk.len());
                receiver.write_chunk(chunk).await?;
            }
            PulledPart::End(trailer) => break Trailer::decode(&trailer).map_err(peer_error)?,
            PulledPart::Begin(_) | PulledPart::Failed(_) => return Err(peer_error("a snapshot with two headers")),
        }
    };
    progress.arrived();
    Ok(receiver.complete(trailer).await?)
}

/// Why a pull failed.
#[derive(Debug, thiserror::Error)]
enum PullError {
    /// Another peer, or a later attempt, may succeed.
    #[error("{0}")]
    Peer(String),
    /// No peer will send the state to this node again.
    #[error("this node was removed from its cluster")]
    Removed,
    #[error(transparent)]
    Disk(StoreError),
}

fn peer_error(why: impl ToString) -> PullError {
    PullError::Peer(why.to_string())
}

impl From<CallError> for PullError {
    fn from(error: CallError) -> Self {
        if error.is_removal() { Self::Removed } else { peer_error(error) }
    }
}

impl From<StoreError> for PullError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Snapshot(error) => peer_error(error),
            error => Self::Disk(error),
        }
    }
}

async fn next_part(stream: &mut PullStream) -> Result<PulledPart, PullError> {
    match stream.next().await.map_err(peer_error)? {
        PulledPart::Failed(failure) => Err(peer_error(failure)),
        part => Ok(part),
    }
}

/// A snapshot that a peer pulls from this node.
struct PullSender {
    parts: SnapshotParts,
    progress: TransferProgress,
    /// Dropped when the last part has been sent.
    sending: Option<SendGuard>,
}

impl PullSender {
    /// The next part to send; `None` after the last. Blocks on the disk.
    fn next(&mut self) -> io::Result<Option<PulledPart>> {
        let Some(part) = self.parts.next()? else { return Ok(None) };
        let part = match part {
            EncodedPart::Manifest(manifest) => PulledPart::Begin(manifest),
            EncodedPart::Chunk(chunk) => {
                self.progress.add(chunk.len());
                if let Some(sending) = &self.sending {
                    sending.record_sent(self.progress.bytes());
                }
                PulledPart::Chunk(chunk)
            }
            EncodedPart::Trailer(trailer) => {
                self.progress.done();
                if let Some(sending) = self.sending.take() {
                    sending.done();
                }
                PulledPart::End(trailer)
            }
        };
        Ok(Some(part))
    }
}

impl NodeContext {
    /// Sends this node's durable state to a member that has lost its own.
    pub(crate) fn serve_pull(
        self: &Arc<Self>,
        from: &PeerIdentity,
        at_least: LogId,
        partial: Option<PullProgress>,
    ) -> BoxStream<'static, PulledPart> {
        let node = self.clone();
        let from = from.clone();
        let parts = async move {
            match node.start_pull(&from, at_least, partial).await {
                Ok(sender) => {
                    let job = node.store.background_job(BackgroundKind::Transfer);
                    let next = |sending: Option<(PullSender, BackgroundJob)>| async move {
                        let (sender, mut job) = sending?;
                        match job.read(sender, PullSender::next).await.ok()? {
                            (Ok(part), sender) => Some((part?, Some((sender, job)))),
                            (Err(error), mut sender) => {
                                sender.progress.abort(&error);
                                if let Some(sending) = &sender.sending {
                                    sending.abandon();
                                }
                                let failure = WriteError::NotApplied(Reason::Storage(error.to_string()));
                                Some((PulledPart::Failed(failure), None))
                            }
                        }
                    };
                    stream::unfold(Some((sender, job)), next).boxed()
                }
                Err(failure) => stream::iter([PulledPart::Failed(failure)]).boxed(),
            }
        };
        stream::once(parts).flatten().boxed()
    }

    async fn start_pull(
        &self,
        from: &PeerIdentity,
        at_least: LogId,
        partial: Option<PullProgress>,
    ) -> Result<PullSender, WriteError> {
        self.check_same_cluster(from.cluster_id)?;
        let store = &self.store;
        let rest = partial.and_then(|partial| {
            let manifest = Manifest::decode(&partial.manifest).ok()?;
            let mut chunks = store.state_at(&manifest)?;
            chunks.resume_from(partial.point);
            Some((manifest, chunks))
        });
        let (manifest, chunks) = rest.unwrap_or_else(|| store.durable_state());
        if manifest.applied < Some(at_least) {
            probe!("rebuild: the durable state is too old for the peer that pulls it");
            // The peer retries.
            let _ = self.consensus.trigger_snapshot().await;
            return Err(not_ready("this node has no snapshot that is new enough yet"));
        }
        let direction = format!("to node {}, which has lost its state,", from.node_id);
        let sending = store.sending().start(from.node_id, manifest.clone().into(), chunks.base().clone());
        let progress =
            TransferProgress::start(direction, chunks.trailer().bytes).with_total(chunks.base().live_bytes());
        Ok(PullSender { parts: SnapshotParts::new((manifest, chunks)), progress, sending: Some(sending) })
    }
}
