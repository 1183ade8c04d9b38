//! How the cluster is, for an operator.
//!
//! ```text
//! this node, and what each member reports ─► Facts ─► findings, what may be stopped ─► Health
//!                  gather.rs                facts.rs     findings.rs, safety.rs        shown.rs
//! ```
//!
//! Only the first step asks anybody. The others are pure functions.

mod certificates;
mod facts;
mod findings;
mod gather;
mod safety;
mod shown;
#[cfg(test)]
mod tests;

use quorate::inside::Platform;

pub(crate) use self::shown::{Health, Safety, ShownBackup, ShownMember, Verdict};

use self::facts::Facts;
use self::gather::TOPIC;
use self::shown::{ShownDisk, ShownQuota};
use super::Store;
use super::host::{Space, Validity};
use crate::units;
use crate::url::with_scheme;

impl<P: Platform> Store<P> {
    /// From now on this node tells the others how it is.
    pub(crate) fn report_health(&self) {
        self.answer(TOPIC, |store, ()| store.report());
    }

    /// Asks all members. It needs no quorum, and a member that hangs delays it by a second.
    pub(crate) async fn health(&self) -> Health {
        judge(&self.facts(self.ask_all(TOPIC, ()).await))
    }

    /// The verdict from what this node knows without asking.
    pub(crate) fn verdict_here(&self, space: Option<Space>, certificates: Vec<Validity>) -> Verdict {
        let facts = self.facts(vec![self.own_report(space, certificates)]);
        findings::of(&facts).first().map_or(Verdict::Healthy, |worst| worst.verdict)
    }
}

fn judge(facts: &Facts) -> Health {
    let findings = findings::of(facts);
    let worst = findings.first().filter(|worst| worst.verdict != Verdict::Healthy);
    let members = facts.members.iter().map(|member| ShownMember {
        name: member.name.clone(),
        id: member.id.to_string(),
        role: member.role.as_str().to_owned(),
        voter: facts.votes(member),
        api_url: member.api_addr.as_deref().map(with_scheme),
        version: member.version.clone(),
        lag_entries: member.lag_entries,
        in_memory: facts.is_in_memory(member),
        disk: member.space.map(|space| ShownDisk { space, full: member.is_full }),
        if_stopped: safety::if_stopped(facts, member),
        if_lost: safety::if_lost(facts, member),
    });
    Health {
        verdict: worst.map_or(Verdict::Healthy, |worst| worst.verdict),
        reason: worst.map_or_else(|| findings::all_is_well(facts), |worst| worst.reason.clone()),
        next_step: worst.map(|worst| worst.next_step.clone()),
        node: facts.node.clone(),
        leader: facts.leader().map(|leader| leader.name.clone()),
        term: facts.term,
        revision: facts.revision,
        tolerates: facts.tolerates(),
        members: members.collect(),
        quota: ShownQuota { used_bytes: facts.used_bytes, quota_bytes: facts.quota_bytes },
        certificates: certificates::shown(facts),
        last_backup: facts.last_backup.as_ref().map(|backup| ShownBackup {
            time: units::date(backup.time_s),
            age_seconds: facts.now_s.map(|now_s| now_s.saturating_sub(backup.time_s)),
            revision: backup.revision,
            node: backup.node.clone(),
        }),
        upgrade: safety::upgrade(facts),
        findings,
    }
}
