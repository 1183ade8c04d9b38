//! Plans with conditions that persist, in clusters with the default settings.

use quorate_sim::SplitMix;
use quorate_sim::plan::{Condition, Degradation, LeaderLoss, Role, RunPlan};

/// The heartbeat intervals with the election timeouts of Quorate's defaults, and of the etcd dialect's.
const DEFAULT_HEARTBEAT_MS: u64 = 40;
const DIALECT_HEARTBEAT_MS: u64 = 200;
/// The first burst of the default workload has ended by then.
const HEAL_MS: u64 = 1_500;

/// One plan for each row of the degradation matrix, with and without a killed leader.
pub fn matrix() -> Vec<RunPlan> {
    let mut rows = Vec::new();
    for role in [Role::Leader, Role::Follower(1), Role::Followers, Role::All] {
        rows.extend([10, 100, 500, 1_500].map(|ms| Condition::SlowSyncs(role, ms)));
        rows.push(Condition::HungDisk(role));
    }
    rows.extend([50, 200, 600].map(|ms| Condition::RoundTrip(Role::All, ms)));
    rows.extend([
        Condition::OneWay(Role::Leader, Role::Followers),
        Condition::OneWay(Role::Followers, Role::Leader),
        Condition::Link(Role::Leader, Role::Follower(1)),
        Condition::Starved(Role::Leader, 450),
    ]);
    let with_losses = |row| [None, Some(LeaderLoss::Kill)].map(|loss| Degradation::new(vec![row], loss));
    let degradations = rows.into_iter().flat_map(with_losses);
    (0..).zip(degradations).map(|(seed, degradation)| plan_with(seed, 3, degradation)).collect()
}

/// The plan of a seed.
pub(super) fn draw(seed: u64) -> RunPlan {
    let rng = &mut SplitMix::labelled(seed, "degradation");
    let nodes = pick(rng, &[1, 3, 3, 3, 3, 3, 3, 5, 5, 5]);
    let conditions = (0..pick(rng, &[1, 1, 2, 2, 3])).map(|_| draw_condition(rng, nodes)).collect();
    let loss = pick(rng, &[None, Some(LeaderLoss::Kill), Some(LeaderLoss::PowerLoss), Some(LeaderLoss::Stop)]);
    let mut plan = plan_with(seed, nodes, Degradation::new(conditions, loss));
    if rng.chance(200) {
        plan.setup.heartbeat_ms = DIALECT_HEARTBEAT_MS;
    }
    if rng.chance(250) {
        plan.setup.snapshot_every_entries = rng.between(20, 60);
        plan.setup.keep_entries = rng.below(20);
    }
    if rng.chance(150) {
        plan.setup.leader_priorities = (0..nodes).map(|_| pick(rng, &[-1, 0, 0, 1])).collect();
        // The default waits would take minutes of simulated time.
        plan.knobs.extend(crate::knobs::all_drawn(seed, "priority."));
    }
    plan
}

fn plan_with(seed: u64, nodes: u32, degradation: Degradation) -> RunPlan {
    let mut plan = RunPlan::new(seed, nodes, HEAL_MS);
    plan.degradation = degradation;
    plan.workload.api = "degradation".to_owned();
    plan.workload.clients = 1;
    plan.workload.burst_ops = 3;
    plan.setup.heartbeat_ms = DEFAULT_HEARTBEAT_MS;
    // Two settings that the simulator otherwise keeps far below their defaults, and that multiply a slow sync.
    plan.setup.segment_kib = 512;
    plan.knobs.insert("config.writes_in_flight_max".to_owned(), 32);
    plan
}

fn draw_condition(rng: &mut SplitMix, nodes: u32) -> Condition {
    let role = draw_role(rng, nodes);
    let kinds = if nodes == 1 { 5 } else { 12 };
    match rng.below(kinds) {
        0..4 => Condition::SlowSyncs(role, draw_ms(rng, 1_500, 3_000)),
        4 | 5 => Condition::HungDisk(role),
        6 | 7 => Condition::RoundTrip(role, draw_ms(rng, 600, 1_000)),
        8 => Condition::NarrowLink(role, rng.skewed(80, 1_000)),
        9 => Condition::OneWay(role, draw_role(rng, nodes)),
        10 => Condition::Link(role, draw_role(rng, nodes)),
        _ => Condition::Starved(role, draw_ms(rng, 550, 1_000)),
    }
}

fn draw_role(rng: &mut SplitMix, nodes: u32) -> Role {
    if nodes == 1 {
        return Role::Leader;
    }
    let follower = Role::Follower(rng.between(1, u64::from(nodes) - 1) as u32);
    pick(rng, &[Role::Leader, Role::Leader, follower, follower, follower, Role::Followers, Role::All])
}

/// A latency: most are within the promise, and some at its limit.
fn draw_ms(rng: &mut SplitMix, promised_ms: u64, ms_max: u64) -> u64 {
    match rng.below(6) {
        0 => rng.skewed(1, promised_ms),
        1 => promised_ms,
        2 => rng.between(promised_ms, ms_max),
        _ => rng.between(50, promised_ms),
    }
}

fn pick<T: Copy>(rng: &mut SplitMix, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_are_valid_and_survive_a_file() {
        for plan in (0..200).map(draw).chain(matrix()) {
            assert_eq!(RunPlan::parse(&plan.to_text()).expect("it is valid"), plan);
            assert_eq!(plan.maintenance(), None);
        }
    }
}
