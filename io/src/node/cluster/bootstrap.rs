//! Drives the [`Bootstrap`] protocol: polls the peers, persists its decisions, and initializes consensus.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use quorate_core::bootstrap::{
    Announcement, Bootstrap, BootstrapError, BootstrapRecord, DEFAULT_TOKEN, Decision, DigestAt, FILE_NAME,
    FORMER_FILE_NAME, LeaderAnnouncement, MemberAnnouncement, PROMISE_FILE_NAME, RecordFileError,
};
use quorate_core::disk::Disk;
use quorate_core::wire::RejectCode;
use quorate_core::{ClusterId, probe};
use tracing::Level;

use super::ClusterFormation;
use crate::disk::jobs::Jobs;
use crate::disk::reread::read_decoded;
use crate::node::context::{PingError, run_io};
use crate::node::initial_data::{AnnouncedCopy, InitialData};
use crate::node::tracker::missing::call_reason;
use crate::node::{StartError, StopError};
use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::reserve::{Reserve, replace_file_reserved};
use crate::sync::lock;
use crate::transport::{PeerIdentity, PeerTarget};
use crate::tuning::node::FORMATION;

/// The pause between polling rounds: minimal while all peers respond, with exponential backoff otherwise.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// A node whose initial data differs stays for some polling rounds, so that its peers report the difference, too.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// Reads a record from the data directory, and rewrites it unchanged: if an earlier process failed to sync the file,
/// the content may be only in the page cache.
pub(crate) async fn read_record<R: Send + 'static>(
    jobs: &Jobs,
    path: PathBuf,
    reserve: &Reserve,
    decode: fn(&[u8]) -> Result<R, RecordFileError>,
) -> Result<Option<R>, StartError> {
    let reserve = reserve.clone();
    let read = run_io(jobs, &path, move |disk, path| {
        let decoded = read_decoded(disk, path, |bytes| decode(bytes).map(|record| (record, bytes.to_vec())))?;
        if let Ok((_, bytes)) = &decoded {
            replace_file_reserved(disk, Some(&reserve), path, bytes)?;
        }
        Ok(decoded.map(|(record, _)| record))
    });
    match read.await {
        Err(StartError::Io { error, .. }) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read?.map(Some).map_err(|error| StartError::Record { path, error }),
    }
}

/// Reads the bootstrap record of a data directory. The first release (f27805c) used another file name, which is
/// migrated before any other change. The file is copied, because a power loss during a rename can lose both names.
#[doc(hidden)]
pub async fn read_bootstrap(jobs: &Jobs, dir: &Path, reserve: &Reserve) -> Result<Option<BootstrapRecord>, StartError> {
    let path = dir.join(FILE_NAME);
    let former = dir.join(FORMER_FILE_NAME);
    if let Some(record) = read_record(jobs, path.clone(), reserve, BootstrapRecord::from_file).await? {
        return Ok(Some(record));
    }
    let Some(record) = read_record(jobs, former.clone(), reserve, BootstrapRecord::from_file).await? else {
        return Ok(None);
    };
    let dir = dir.display();
    tracing::info!(%dir, "an earlier release has written this data: {FORMER_FILE_NAME} becomes {FILE_NAME}");
    let reserve = reserve.clone();
    let bytes = record.to_file();
    let copied = run_io(jobs, &path, move |disk, path| {
        replace_file_reserved(disk, Some(&reserve), path, &bytes)?;
        disk.remove(&former)?;
        former.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
    });
    copied.await.map(|()| Some(record))
}

impl ClusterFormation {
    /// Responds to a ping with this node's announcement. Records the addresses that a member announces.
    pub(crate) fn handle_bootstrap(&self, from: &PeerIdentity, announced: Bytes) -> Bytes {
        let of_member = MemberAnnouncement::decode(announced.clone()).unwrap_or_default();
        if let Ok(announced) = Announcement::decode(announced)
            && announced.node_id == from.node_id.0
            && from.cluster_id != ClusterId::NONE
        {
            self.ctx.transport.add_hint(Some(from.node_id), &announced.peer_addrs);
            if let Some(peer) = self.tracker.members().get_mut(&from.node_id) {
                peer.record_contact();
                self.tracker.learn_chosen_term(of_member.chosen_term);
            }
            self.ctx.identity.known().record_promise(from.node_id, announced.promises());
        }
        // With the digests of the state, a stranger could test guesses of a value.
        if from.cluster_id == ClusterId::NONE { self.announce(Vec::new()) } else { self.own_announcement() }
    }

    /// Takes the cluster's token from a member's announcement, so that a member that has joined can check joiners. An
    /// initial member has the token in its record. Any other may only have it from its flags, or lack it.
    pub(crate) fn learn_token(&self, token: String, is_of_initial_member: bool) {
        let mut announcement = lock(&self.announcement);
        if announcement.record.is_some() || token.is_empty() {
            return;
        }
        if is_of_initial_member {
            announcement.token = token;
            self.is_token_confirmed.store(true, Ordering::Relaxed);
        } else if announcement.token == DEFAULT_TOKEN && !self.is_token_confirmed.load(Ordering::Relaxed) {
            announcement.token = token;
        }
    }

    /// The cluster's token; `None` if this member was added without one, and no peer has announced it yet.
    pub(crate) fn known_token(&self) -> Option<String> {
        let announcement = lock(&self.announcement);
        let is_confirmed = announcement.record.is_some() || self.is_token_confirmed.load(Ordering::Relaxed);
        (is_confirmed || announcement.token != DEFAULT_TOKEN).then(|| announcement.token.clone())
    }

    /// This node's encoded announcement, the payload of pings and their responses.
    pub(crate) fn own_announcement(&self) -> Bytes {
        let digests = self.ctx.store.digests().into_iter();
        self.announce(digests.map(|(index, digest)| DigestAt { index, digest: digest.to_number() }).collect())
    }

    fn announce(&self, digests: Vec<DigestAt>) -> Bytes {
        let disk_full = self.space.disk_full();
        let misses_leader = self.tracker.is_leader_unreachable();
        let announcement = Announcement { disk_full, misses_leader, digests, ..lock(&self.announcement).clone() };
        let mut bytes = announcement.with_promises(&self.ctx.log.promises()).encode_to_vec();
        let too_slow = self.compaction.slow_followers.all().into_iter().map(|id| id.0).collect();
        // Concatenated protobuf messages decode as one message.
        bytes.extend(LeaderAnnouncement { too_slow }.encode_to_vec());
        bytes.extend(self.tracker.member_announcement().encode_to_vec());
        bytes.extend(AnnouncedCopy::of(self.ctx.config.initial_data.as_ref()).encode());
        bytes.into()
    }

    /// Bootstraps the cluster. Returns on success, on failure, or when the node stops. The source of the initial data
    /// does not enter the cluster yet: it has to install that data first.
    pub(crate) async fn bootstrap(self: &Arc<Self>, mut bootstrap: Bootstrap) {
        if self.try_rejoin(&mut bootstrap).await {
            return;
        }
        let started = Moment::now();
        let mut waiting_for = Vec::new();
        let mut pause = PAUSE_MIN;
        let mut uncompared = self.ctx.config.initial_data.as_ref().filter(|data| !data.digest.is_empty());
        bootstrap.set_awaits_comparison(uncompared.is_some());
        while !self.life.is_stopping() {
            bootstrap.handle_time(started.elapsed());
            *lock(&self.announcement) = bootstrap.announcement().clone();
            let result = match bootstrap.decide() {
                Decision::Ask { missing } => {
                    if missing != waiting_for {
                        if !missing.is_empty() {
                            tracing::info!("waiting for {} to bootstrap the cluster", missing.join(", "));
                        }
                        waiting_for = missing;
                        pause = PAUSE_MIN;
                    }
                    let mut digests = BTreeMap::new();
                    let mut result = self.poll_peers(&mut bootstrap, &mut digests).await;
                    if let Some(data) = uncompared.take_if(|_| digests.len() == bootstrap.peers().count()) {
                        result = result.and(self.compare_copies(data, digests).await);
                        bootstrap.set_awaits_comparison(false);
                    }
                    Runtime::sleep(pause).await;
                    pause = if waiting_for.is_empty() { PAUSE_MIN } else { PAUSE_MAX.min(pause * 2) };
                    result
                }
                Decision::Keep(promise) => {
                    let durable = self.ctx.persist(PROMISE_FILE_NAME, promise.to_file()).await;
                    bootstrap.on_persisted(promise);
                    durable
                }
                Decision::Found(record) => {
                    let mut record = self.with_doubt(record);
                    if self.ctx.config.force_new_cluster {
                        // Only a node with initial data gets here with this setting, which must not work twice.
                        record = record.done();
                    }
                    match self.ctx.persist(FILE_NAME, record.to_file()).await {
                        Ok(()) if record.source() == Some(self.ctx.node_id()) => return,
                        Ok(()) => {
                            self.warn_absent_members(&record);
                            self.enter_cluster(&record).await;
                            return self.start_first_election(&record).await;
                        }
                        failed => failed,
                    }
                }
                Decision::Join { peer, cluster } => {
                    probe!("cluster: an initial member joins because its peers have a cluster");
                    tracing::info!(peer, %cluster, "a listed peer belongs to a cluster: asking to be admitted there");
                    self.await_admission();
                    return self.join(self.ctx.config.listed_peers().collect(), Some((peer, cluster))).await;
                }
            };
            if let Err(error) = result {
                return self.life.fail(error);
            }
        }
    }

    /// Enters the cluster of a bootstrapped record, and initializes consensus if necessary. This is safe because all
    /// members initialize with the same membership.
    pub(crate) async fn enter_cluster(self: &Arc<Self>, record: &BootstrapRecord) {
        let members = record.membership().members;
        if record.source().is_some() {
            self.publish_cluster(record);
        } else if members.len() == 1 {
            // The only voter elects itself at once, and must not serve a request before it has its cluster id.
            self.publish_cluster(record);
            self.ctx.consensus.initialize(&members).await;
        } else {
            // Before accepting any vote request: a node that has voted can no longer be initialized.
            self.ctx.consensus.initialize(&members).await;
            self.publish_cluster(record);
        }
        let name = self.ctx.display_name(self.ctx.node_id());
        tracing::info!("this node, {name}, belongs to cluster {}", record.cluster_id());
    }

    /// From now on, peers and clients know this node as a member of the record's cluster.
    fn publish_cluster(self: &Arc<Self>, record: &BootstrapRecord) {
        let cluster = record.cluster_id();
        self.ctx.identity.set_cluster(cluster);
        {
            let mut announcement = lock(&self.announcement);
            announcement.cluster = cluster.0;
            announcement.name.clone_from(&self.ctx.config.name);
            announcement.record = Some(record.clone());
            record.token().clone_into(&mut announcement.token);
        }
        self.track_doubt(record);
    }

    /// Fails if this node's copy of the initial data differs from that of a peer.
    async fn compare_copies(&self, data: &InitialData, digests: BTreeMap<String, Bytes>) -> Result<(), StopError> {
        let Some(jobs) = &self.ctx.dir.jobs else { return Ok(()) };
        let content = data.content.clone();
        let compared = jobs.run(move |_| content.compare(&digests)).await.map_err(|_| StopError::Stopped)?;
        let Err(error) = compared else { return Ok(()) };
        probe!("cluster: the copies of the initial data differ");
        Runtime::sleep(REPORT_DELAY).await;
        Err(BootstrapError::CopiesDiffer(error.to_string()).into())
    }

    /// A node that was down during the bootstrap may have an older cluster's data, which an operator must not delete.
    fn warn_absent_members(&self, record: &BootstrapRecord) {
        let initial_members = record.membership().members;
        // With initial data no node is absent, but one may be listed under a former name.
        let listed = self.ctx.config.initial_cluster.members.keys().filter(|_| record.source().is_none());
        let absent = listed.filter(|name| initial_members.values().all(|member| member.name != **name));
        let absent: Vec<_> = absent.map(String::as_str).collect();
        if !absent.is_empty() {
            tracing::warn!(
                "this is a new, empty cluster without {}, which did not respond in time: if such a node has data that \
                 is needed, stop the others, move their new data directories away, and start that node first",
                absent.join(", ")
            );
        }
    }

    /// All initial members have the same log. The lowest id campaigns as soon as the others can vote. Otherwise all
    /// would wait for an election timeout, and some would campaign simultaneously. With initial data, only its
    /// source can campaign.
    pub(crate) async fn start_first_election(&self, record: &BootstrapRecord) {
        let initial_members = record.membership().members;
        if record.source().or(initial_members.keys().next().copied()) != Some(self.ctx.node_id()) {
            return;
        }
        let own = &self.own_announcement();
        let mut polls = 0;
        while !FORMATION.polls_max.is_reached_by(polls) {
            polls += 1;
            let others = initial_members.iter().filter(|(id, _)| **id != self.ctx.node_id());
            let can_vote = join_all(others.map(|(id, initial_member)| async move {
                let target = PeerTarget { node: Some(*id), addrs: initial_member.peer_addrs.clone() };
                let response = self.ctx.ping(&target, own.clone(), FORMATION.rpc_timeout.get()).await;
                response.is_ok_and(|announcement| announcement.cluster == record.cluster_id().0)
            }));
            let all_can = can_vote.await.into_iter().all(|can| can);
            if self.ctx.consensus.leader().is_some() || self.life.is_stopping() {
                return;
            }
            if all_can {
                return self.ctx.consensus.campaign().await;
            }
            Runtime::sleep(PAUSE_MIN).await;
        }
    }

    /// Polls all peers for their announcements. A peer with the wrong name counts as missing: it detects the
    /// misconfiguration itself, because one of the listed addresses is its own. Adds the digests of the peers that
    /// take part in this bootstrap.
    async fn poll_peers(
        &self,
        bootstrap: &mut Bootstrap,
        digests: &mut BTreeMap<String, Bytes>,
    ) -> Result<(), StopError> {
        let own = &Bytes::from(bootstrap.announcement().encode_to_vec());
        let peers: Vec<_> = bootstrap.peers().map(|(name, addrs)| (name.clone(), addrs.clone())).collect();
        let calls = peers.iter().map(|(_, addrs)| async move {
            let target = PeerTarget { node: None, addrs: addrs.clone() };
            let response = self.ctx.ping_with_copy(&target, own.clone(), FORMATION.rpc_timeout.get()).await;
            FORMATION.rpc_timeout.record(matches!(&response, Err(PingError::Call(error)) if error.is_timeout()));
            response
        });
        let mut rejected = Ok(());
        for ((name, addrs), response) in peers.iter().zip(join_all(calls).await) {
            let mut digest = None;
            if let Ok((announcement, AnnouncedCopy { copy: Some(copy), digest: announced })) = &response {
                bootstrap.handle_copy(name, *copy);
                digest = (announcement.cluster == 0).then(|| (name.clone(), announced.clone()));
            }
            let (level, why) = match response.map(|(announcement, _)| announcement) {
                Ok(announcement) if announcement.waits && announcement.cluster == 0 => {
                    let why = "it was started to join a cluster (join, or an initial state of existing), not to \
                               bootstrap one";
                    (Level::INFO, why.to_owned())
                }
                Ok(announcement) => match bootstrap.handle_announcement(name, announcement) {
                    Err(error @ BootstrapError::OtherName { .. }) => (Level::WARN, error.to_string()),
                    handled => {
                        self.tracker.mark_found(name);
                        digests.extend(digest.filter(|_| handled.is_ok()));
                        rejected = rejected.and(handled);
                        continue;
                    }
                },
                Err(error) if error.has_code(RejectCode::Itself) => {
                    return Err(
                        BootstrapError::OwnAddress { listed: name.clone(), own: self.ctx.config.name.clone() }.into()
                    );
                }
                Err(PingError::Call(error)) => (Level::INFO, call_reason(&error)),
                Err(PingError::Malformed(why)) => (Level::INFO, why),
            };
            self.tracker.mark_missing(addrs, why, Some(level));
            bootstrap.handle_silence(name);
        }
        match bootstrap.decide() {
            Decision::Ask { .. } => Ok(rejected?),
            _ => Ok(()),
        }
    }
}
