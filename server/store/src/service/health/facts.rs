//! The inputs of the health evaluation, and the quorum arithmetic on them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::{MissingPeer, NodeId, NodeStatus};
use quorate_core::Membership;
use quorate_kv::{Alarm, LastBackup};
use serde::{Deserialize, Serialize};

use super::response::{ArchiveBase, ScrubStatus, SyncStatus};
use crate::service::host::{CertValidity, VolumeSpace};

/// The version shown for a member that does not support fanout queries.
pub(super) const OLDER_VERSION: &str = "older version";
/// A disk with more free space is not nearly full, unless the data is larger.
const AMPLE_FREE_BYTES: u64 = 2 << 30;
/// A disk is slow from this latency on, or while a single sync has waited this long.
const SLOW_SYNC: Duration = Duration::from_millis(300);
const SLOW_WAIT: Duration = Duration::from_secs(1);
/// A write may wait for two syncs. With a slower disk in the quorum, it is at risk of the default request timeout.
const SYNC_MAX: Duration = Duration::from_secs(2);
/// A process is starved if a timer was this late.
const STARVED_PAUSE: Duration = Duration::from_millis(250);

/// The cluster as one node sees it.
#[derive(Clone, Debug, Default)]
pub(super) struct ClusterFacts {
    /// The name of the observing node.
    pub(super) node: String,
    /// Why the node is not a member, if so.
    pub(super) not_member: Option<String>,
    /// Whether a quorum follows a leader.
    pub(super) has_leader: bool,
    pub(super) membership: Membership,
    /// Sorted by name.
    pub(super) members: Vec<MemberFacts>,
    /// Nodes that the flags name, but that are not members.
    pub(super) missing: Vec<MissingPeer>,
    pub(super) term: u64,
    pub(super) revision: u64,
    pub(super) used_bytes: Option<u64>,
    /// 0 means no quota.
    pub(super) quota_bytes: u64,
    /// Manually raised alarms.
    pub(super) alarms: Vec<Alarm>,
    pub(super) last_backup: Option<LastBackup>,
    pub(super) now_s: Option<u64>,
    /// Whether the caller may see the archive's URL and errors. Only set if there is an archive.
    pub(super) is_for_root: bool,
}

#[derive(Clone, Debug)]
pub(super) struct MemberFacts {
    pub(super) id: NodeId,
    pub(super) name: String,
    pub(super) role: NodeStatus,
    pub(super) api_addr: Option<String>,
    pub(super) version: Option<String>,
    pub(super) lag_entries: Option<u64>,
    pub(super) space: Option<VolumeSpace>,
    pub(super) certificates: Vec<CertValidity>,
    /// `None` in memory, or if unknown.
    pub(super) sync: Option<SyncStatus>,
    /// To each member that has responded to its last ping.
    pub(super) round_trips_us: BTreeMap<NodeId, u64>,
    /// The longest recent time without CPU.
    pub(super) pause: Duration,
    /// What a lack of memory has recently done to clients.
    pub(super) memory_shortage: Option<String>,
    pub(super) corruption: Option<Corruption>,
    pub(super) scrub: Option<ScrubStatus>,
    /// `None` without continuous backup, or if unknown.
    pub(super) archive: Option<ArchiveReport>,
    pub(super) is_full: bool,
    pub(super) is_too_slow: bool,
    /// Whether the member failed to apply in time what was committed at the query.
    pub(super) is_behind: bool,
    /// Whether the member's state differs from that of the others.
    pub(super) has_diverged: bool,
    /// Why the member does not respond, neither to the observing node nor to others.
    pub(super) unreachable: Option<String>,
    /// Whether it responds only to others, so that little is known about it.
    pub(super) is_indirect: bool,
    /// The members that do not respond to its pings.
    pub(super) unreachable_peers: Vec<NodeId>,
    /// Why the member serves no clients.
    pub(super) unready: Option<String>,
}

/// A member's corrupt values for which no peer has supplied a copy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Corruption {
    pub(super) values: usize,
    /// The most serious of them, which the other fields describe. `None` if the caller may not learn of every key.
    pub(super) name: Option<String>,
    pub(super) is_lost: bool,
    pub(super) blocks_apply: bool,
}

/// A member's [`quorate::BackupStatus`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ArchiveReport {
    pub(super) url: String,
    /// Empty if the archive is not encrypted.
    pub(super) recipients: BTreeSet<String>,
    pub(super) interval_ms: u64,
    pub(super) lag_ms: u64,
    pub(super) gaps: u64,
    /// This and the following fields are set only on a leader.
    pub(super) newest_base: Option<ArchiveBase>,
    pub(super) is_uploading_first_base: bool,
    pub(super) error: Option<String>,
}

impl ArchiveReport {
    /// The URL without its parameters: members may reach one bucket through different endpoints.
    pub(super) fn location(&self) -> &str {
        let location = self.url.split_once('?').map_or(self.url.as_str(), |(location, _)| location);
        location.trim_end_matches('/')
    }
}

impl MemberFacts {
    /// Whether the member has responded to the query, if only to say that its version has no report.
    pub(super) fn has_reported(&self) -> bool {
        self.version.is_some()
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.unreachable.is_none()
    }

    /// Whether a node with another id responds at its address. Only the text of the handshake error is available here.
    pub(super) fn has_lost_data(&self) -> bool {
        self.unreachable.as_ref().is_some_and(|why| why.starts_with("this is node "))
    }

    /// Whether the member is up to date and accepts writes promptly. Only such a member can stand in for another.
    pub(super) fn is_healthy(&self) -> bool {
        self.is_reachable()
            && self.unready.is_none()
            && self.sync.is_none_or(|sync| sync.expected() <= SYNC_MAX)
            && !(self.is_indirect || self.is_full || self.is_too_slow || self.is_behind || self.has_diverged)
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.is_reachable() && self.sync.is_some_and(|sync| sync.stalled)
    }

    /// The member's syncs, if they are slow.
    pub(super) fn slow_sync(&self) -> Option<SyncStatus> {
        self.sync.filter(|sync| Duration::from_micros(sync.latency_us) >= SLOW_SYNC || sync.expected() >= SLOW_WAIT)
    }

    pub(super) fn has_corrupt_log(&self) -> bool {
        self.scrub.is_some_and(|scrub| scrub.log_corrupt)
    }

    pub(super) fn is_starved(&self) -> bool {
        self.pause >= STARVED_PAUSE
    }

    /// Whether each of the two members responds to the pings of the other.
    pub(super) fn is_linked_to(&self, other: &Self) -> bool {
        !self.unreachable_peers.contains(&other.id) && !other.unreachable_peers.contains(&self.id)
    }

    /// Less than a tenth is free, unless that is still ample for a large disk with little data.
    pub(super) fn is_nearly_full(&self) -> bool {
        let least = |space: VolumeSpace| (space.total_bytes / 10).min(AMPLE_FREE_BYTES.max(space.data_bytes));
        self.space.is_some_and(|space| space.free_bytes < least(space))
    }
}

impl ClusterFacts {
    /// The leader, while a quorum follows it.
    pub(super) fn leader(&self) -> Option<&MemberFacts> {
        self.members.iter().find(|member| self.has_leader && member.role == NodeStatus::Leader)
    }

    pub(super) fn is_voter(&self, member: &MemberFacts) -> bool {
        self.membership.is_voter(member.id)
    }

    pub(super) fn is_in_memory(&self, member: &MemberFacts) -> bool {
        self.membership.members.get(&member.id).is_some_and(|record| record.in_memory)
    }

    /// Whether any member is known to have continuous backup.
    pub(super) fn has_archive(&self) -> bool {
        self.members.iter().any(|member| member.archive.is_some())
    }

    /// The voters for which `counts` holds.
    pub(super) fn voters(&self, counts: impl Fn(&MemberFacts) -> bool) -> Vec<&MemberFacts> {
        self.members.iter().filter(|member| self.is_voter(member) && counts(member)).collect()
    }

    /// Whether the members for which `counts` holds form a quorum.
    pub(super) fn has_quorum(&self, counts: impl Fn(&MemberFacts) -> bool) -> bool {
        self.membership.has_quorum(|id| self.members.iter().any(|member| member.id == id && counts(member)))
    }

    /// The running members that `member` cannot reach.
    pub(super) fn unreachable_from(&self, member: &MemberFacts) -> Vec<&MemberFacts> {
        let is_cut_off = |other: &&MemberFacts| other.is_reachable() && member.unreachable_peers.contains(&other.id);
        self.members.iter().filter(is_cut_off).collect()
    }

    /// Whether one of the voters for which `counts` holds could lead: it is linked to a quorum of them.
    fn has_linked_quorum(&self, counts: impl Fn(&MemberFacts) -> bool) -> bool {
        let could_lead = |next: &MemberFacts| self.has_quorum(|other| counts(other) && next.is_linked_to(other));
        self.voters(&counts).into_iter().any(could_lead)
    }

    /// Whether another healthy voter could lead.
    pub(super) fn survives_without(&self, gone: &MemberFacts) -> bool {
        self.has_linked_quorum(|member| member.id != gone.id && member.is_healthy())
    }

    /// Whether some disks are stalled, and none of the voters that can write could lead.
    pub(super) fn waits_for_disks(&self) -> bool {
        // The links of an indirect member are unknown. If it could lead, a stalled leader would hand over to it.
        let has_stalled_leader = self.leader().is_some_and(MemberFacts::is_stalled);
        let is_available = |member: &MemberFacts| member.is_reachable() && !(member.is_indirect && has_stalled_leader);
        let can_write = |member: &MemberFacts| is_available(member) && !member.is_stalled() && !member.is_full;
        !self.voters(MemberFacts::is_stalled).is_empty() && !self.has_linked_quorum(can_write)
    }

    /// How many more voters may fail, whichever they are.
    pub(super) fn fault_tolerance(&self) -> usize {
        let healthy = self.voters(MemberFacts::is_healthy);
        let spare = self.membership.configs.iter().map(|config| {
            healthy.iter().filter(|member| config.contains(&member.id)).count().saturating_sub(config.len() / 2 + 1)
        });
        let spare = spare.min().filter(|_| self.has_leader).unwrap_or(0);
        // With broken links, only a single failure is checked, so no more is promised.
        if self.members.iter().any(|member| !self.unreachable_from(member).is_empty()) {
            spare.min(healthy.iter().all(|member| self.survives_without(member)).into())
        } else {
            spare
        }
    }

    /// The members that run an older version than another member.
    pub(super) fn outdated(&self) -> Vec<&MemberFacts> {
        let known = |member: &MemberFacts| {
            let record = self.membership.members.get(&member.id);
            record.map(|record| (record.machine_version, record.feature_level))
        };
        let most = self.members.iter().map(known).max().flatten();
        let is_older = |member: &&MemberFacts| known(member) < most || member.version.as_deref() == Some(OLDER_VERSION);
        self.members.iter().filter(is_older).collect()
    }
}

/// Whether the peer belongs to another cluster. Only the text of the handshake error is available here.
pub(super) fn is_in_other_cluster(peer: &MissingPeer) -> bool {
    peer.why.starts_with("it is in cluster ")
}

/// Formats as "n1, n2 and n3".
pub(super) fn names(members: &[&MemberFacts]) -> String {
    let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    match names.split_last() {
        Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}
