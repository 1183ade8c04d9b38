//! The response of `GET /cluster/health`, documented in `docs/src/how-to/status.md`.

use serde::{Deserialize, Serialize};

use crate::service::host::VolumeSpace;

/// From best to worst. The discriminant is the metric's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum HealthStatus {
    Healthy = 0,
    /// Something is wrong, but it does not make the next failure stop writes.
    Degraded = 1,
    /// Writes work, but one more failure or a little more data stops them; or states have diverged.
    AtRisk = 2,
    /// The cluster accepts no writes.
    Down = 3,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ClusterHealth {
    pub(crate) verdict: HealthStatus,
    pub(crate) reason: String,
    pub(crate) next_step: Option<String>,
    /// Worst first. A finding with the status `Healthy` is only a hint.
    pub(crate) findings: Vec<HealthFinding>,
    /// The responding node.
    pub(crate) node: String,
    pub(crate) leader: Option<String>,
    pub(crate) term: u64,
    pub(crate) revision: u64,
    /// How many more voters may fail, whichever they are.
    pub(crate) tolerates: usize,
    pub(crate) members: Vec<MemberHealth>,
    pub(crate) quota: QuotaStatus,
    /// Those of the responding members, sorted by expiry. Empty without TLS.
    pub(crate) certificates: Vec<CertificateStatus>,
    pub(crate) last_backup: Option<BackupStatus>,
    pub(crate) upgrade: Safety,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HealthFinding {
    pub(crate) verdict: HealthStatus,
    pub(crate) reason: String,
    pub(crate) next_step: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MemberHealth {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) role: String,
    pub(crate) voter: bool,
    pub(crate) api_url: Option<String>,
    pub(crate) version: Option<String>,
    pub(crate) lag_entries: Option<u64>,
    pub(crate) in_memory: bool,
    pub(crate) disk: Option<DiskStatus>,
    /// Whether the cluster stays available if this member is stopped now.
    pub(crate) if_stopped: Safety,
    /// Whether all acknowledged writes survive if its disk is lost now.
    pub(crate) if_lost: Safety,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CertificateStatus {
    pub(crate) node: String,
    pub(crate) kind: String,
    pub(crate) subject: String,
    pub(crate) expires: String,
    /// 0 if it has expired.
    pub(crate) seconds_left: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DiskStatus {
    #[serde(flatten)]
    pub(crate) space: VolumeSpace,
    pub(crate) full: bool,
}

/// Whether an operation is safe, and why.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Safety {
    pub(crate) safe: bool,
    pub(crate) text: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QuotaStatus {
    pub(crate) used_bytes: Option<u64>,
    /// 0 means no quota.
    pub(crate) quota_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BackupStatus {
    pub(crate) time: String,
    /// `None` if this node has no wall clock.
    pub(crate) age_seconds: Option<u64>,
    pub(crate) revision: u64,
    pub(crate) node: String,
}
