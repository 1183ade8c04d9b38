//! Each member's health report, and how the reports become [`ClusterFacts`].

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use openraft_rt::AsyncRuntime;
use quorate::inside::{FanoutError, Runtime, UnrepairedValue};
use quorate::{
    BackupStatus, ClusterStatus, Consistency, DiskLatency, MemberStatus, Metrics, NodeId, NodeStatus, PeerMetrics,
};
use quorate_core::{Observation, classify};
use quorate_kv::{LastBackup, MemberRegistry};
use serde::{Deserialize, Serialize};

use super::facts::{ArchiveReport, ClusterFacts, Corruption, MemberFacts, OLDER_VERSION};
use super::response::{ArchiveBase, ScrubStatus, SyncStatus};
use crate::service::Service;
use crate::service::cluster::{FanoutTopic, MemberResponse};
use crate::service::host::{CertValidity, VolumeSpace};
use crate::tuning::FANOUT;
use crate::util::units::date;

pub(super) const TOPIC: FanoutTopic = FanoutTopic { name: "health", needs_root: false };
/// Every member has missed a ping of a stopped node by then: the interval of pings, their timeout, and a margin.
const ALL_PINGS_FAIL_WITHIN: Duration = Duration::from_secs(3);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MemberReport {
    version: String,
    /// Whether a linearizable read just succeeded: then a quorum follows a leader, and this member is up to date.
    has_read: bool,
    /// Whether this member leads, and a quorum has recently responded to it.
    leads_quorum: bool,
    unready: Option<String>,
    term: u64,
    leader: Option<u64>,
    committed_index: u64,
    applied_index: u64,
    /// On a leader: the match index of each other member.
    matched: Vec<(u64, u64)>,
    /// The members that did not respond to the last ping.
    misses: Vec<u64>,
    /// The others, each with its round trip; `None` from an older version.
    round_trips_us: Option<Vec<(u64, u64)>>,
    sync: Option<SyncStatus>,
    /// What the other members that respond have announced, if their disks are stalled.
    stalled_peers: Vec<(u64, SyncStatus)>,
    pause_us: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_shortage: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    corruption: Option<Corruption>,
    scrub: Option<ScrubStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    archive: Option<ArchiveReport>,
    is_full: bool,
    space: Option<VolumeSpace>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    certificates: Vec<CertValidity>,
}

impl Service {
    pub(super) async fn health_report(self) -> MemberReport {
        let store = self.clone();
        let probe = move || store.host().map(|host| (host.disk_space(), host.certificates()));
        let timeout = FANOUT.health_probe_timeout.get();
        let found = Runtime::timeout(timeout, Runtime::spawn_blocking(probe));
        let read = async {
            if !self.node.has_leader() {
                return false;
            }
            let read =
                Runtime::timeout(timeout + self.read_allowance(), self.node.read(Consistency::Linearizable)).await;
            FANOUT.health_probe_timeout.record(read.is_err());
            matches!(read, Ok(Ok(_)))
        };
        let (found, has_read) = futures_util::future::join(found, read).await;
        let (space, certificates) = found.ok().and_then(Result::ok).flatten().unwrap_or_default();
        let mut report = self.report_with(space, certificates, has_read);
        // An election may have begun since the read. The report would then say "healthy", and name no leader.
        report.has_read &= report.leader.is_some();
        report
    }

    /// This node's report, with leader contact standing in for the read.
    pub(super) fn local_report(
        &self,
        space: Option<VolumeSpace>,
        certificates: Vec<CertValidity>,
    ) -> MemberResponse<MemberReport> {
        let report = self.report_with(space, certificates, self.node.has_leader());
        MemberResponse { id: self.node.node_id(), name: self.node.name().to_owned(), result: Ok(report) }
    }

    fn report_with(&self, space: Option<VolumeSpace>, certificates: Vec<CertValidity>, has_read: bool) -> MemberReport {
        let metrics = self.node.metrics();
        let leadership = self.node.leadership().current();
        // A new leader knows nothing about a member that it has not reached.
        let matched =
            metrics.peers.iter().filter_map(|(id, peer)| Some((id.0, peer.matched_index.filter(|at| *at > 0)?)));
        let round_trips = metrics.peers.iter().filter_map(|(id, peer)| Some((id.0, micros(peer.last_round_trip?))));
        let disks = metrics.peers.iter().filter_map(|(id, peer)| Some((id.0, pinged_sync(peer)?)));
        MemberReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            has_read,
            leads_quorum: leadership.is_local && self.node.has_leader(),
            unready: self.node.health().ready.err(),
            term: leadership.term,
            leader: leadership.leader.map(|id| id.0),
            committed_index: metrics.committed_index,
            applied_index: metrics.applied_index,
            matched: matched.collect(),
            misses: self.node.cluster().unreachable.keys().map(|id| id.0).collect(),
            round_trips_us: Some(round_trips.collect()),
            sync: metrics.disk.map(sync_status),
            stalled_peers: disks.filter(|(_, sync)| sync.stalled).collect(),
            pause_us: micros(metrics.longest_pause),
            memory_shortage: self.memory().pool().recent_shortage(),
            corruption: self.corruption(),
            scrub: scrub_status(&metrics),
            archive: self.node.backup_status().map(archive_report),
            is_full: self.node.disk_full(),
            space,
            certificates,
        }
    }

    fn corruption(&self) -> Option<Corruption> {
        let unrepaired = self.node.unrepaired_values();
        let values = unrepaired.len();
        let UnrepairedValue { name, is_lost, blocks_apply } = unrepaired.into_iter().next()?;
        Some(Corruption { values, name: Some(name), is_lost, blocks_apply })
    }

    /// Whether the caller is root in this node's state. A stale read never waits.
    fn is_root(&self) -> bool {
        let Some(Ok(view)) = self.node.read(Consistency::Stale).now_or_never() else { return false };
        self.permissions(&view).is_ok_and(|permissions| permissions.root().is_ok())
    }

    /// For a member that was not queried, the facts come from pings.
    pub(super) fn cluster_facts(&self, responses: Vec<MemberResponse<MemberReport>>) -> ClusterFacts {
        let cluster = self.node.cluster();
        let membership = self.node.membership();
        let responses = responses.into_iter().map(|response| (response.id, response.result)).collect();
        let reports = MemberReports { responses, pings: self.node.metrics().peers };
        let observed = cluster.nodes.iter().map(|member| {
            let reachable = reports.why_unreachable(member, &cluster).is_none();
            (member.id, Observation { reachable, candidate: member.status == NodeStatus::Candidate })
        });
        let observed: BTreeMap<_, _> = observed.collect();
        // A slow cluster may complete no read in time. But a leader takes a while to notice that its quorum is gone,
        // and it keeps a quorum whose state machines are stuck.
        let is_ready = |id| observed.get(&id).is_some_and(|it| it.reachable) && !reports.says_unready(id);
        let has_quorum = membership.has_quorum(is_ready);
        let newest = reports.newest().or_else(|| reports.of_leader().filter(|_| has_quorum));
        let leader = newest.and_then(|newest| newest.leader.map(NodeId)).or(cluster.leader);
        let has_leader = newest.is_some();
        // This node compares the others with itself. If most of them differ, this node is the outlier.
        let is_outlier = membership.has_quorum(|id| cluster.differ.contains(&id)) && !cluster.differ.is_empty();
        let mut members = Vec::new();
        for member in classify(&membership, leader.filter(|_| has_leader), &observed) {
            let id = member.id;
            let has_diverged = if is_outlier { id == cluster.node_id } else { cluster.differ.contains(&id) };
            members.push(MemberFacts { has_diverged, ..reports.member(member, &cluster) });
        }
        for corruption in members.iter_mut().filter_map(|member| member.corruption.as_mut()) {
            corruption.name.take_if(|_| !self.is_root());
        }
        let is_for_root = members.iter().any(|member| member.archive.is_some()) && self.is_root();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let not_member = (!membership.members.contains_key(&cluster.node_id))
            .then(|| self.node.health().ready.err().unwrap_or_else(|| "it waits to be admitted".to_owned()));
        // If the state is unreadable, the node stops and logs why.
        let state = self.node.store().view();
        let usage = quorate_kv::usage(&state);
        // Alarms restored from another cluster's backup are cleared by the first request.
        let is_own = quorate_kv::cluster(&state) == Some(cluster.cluster_id.0);
        ClusterFacts {
            node: self.node.name().to_owned(),
            not_member,
            has_leader,
            membership,
            members,
            term: newest.map_or(cluster.term, |newest| newest.term),
            missing: cluster.missing,
            revision: quorate_kv::revision(&state),
            used_bytes: usage.used_bytes,
            quota_bytes: usage.settings.unwrap_or_default().quota_bytes,
            alarms: if is_own { MemberRegistry::read(&state).alarms } else { Vec::new() },
            last_backup: LastBackup::read(&state),
            now_s: self.host().map(|host| host.now_s()),
            is_for_root,
        }
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn sync_status(disk: DiskLatency) -> SyncStatus {
    SyncStatus { latency_us: micros(disk.sync), waiting_us: micros(disk.waiting), stalled: disk.is_stalled }
}

/// `None` in memory.
fn scrub_status(metrics: &Metrics) -> Option<ScrubStatus> {
    let scrub = metrics.scrub;
    let total_bytes = metrics.log_bytes + metrics.store_file_bytes;
    metrics.disk.map(|_| ScrubStatus {
        periodic: scrub.is_periodic,
        requested: scrub.is_requested,
        pass_bytes: scrub.pass_bytes,
        // The log's size excludes the padding of its batches.
        total_bytes: total_bytes.max(scrub.pass_bytes.unwrap_or(0)),
        passes: scrub.passes,
        last_pass_age_seconds: scrub.last_pass_age.map(|age| age.as_secs()),
        values_repaired: metrics.values_repaired,
        corrupt_values: metrics.corrupt_values,
        repair_pending: metrics.is_repair_pending,
        defragmenting: metrics.is_defragmenting,
        log_repairs: metrics.log_repairs,
        log_corrupt: metrics.is_log_corrupt,
    })
}

fn archive_report(status: BackupStatus) -> ArchiveReport {
    let newest_base = status
        .newest_base
        .map(|base| ArchiveBase { time: date(base.time.unix_millis() / 1000), revision: base.revision });
    ArchiveReport {
        url: status.url,
        recipients: status.recipients.into_iter().collect(),
        interval_ms: micros(status.interval) / 1000,
        lag_ms: micros(status.lag) / 1000,
        gaps: status.gaps,
        is_uploading_first_base: status.timeline.is_some() && newest_base.is_none(),
        newest_base,
        error: status.error,
    }
}

/// What a peer has announced in its response to the last ping.
fn pinged_sync(peer: &PeerMetrics) -> Option<SyncStatus> {
    peer.last_round_trip.and(peer.disk).map(sync_status)
}

/// The responses of the queried members, and what this node knows from its pings.
struct MemberReports {
    responses: BTreeMap<NodeId, Result<MemberReport, FanoutError>>,
    pings: BTreeMap<NodeId, PeerMetrics>,
}

impl MemberReports {
    fn all(&self) -> impl Iterator<Item = &MemberReport> {
        self.responses.values().flatten()
    }

    /// The report with the newest knowledge of the leader; `None` if no member could read.
    fn newest(&self) -> Option<&MemberReport> {
        self.all().filter(|report| report.has_read).max_by_key(|report| report.term)
    }

    fn says_unready(&self, id: NodeId) -> bool {
        matches!(self.responses.get(&id), Some(Ok(report)) if report.unready.is_some())
    }

    /// The report of a member that leads a quorum.
    fn of_leader(&self) -> Option<&MemberReport> {
        self.all().filter(|report| report.leads_quorum).max_by_key(|report| report.term)
    }

    /// Whether a member that has not responded to the query is known to run: another has just read through it, or still
    /// gets responses to its pings.
    fn is_indirect(&self, id: NodeId) -> bool {
        if !matches!(self.responses.get(&id), Some(Err(FanoutError::Unreachable(_)))) {
            return false;
        }
        let leads = self.newest().is_some_and(|newest| newest.leader == Some(id.0));
        let is_long_silent = self.pings.get(&id).is_some_and(|peer| peer.silent_for > ALL_PINGS_FAIL_WITHIN);
        let reaches = |report: &MemberReport| match &report.round_trips_us {
            Some(round_trips) => round_trips.iter().any(|(peer, _)| *peer == id.0),
            None => !report.misses.contains(&id.0),
        };
        leads || (is_long_silent && self.all().any(reaches))
    }

    fn why_unreachable(&self, member: &MemberStatus, cluster: &ClusterStatus) -> Option<String> {
        match self.responses.get(&member.id) {
            Some(Err(FanoutError::Unreachable(why))) if !self.is_indirect(member.id) => Some(why.clone()),
            Some(_) => None,
            None => cluster.unreachable.get(&member.id).cloned(),
        }
    }

    /// How many committed entries a member has not applied; without its report, how many it has not received.
    fn lag_entries(&self, id: NodeId) -> Option<u64> {
        if let Some(Ok(report)) = self.responses.get(&id) {
            let committed = self.all().map(|report| report.committed_index).max()?;
            return Some(committed.saturating_sub(report.applied_index));
        }
        let leader = self.all().filter(|report| !report.matched.is_empty()).max_by_key(|report| report.term)?;
        let (_, matched) = leader.matched.iter().find(|(peer, _)| *peer == id.0)?;
        Some(leader.committed_index.saturating_sub(*matched))
    }

    /// What a member without a report has told this node, or another, about its disk.
    fn announced_sync(&self, id: NodeId) -> Option<SyncStatus> {
        let mut stalled = self.all().flat_map(|report| &report.stalled_peers);
        let told_another = stalled.find(|(peer, _)| *peer == id.0).map(|(_, sync)| *sync);
        self.pings.get(&id).and_then(pinged_sync).or(told_another)
    }

    fn member(&self, member: MemberStatus, cluster: &ClusterStatus) -> MemberFacts {
        let id = member.id;
        let lag_entries = self.lag_entries(member.id);
        let report = self.responses.get(&id).and_then(|response| response.as_ref().ok());
        let (version, unready) = match self.responses.get(&id) {
            Some(Ok(report)) => (Some(report.version.clone()), report.unready.clone()),
            Some(Err(FanoutError::OlderVersion)) => (Some(OLDER_VERSION.to_owned()), None),
            Some(Err(FanoutError::Rejected(why))) => (None, Some(why.clone())),
            _ => (None, None),
        };
        let is_behind = match report {
            Some(report) => !report.has_read,
            None => lag_entries.is_some_and(|lag| FANOUT.lag_entries_max.is_exceeded_by(lag)),
        };
        // Members announce their client addresses in ping responses.
        let known = cluster.nodes.iter().find(|known| known.id == id).unwrap_or(&member);
        let round_trips = report.iter().flat_map(|report| report.round_trips_us.iter().flatten());
        MemberFacts {
            id,
            role: member.status,
            api_addr: known.member.api_addrs.first().cloned(),
            version,
            lag_entries,
            space: report.and_then(|report| report.space),
            certificates: report.map(|report| report.certificates.clone()).unwrap_or_default(),
            sync: report.map_or_else(|| self.announced_sync(id), |report| report.sync),
            round_trips_us: round_trips.map(|(peer, round_trip_us)| (NodeId(*peer), *round_trip_us)).collect(),
            pause: Duration::from_micros(report.map_or(0, |report| report.pause_us)),
            memory_shortage: report.and_then(|report| report.memory_shortage.clone()),
            corruption: report.and_then(|report| report.corruption.clone()),
            scrub: report.and_then(|report| report.scrub),
            archive: report.and_then(|report| report.archive.clone()),
            is_indirect: self.is_indirect(id),
            is_full: report.map_or_else(|| cluster.disk_full.contains(&id), |report| report.is_full),
            is_too_slow: cluster.too_slow.contains(&id),
            is_behind,
            has_diverged: false,
            unreachable: self.why_unreachable(&member, cluster),
            unreachable_peers: report.iter().flat_map(|report| &report.misses).map(|id| NodeId(*id)).collect(),
            unready,
            name: member.member.name,
        }
    }
}
