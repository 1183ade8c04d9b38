//! Plans for applications.
//!
//! The faults of [`RunPlan::draw`] last a few seconds at most, which suits Raft's timeouts. An application has longer
//! ones, such as the TTLs of its leases. So every other seed has *outages* instead: faults that outlast one of them.

use super::choice::{some_nodes, weighted};
use super::draw::draw_any_kind;
use super::{ClientFault, FaultSpec, NodeSetup, RunPlan, TimedFault, Victim, clock};
use crate::SplitMix;

/// How much longer than a timeout an outage may be, besides a second timeout. A lease does not age during an election.
const ELECTION_MS: u64 = 2_000;
/// The first fault begins no earlier, so that the application has usually started.
const FIRST_FAULT_MS: u64 = 1_000;
/// The limits of the other faults, which are not scaled.
const SHORT_FAULTS_MAX: u64 = 8;
const SHORT_FAULT_MS_MAX: u64 = 4_000;
/// The share of outages that hit a remote client, if there is one.
const CLIENT_OUTAGE_PER_MILLE: u32 = 650;

/// What the plans of an application depend on, besides their seeds.
#[derive(Clone, Debug, Default)]
pub struct ApplicationProfile {
    /// The timeouts that outages should outlast, in milliseconds.
    pub timeouts_ms: Vec<u64>,
    /// The number of remote clients.
    pub remote_clients: u32,
}

impl ApplicationProfile {
    /// Draws the plan of a seed.
    pub fn draw(&self, seed: u64) -> RunPlan {
        let has_outages = seed % 2 == 1 && !self.timeouts_ms.is_empty();
        let mut plan = if has_outages { self.draw_with_outages(seed) } else { RunPlan::draw(seed) };
        if self.remote_clients > 0 {
            self.add_remote_clients(&mut SplitMix::labelled(seed, "remote clients"), &mut plan);
        }
        plan.faults.sort_by_key(|fault| fault.at_ms);
        plan
    }

    fn draw_with_outages(&self, seed: u64) -> RunPlan {
        let rng = &mut SplitMix::labelled(seed, "outages");
        let nodes = if rng.chance(800) { 3 } else { 5 };
        let timeout_ms = self.timeouts_ms[rng.below(self.timeouts_ms.len() as u64) as usize];
        let mut plan = RunPlan::new(seed, nodes, 0);
        plan.setup = NodeSetup::draw(rng);
        plan.setup.clocks = clock::draw_setup(rng, nodes);
        let mut at_ms = FIRST_FAULT_MS + rng.skewed(0, ELECTION_MS + timeout_ms);
        for _ in 0..rng.between(2, 4) {
            // A few end just before the timeout, when a renewal races with the expiry.
            let for_ms = rng.between(timeout_ms * 4 / 5, 2 * timeout_ms + ELECTION_MS);
            plan.faults.push(TimedFault { at_ms, for_ms, kind: self.draw_outage(rng, nodes) });
            plan.heal_ms = plan.heal_ms.max(at_ms + for_ms + 1);
            // Some overlap, so that the successor of a holder is lost as well.
            at_ms += rng.between(for_ms / 2, for_ms + timeout_ms);
        }
        for _ in 0..rng.skewed(0, SHORT_FAULTS_MAX) {
            let kind = draw_any_kind(rng, nodes);
            plan.faults.push(short_fault(rng, plan.heal_ms, kind));
        }
        plan
    }

    fn draw_outage(&self, rng: &mut SplitMix, nodes: u32) -> FaultSpec {
        if self.remote_clients > 0 && rng.chance(CLIENT_OUTAGE_PER_MILLE) {
            return self.draw_client_fault(rng, nodes);
        }
        let node = rng.between(1, nodes.into()) as u32;
        match weighted(rng, &[6, 4, 1, 1, 1, 1]) {
            0 => FaultSpec::Pause(Victim::Node(node)),
            1 => FaultSpec::Partition(vec![node]),
            2 => FaultSpec::IsolateLeader,
            3 => FaultSpec::Clog(node),
            4 => FaultSpec::Kill(Victim::Node(node)),
            _ => FaultSpec::PowerLossMajority(some_nodes(rng, nodes, nodes / 2 + 1)),
        }
    }

    fn add_remote_clients(&self, rng: &mut SplitMix, plan: &mut RunPlan) {
        plan.remote_clients = clock::draw_setup(rng, self.remote_clients);
        plan.remote_clients.resize(self.remote_clients as usize, clock::Clock::default());
        for _ in 0..rng.between(0, SHORT_FAULTS_MAX) {
            let kind = self.draw_client_fault(rng, plan.nodes);
            plan.faults.push(short_fault(rng, plan.heal_ms, kind));
        }
    }

    fn draw_client_fault(&self, rng: &mut SplitMix, nodes: u32) -> FaultSpec {
        let client = rng.between(1, self.remote_clients.into()) as u32;
        FaultSpec::RemoteClient(client, ClientFault::draw(rng, nodes))
    }
}

fn short_fault(rng: &mut SplitMix, heal_ms: u64, kind: FaultSpec) -> TimedFault {
    let at_ms = rng.between(FIRST_FAULT_MS, heal_ms);
    let for_ms = rng.skewed(5, SHORT_FAULT_MS_MAX).min(heal_ms - at_ms);
    TimedFault { at_ms, for_ms, kind }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_are_valid_and_many_outlast_the_timeout() {
        let profile = ApplicationProfile { timeouts_ms: vec![10_000], remote_clients: 2 };
        let plans = Vec::from_iter((0..200).map(|seed| profile.draw(seed)));
        for plan in &plans {
            assert_eq!(RunPlan::parse(&plan.to_text()).expect("the plan is valid"), *plan);
        }
        let is_long_pause = |fault: &TimedFault| fault.kind.class().starts_with("pause") && fault.for_ms > 10_000;
        let count = plans.iter().filter(|plan| plan.faults.iter().any(is_long_pause)).count();
        assert!(count > 50, "{count} of 200");
    }

    #[test]
    fn application_without_timeouts_or_clients_gets_the_usual_plans() {
        for seed in 0..50 {
            assert_eq!(ApplicationProfile::default().draw(seed), RunPlan::draw(seed));
        }
    }
}
