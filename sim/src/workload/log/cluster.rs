//! The member registry and the Raft configurations, in the model's terms.

use model::api::cluster::{self, AlarmKind, Node};
use model::raft::{Configuration, Raft};
use model::state::cluster::{Cluster, Nodes, Slot};
use quorate_core::Membership;
use quorate_kv::{Alarm, MemberRegistry, MemberSlot};
use quorate_sim::plan::{FaultSpec, Mistake, RunPlan};
use quorate_sim::subject::ClusterLog;

use crate::workload::options::has_full_disks;

const NS_PER_MS: u64 = 1_000_000;

/// `None` if a node has got a reserved id: none listens at the URLs that clients add.
pub(super) fn registry(MemberRegistry { edition: _, seats, alarms }: MemberRegistry) -> Option<Cluster> {
    let slot = |MemberSlot { id, peer_urls, is_learner, node, is_taken, not_for: _, seen_at, is_cancelled }| {
        let is_expected = !is_cancelled && if is_taken { cluster::member_id(node) == id } else { node == 0 };
        is_expected.then(|| (id, Slot { urls: peer_urls, is_learner, node_addrs: is_taken.then_some(seen_at) }))
    };
    let alarm = |Alarm { member, kind }| {
        let kind = [AlarmKind::NoSpace, AlarmKind::Corrupt].into_iter().find(|known| *known as i32 == kind)?;
        Some(cluster::Alarm { member, kind })
    };
    let slots = seats.into_iter().map(slot).collect::<Option<_>>()?;
    Some(Cluster { slots, alarms: alarms.into_iter().map(alarm).collect::<Option<_>>()? })
}

pub(crate) fn raft(plan: &RunPlan, log: &ClusterLog) -> Raft {
    let configurations = log.configurations.iter().map(|(at, it)| Configuration {
        index: at.index,
        nodes: nodes(&it.membership),
        appended_ns: it.appended_ns,
        committed_ns: it.committed_ns,
    });
    let mut configurations: Vec<_> = configurations.collect();
    configurations.sort_by_key(|configuration| configuration.index);
    let mut uptimes = log.uptimes.clone();
    // The copy of a disk runs under the node's name, and may outlive the original.
    for fault in &plan.faults {
        if let FaultSpec::Mistake(Mistake::Copy { node, .. }) = fault.kind {
            uptimes.entry(format!("n{node}")).or_default().push(fault.at_ms * NS_PER_MS..plan.heal_ms * NS_PER_MS);
        }
    }
    Raft {
        configurations,
        leaders: log.leaders.clone(),
        uptimes,
        recovered: log.recovered.iter().map(|id| id.0).collect(),
        round_trip_ns: 2_000 * plan.setup.latency_us,
        has_full_disks: has_full_disks(plan),
    }
}

pub(crate) fn nodes(membership: &Membership) -> Nodes {
    let members = membership.members.iter().map(|(id, member)| {
        (id.0, Node { name: member.name.clone(), addrs: member.peer_addrs.clone(), is_voter: membership.is_voter(*id) })
    });
    members.collect()
}
