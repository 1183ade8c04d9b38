//! The response of `GET /cluster/health`, documented in `api/rest/openapi/cluster.yaml`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::service::host::VolumeSpace;

/// From best to worst. The discriminant is the metric's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealthStatus {
    Healthy = 0,
    /// Something is wrong, but it does not make the next failure stop writes.
    Degraded = 1,
    /// Writes work, but one more failure or a little more data stops them; or states have diverged.
    AtRisk = 2,
    /// The cluster accepts no writes.
    Down = 3,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ClusterHealth {
    pub verdict: HealthStatus,
    pub reason: String,
    pub next_step: Option<String>,
    /// Worst first. A finding with the status `Healthy` is only a hint.
    pub findings: Vec<HealthFinding>,
    /// The responding node.
    pub node: String,
    pub leader: Option<String>,
    pub term: u64,
    pub revision: u64,
    /// How many more voters may fail, whichever they are.
    pub tolerates: usize,
    pub members: Vec<MemberHealth>,
    pub quota: QuotaStatus,
    /// Those of the responding members, sorted by expiry. Empty without TLS.
    pub certificates: Vec<CertificateStatus>,
    pub last_backup: Option<BackupStatus>,
    /// Absent unless a responding member has continuous backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveStatus>,
    pub upgrade: Safety,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct HealthFinding {
    pub verdict: HealthStatus,
    pub reason: String,
    pub next_step: String,
}

pub(super) fn finding(verdict: HealthStatus, reason: impl Into<String>, next_step: impl Into<String>) -> HealthFinding {
    HealthFinding { verdict, reason: reason.into(), next_step: next_step.into() }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct MemberHealth {
    pub name: String,
    pub id: String,
    pub role: String,
    pub voter: bool,
    pub api_url: Option<String>,
    pub version: Option<String>,
    pub lag_entries: Option<u64>,
    pub in_memory: bool,
    pub disk: Option<DiskStatus>,
    #[serde(default)]
    pub sync: Option<SyncStatus>,
    /// `None` in memory, or if unknown.
    #[serde(default)]
    pub scrub: Option<ScrubStatus>,
    /// By the name of each other member that has responded to this member's last ping.
    #[serde(default)]
    pub round_trips_us: BTreeMap<String, u64>,
    /// Whether the cluster stays available if this member is stopped now.
    pub if_stopped: Safety,
    /// Whether all acknowledged writes and a quorum survive if its disk is lost now.
    pub if_lost: Safety,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct CertificateStatus {
    pub node: String,
    pub kind: String,
    pub subject: String,
    pub expires: String,
    /// 0 if it has expired.
    pub seconds_left: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct DiskStatus {
    #[serde(flatten)]
    pub space: VolumeSpace,
    pub full: bool,
}

/// A member's [`quorate::DiskLatency`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SyncStatus {
    pub latency_us: u64,
    pub waiting_us: u64,
    pub stalled: bool,
}

impl SyncStatus {
    /// How long the next sync will probably take.
    pub fn expected(&self) -> Duration {
        Duration::from_micros(self.latency_us.max(self.waiting_us))
    }
}

/// What a member's scrubber has verified, and the corruption that the member has met, since it started.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubStatus {
    /// Whether it makes passes without a request.
    pub periodic: bool,
    /// Whether a requested pass has yet to end.
    pub requested: bool,
    /// The verified bytes of the current pass; `None` between two passes.
    pub pass_bytes: Option<u64>,
    /// The size of the log and the store. A pass skips their garbage.
    pub total_bytes: u64,
    pub passes: u64,
    pub last_pass_age_seconds: Option<u64>,
    pub values_repaired: u64,
    /// Those without a good copy so far.
    pub corrupt_values: u64,
    /// Whether the store's files have corruption that a defragmentation has yet to remove.
    pub repair_pending: bool,
    pub defragmenting: bool,
    pub log_repairs: u64,
    pub log_corrupt: bool,
}

/// Whether an operation is safe, and why.
#[derive(Debug, Serialize, Deserialize)]
pub struct Safety {
    pub safe: bool,
    pub text: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct QuotaStatus {
    pub used_bytes: Option<u64>,
    /// 0 means no quota.
    pub quota_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct BackupStatus {
    pub time: String,
    /// `None` if this node has no wall clock.
    pub age_seconds: Option<u64>,
    pub revision: u64,
    pub node: String,
}

/// The state of continuous backup.
#[derive(Debug, Serialize, Deserialize)]
pub struct ArchiveStatus {
    /// `None` unless the caller is root.
    pub url: Option<String>,
    /// Whether every responding member with continuous backup encrypts.
    pub encrypted: bool,
    /// The age of the oldest write that is not archived; 0 if there is none. `None` without the leader's report.
    pub lag_seconds: Option<u64>,
    /// `None` before the first one, or without the leader's report.
    pub newest_base: Option<ArchiveBase>,
    /// What currently fails at the leader. Only root gets the details.
    pub error: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ArchiveBase {
    pub time: String,
    pub revision: u64,
}
