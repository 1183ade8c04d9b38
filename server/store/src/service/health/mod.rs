//! Cluster health for operators: `quorate status` and `GET /cluster/health`.
//!
//! ```text
//! the members' reports ─► ClusterFacts ─► findings, safe operations ─► ClusterHealth
//! gather.rs               facts.rs        findings.rs, safety.rs       response.rs
//! ```
//!
//! Only the first step does I/O. The others are pure functions.

mod archive;
mod certificates;
mod facts;
mod findings;
mod gather;
mod response;
mod safety;
#[cfg(test)]
mod tests;

pub use self::response::{ArchiveStatus, BackupStatus, ClusterHealth, HealthStatus, MemberHealth, Safety, ScrubStatus};

use std::collections::BTreeMap;

use self::facts::{ClusterFacts, MemberFacts};
use self::gather::TOPIC;
use self::response::{DiskStatus, QuotaStatus};
use super::Service;
use super::host::{CertValidity, VolumeSpace};
use crate::util::units;
use crate::util::url::with_scheme;

impl Service {
    /// Registers this node's handler for health queries.
    pub(crate) fn register_health(&self) {
        self.register_query(TOPIC, |store, ()| store.health_report());
    }

    /// Queries all members. Needs no quorum; a hung member delays the result by a second.
    pub(crate) async fn health(&self) -> ClusterHealth {
        evaluate(&self.cluster_facts(self.fan_out(TOPIC, ()).await))
    }

    /// The health status according to this node's local knowledge.
    pub(crate) fn local_health(&self, space: Option<VolumeSpace>, certificates: Vec<CertValidity>) -> HealthStatus {
        let facts = self.cluster_facts(vec![self.local_report(space, certificates)]);
        findings::of(&facts).first().map_or(HealthStatus::Healthy, |worst| worst.verdict)
    }
}

fn evaluate(facts: &ClusterFacts) -> ClusterHealth {
    let findings = findings::of(facts);
    let worst = findings.first().filter(|worst| worst.verdict != HealthStatus::Healthy);
    let members = facts.members.iter().map(|member| MemberHealth {
        name: member.name.clone(),
        id: member.id.to_string(),
        role: member.role.as_str().to_owned(),
        voter: facts.is_voter(member),
        api_url: member.api_addr.as_deref().map(with_scheme),
        version: member.version.clone(),
        lag_entries: member.lag_entries,
        in_memory: facts.is_in_memory(member),
        disk: member.space.map(|space| DiskStatus { space, full: member.is_full }),
        sync: member.sync,
        scrub: member.scrub,
        round_trips_us: round_trips_us(facts, member),
        if_stopped: safety::if_stopped(facts, member),
        if_lost: safety::if_lost(facts, member),
    });
    ClusterHealth {
        verdict: worst.map_or(HealthStatus::Healthy, |worst| worst.verdict),
        reason: worst.map_or_else(|| findings::healthy_reason(facts), |worst| worst.reason.clone()),
        next_step: worst.map(|worst| worst.next_step.clone()),
        node: facts.node.clone(),
        leader: facts.leader().map(|leader| leader.name.clone()),
        term: facts.term,
        revision: facts.revision,
        tolerates: facts.fault_tolerance(),
        members: members.collect(),
        quota: QuotaStatus { used_bytes: facts.used_bytes, quota_bytes: facts.quota_bytes },
        certificates: certificates::statuses(facts),
        last_backup: facts.last_backup.as_ref().map(|backup| BackupStatus {
            time: units::date(backup.time_s),
            age_seconds: facts.now_s.map(|now_s| now_s.saturating_sub(backup.time_s)),
            revision: backup.revision,
            node: backup.node.clone(),
        }),
        archive: archive::status(facts),
        upgrade: safety::upgrade(facts),
        findings,
    }
}

fn round_trips_us(facts: &ClusterFacts, from: &MemberFacts) -> BTreeMap<String, u64> {
    facts.members.iter().filter_map(|to| Some((to.name.clone(), *from.round_trips_us.get(&to.id)?))).collect()
}
