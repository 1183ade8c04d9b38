//! What each member reports of itself, and how the reports become [`Facts`].

use std::collections::BTreeMap;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::{NoAnswer, Platform};
use quorate::{ClusterStatus, Consistency, MemberStatus, NodeId, NodeStatus};
use quorate_core::{Observation, classify};
use quorate_kv::{LastBackup, Roll};
use serde::{Deserialize, Serialize};

use super::facts::{Facts, MemberFacts, OLDER_PROGRAM};
use crate::service::Store;
use crate::service::host::{Space, Validity};
use crate::service::questions::Heard;

pub(super) const TOPIC: &str = "health";
/// So long a member waits for its read and for its disk. It is less than the time that it has for its answer.
const LOOKS_FOR: Duration = Duration::from_millis(600);
/// A member that reports nothing is behind if the leader says that it lacks more: so many writes are never under way.
const LAG_ENTRIES_MAX: u64 = 10_000;

/// What a member says of itself.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    version: String,
    /// Whether a linearizable read has just worked here. Then a quorum follows a leader, and this member has all that was written.
    has_read: bool,
    unready: Option<String>,
    term: u64,
    leader: Option<u64>,
    committed_index: u64,
    applied_index: u64,
    /// Of a leader: the last entry that each other member is known to have.
    matched: Vec<(u64, u64)>,
    /// The members that did not answer its last ping.
    misses: Vec<u64>,
    is_full: bool,
    space: Option<Space>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    certificates: Vec<Validity>,
}

impl<P: Platform> Store<P> {
    pub(super) async fn report(self) -> Report {
        let store = self.clone();
        let look = move || store.host().map(|host| (host.space(), host.certificates()));
        let found = P::Runtime::timeout(LOOKS_FOR, P::Runtime::spawn_blocking(look));
        let read = async {
            let read = P::Runtime::timeout(LOOKS_FOR, self.node.read(Consistency::Linearizable));
            self.node.is_led() && matches!(read.await, Ok(Ok(_)))
        };
        let (found, has_read) = futures_util::future::join(found, read).await;
        let (space, certificates) = found.ok().and_then(Result::ok).flatten().unwrap_or_default();
        self.report_with(space, certificates, has_read)
    }

    /// This node's report without a read: contact with a leader stands for it.
    pub(super) fn own_report(&self, space: Option<Space>, certificates: Vec<Validity>) -> Heard<Report> {
        let report = self.report_with(space, certificates, self.node.is_led());
        Heard { id: self.node.node_id(), name: self.node.name().to_owned(), answer: Ok(report) }
    }

    fn report_with(&self, space: Option<Space>, certificates: Vec<Validity>, has_read: bool) -> Report {
        let (metrics, leadership) = (self.node.metrics(), self.node.leadership().current());
        // A new leader knows nothing of a member that it has not reached.
        let matched =
            metrics.peers.iter().filter_map(|(id, peer)| Some((id.0, peer.matched_index.filter(|at| *at > 0)?)));
        Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            has_read,
            unready: self.node.health().ready.err(),
            term: leadership.term,
            leader: leadership.leader.map(|id| id.0),
            committed_index: metrics.committed_index,
            applied_index: metrics.applied_index,
            matched: matched.collect(),
            misses: self.node.cluster().unreachable.keys().map(|id| id.0).collect(),
            is_full: self.node.disk_full(),
            space,
            certificates,
        }
    }

    /// Of a member that was not asked, the facts are those that pings have brought.
    pub(super) fn facts(&self, heard: Vec<Heard<Report>>) -> Facts {
        let (cluster, membership) = (self.node.cluster(), self.node.membership());
        let reports = Reports(heard.into_iter().map(|heard| (heard.id, heard.answer)).collect());
        let observed = cluster.nodes.iter().map(|member| {
            let reachable = reports.why_unreachable(member, &cluster).is_none();
            (member.id, Observation { reachable, candidate: member.status == NodeStatus::Candidate })
        });
        let leader = reports.newest().and_then(|newest| newest.leader.map(NodeId)).or(cluster.leader);
        let is_led = reports.newest().is_some();
        // This node compares the others with itself. If most of them differ, it is the one that differs.
        let is_odd = membership.has_quorum(|id| cluster.differ.contains(&id)) && !cluster.differ.is_empty();
        let members = classify(&membership, leader.filter(|_| is_led), &observed.collect()).into_iter().map(|member| {
            let differs = if is_odd { member.id == cluster.node_id } else { cluster.differ.contains(&member.id) };
            MemberFacts { differs, ..reports.member(member, &cluster) }
        });
        let mut members: Vec<_> = members.collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let outside = (!membership.members.contains_key(&cluster.node_id))
            .then(|| self.node.health().ready.err().unwrap_or_else(|| "it waits to be admitted".to_owned()));
        // If the state cannot be read, the node stops and says why.
        let state = self.node.store().view();
        let usage = quorate_kv::usage(&state);
        // Alarms of the cluster that a backup came from end with the first request.
        let is_own = quorate_kv::cluster(&state) == Some(cluster.cluster_id.0);
        Facts {
            node: self.node.name().to_owned(),
            outside,
            is_led,
            membership,
            members,
            term: reports.newest().map_or(cluster.term, |newest| newest.term),
            missing: cluster.missing,
            revision: quorate_kv::revision(&state),
            used_bytes: usage.used_bytes,
            quota_bytes: usage.settings.unwrap_or_default().quota_bytes,
            alarms: if is_own { Roll::read(&state).alarms } else { Vec::new() },
            last_backup: LastBackup::read(&state),
            now_s: self.host().map(|host| host.now_s()),
        }
    }
}

/// The answers of the members that were asked.
struct Reports(BTreeMap<NodeId, Result<Report, NoAnswer>>);

impl Reports {
    fn all(&self) -> impl Iterator<Item = &Report> {
        self.0.values().flatten()
    }

    /// The report that knows best who leads; `None` if no member could read.
    fn newest(&self) -> Option<&Report> {
        self.all().filter(|report| report.has_read).max_by_key(|report| report.term)
    }

    fn why_unreachable(&self, member: &MemberStatus, cluster: &ClusterStatus) -> Option<String> {
        match self.0.get(&member.id) {
            Some(Err(NoAnswer::Unreachable(why))) => Some(why.clone()),
            Some(_) => None,
            None => cluster.unreachable.get(&member.id).cloned(),
        }
    }

    /// What a member has not applied of the entries that are committed; if it does not say, what it has not received.
    fn lag_entries(&self, id: NodeId) -> Option<u64> {
        if let Some(Ok(report)) = self.0.get(&id) {
            let committed = self.all().map(|report| report.committed_index).max()?;
            return Some(committed.saturating_sub(report.applied_index));
        }
        let leader = self.all().filter(|report| !report.matched.is_empty()).max_by_key(|report| report.term)?;
        let (_, matched) = leader.matched.iter().find(|(peer, _)| *peer == id.0)?;
        Some(leader.committed_index.saturating_sub(*matched))
    }

    fn member(&self, member: MemberStatus, cluster: &ClusterStatus) -> MemberFacts {
        let (id, lag_entries) = (member.id, self.lag_entries(member.id));
        let report = self.0.get(&id).and_then(|answer| answer.as_ref().ok());
        let (version, unready) = match self.0.get(&id) {
            Some(Ok(report)) => (Some(report.version.clone()), report.unready.clone()),
            Some(Err(NoAnswer::OlderProgram)) => (Some(OLDER_PROGRAM.to_owned()), None),
            Some(Err(NoAnswer::Refused(why))) => (None, Some(why.clone())),
            _ => (None, None),
        };
        // Members say where clients reach them when they answer a ping.
        let told = cluster.nodes.iter().find(|told| told.id == id).unwrap_or(&member);
        MemberFacts {
            id,
            role: member.status,
            api_addr: told.member.api_addrs.first().cloned(),
            version,
            lag_entries,
            space: report.and_then(|report| report.space),
            certificates: report.map(|report| report.certificates.clone()).unwrap_or_default(),
            is_full: report.map_or_else(|| cluster.disk_full.contains(&id), |report| report.is_full),
            is_too_slow: cluster.too_slow.contains(&id),
            is_behind: report.map_or(lag_entries > Some(LAG_ENTRIES_MAX), |report| !report.has_read),
            differs: false,
            unreachable: self.why_unreachable(&member, cluster),
            misses: report.iter().flat_map(|report| &report.misses).map(|id| NodeId(*id)).collect(),
            unready,
            name: member.member.name,
        }
    }
}
