//! Draws the plan of a migration: an ordinary plan, with more faults at the first start and at the first write.

use quorate_sim::SplitMix;
use quorate_sim::plan::{DiskFault, FaultSpec, MemberFault, RunPlan, TimedFault, Victim};
use quorate_sim::platform::{CRASH_POINTS, FileClass};

use super::spec::Variant;
use crate::workload::features::{Feature, Features, name_of};

/// Roughly the number of syncs from the first start until a member has the state, and those of a seal.
const START_SYNCS: u64 = 80;
const SEAL_SYNCS: u64 = 10;
/// The share of runs whose clients wait for the end of the start. In the others the first write races with it.
const WAITS_PER_MILLE: u32 = 750;
/// The share of runs in which no member seals its files in time.
const STALLED_SEAL_PER_MILLE: u32 = 100;
/// The share of the other runs in which a kill is aimed between the renames of a seal and its last sync.
const INTERRUPTED_SEAL_PER_MILLE: u32 = 200;

/// Turns a drawn plan into a migration. Returns the words that follow the name of the preset.
pub(crate) fn draw(plan: &mut RunPlan) -> String {
    let rng = &mut SplitMix::labelled(plan.seed, "migration");
    let mut variants = draw_variants(rng);
    variants.extend(draw_earlier_attempts(plan.seed, &variants));
    let mut features = Features::draw(plan);
    // The existing data has the newest machine version, and its own sizes.
    features.first_version = None;
    features.remove(Feature::Bulk);
    if !variants.contains(&Variant::Backup) {
        // The model derives a member's id from that of its node.
        features.remove(Feature::Members);
        features.remove(Feature::Maintenance);
    }
    if variants.contains(&Variant::EtcdLease) {
        // The lease needs a quorum until the end of the run, even if a corrupt store stops another node.
        plan.setup.loses_leader = false;
    }
    keep_members(plan);
    let started_ms = crash_the_start(plan, rng);
    if rng.chance(WAITS_PER_MILLE) {
        delay_clients(plan, started_ms + rng.between(1_000, 3_000));
    }
    crash_the_first_write(plan, rng);
    if rng.chance(STALLED_SEAL_PER_MILLE) {
        stall_the_seal(plan, rng);
    } else if rng.chance(INTERRUPTED_SEAL_PER_MILLE) {
        interrupt_the_seal(plan, rng);
    }
    plan.faults.sort_by_key(|fault| fault.at_ms);
    let variants: String = variants.iter().map(|variant| format!(" {}", name_of(variant))).collect();
    format!("{variants}{features}")
}

fn draw_variants(rng: &mut SplitMix) -> Vec<Variant> {
    let shares: &[(Variant, u32)] = if rng.chance(220) {
        &[(Variant::Backup, 1_000), (Variant::OtherBackup, 500)]
    } else {
        &[(Variant::Rollback, 300), (Variant::EtcdLease, 400), (Variant::ReadOnly, 250)]
    };
    shares.iter().filter(|(_, per_mille)| rng.chance(*per_mille)).map(|(variant, _)| *variant).collect()
}

/// These variants change only the prologue.
fn draw_earlier_attempts(seed: u64, variants: &[Variant]) -> Vec<Variant> {
    let rng = &mut SplitMix::labelled(seed, "earlier attempts");
    let is_forced = rng.chance(400) && variants.contains(&Variant::Rollback);
    let is_diverged = rng.chance(250) && !variants.contains(&Variant::Backup);
    is_forced.then_some(Variant::Forced).into_iter().chain(is_diverged.then_some(Variant::Diverged)).collect()
}

/// The members are those of the earlier cluster for the whole run, on their own disks and at their own addresses.
fn keep_members(plan: &mut RunPlan) {
    plan.spares = 0;
    plan.setup.memory = false;
    plan.setup.others_join = false;
    plan.setup.repairs = false;
    plan.setup.upgrades = false;
    let members = plan.nodes;
    plan.faults.retain(|fault| fault.kind.nodes().iter().all(|node| *node <= members));
    plan.faults.retain(|fault| match fault.kind {
        FaultSpec::Mistake(_) | FaultSpec::Disk(DiskFault::Wipe { .. }) => false,
        FaultSpec::Member(action) => matches!(action, MemberFault::Restart(_) | MemberFault::Transfer(_)),
        _ => true,
    });
    for fault in &mut plan.faults {
        // The simulator requires that a node stops after a failed write, but a seal that fails is only retried.
        if let FaultSpec::Disk(DiskFault::Fail { class, .. }) = &mut fault.kind {
            class.get_or_insert(FileClass::Segment);
        }
    }
}

/// Returns when the last of these faults ends, in milliseconds.
fn crash_the_start(plan: &mut RunPlan, rng: &mut SplitMix) -> u64 {
    let crashes = rng.between(1, 12);
    // Each crash repeats a part of the start.
    let pause_ms_max = (START_SYNCS * plan.setup.sync_us_max / 1_000 + 200).min(plan.heal_ms / 3) * 2 / (crashes + 1);
    let mut at_ms = 0;
    for _ in 0..crashes {
        at_ms += rng.between(1, pause_ms_max.max(1));
        let kind = draw_crash(plan.nodes, rng);
        add(plan, at_ms, rng.skewed(1, 100), kind);
    }
    for _ in 0..rng.below(4) {
        let point = &CRASH_POINTS[rng.below(CRASH_POINTS.len() as u64) as usize];
        let victim = draw_node(plan.nodes, rng);
        let fault = DiskFault::CrashPoint { victim, point, nth: rng.skewed(1, 4) as u32, power: rng.chance(700) };
        add(plan, 0, rng.skewed(1, 100), FaultSpec::Disk(fault));
    }
    at_ms
}

/// Moves the bursts before `first_ms` to that time, as far as the run is long enough.
fn delay_clients(plan: &mut RunPlan, first_ms: u64) {
    for at_ms in &mut plan.workload.bursts_ms {
        *at_ms = first_ms.min(plan.heal_ms * 3 / 4).max(*at_ms);
    }
}

fn crash_the_first_write(plan: &mut RunPlan, rng: &mut SplitMix) {
    let Some(&burst_ms) = plan.workload.bursts_ms.iter().min() else { return };
    let mut seal_ms = (SEAL_SYNCS * plan.setup.sync_us_max + 8 * plan.setup.latency_us) / 1_000 + 5;
    // A slow seal lets the other members get ahead.
    for _ in 0..rng.below(3) {
        let ms = rng.skewed(5, 300);
        let fault = DiskFault::SlowSyncs { victim: draw_node(plan.nodes, rng), class: FileClass::Other, ms };
        add(plan, burst_ms, 1_000, FaultSpec::Disk(fault));
        seal_ms += ms;
    }
    for _ in 0..rng.below(5) {
        let kind = if rng.chance(200) { FaultSpec::IsolateLeader } else { draw_crash(plan.nodes, rng) };
        add(plan, burst_ms + rng.below(seal_ms), rng.skewed(1, 1_000), kind);
    }
}

/// The seal takes longer than the first write waits for the cutover.
fn stall_the_seal(plan: &mut RunPlan, rng: &mut SplitMix) {
    let Some(&burst_ms) = plan.workload.bursts_ms.iter().min() else { return };
    plan.knobs.insert("fanout.cutover_timeout".to_owned(), 2_000);
    for node in 1..=plan.nodes {
        let ms = rng.between(1_000, 2_000);
        let fault = DiskFault::SlowSyncs { victim: Victim::Node(node), class: FileClass::Other, ms };
        add(plan, burst_ms, 3_000, FaultSpec::Disk(fault));
    }
}

/// Slow syncs lengthen each step of the seal, so that a kill can interrupt it.
fn interrupt_the_seal(plan: &mut RunPlan, rng: &mut SplitMix) {
    let Some(&burst_ms) = plan.workload.bursts_ms.iter().min() else { return };
    let victim = draw_node(plan.nodes, rng);
    let ms = 200;
    add(plan, burst_ms, 1_000, FaultSpec::Disk(DiskFault::SlowSyncs { victim, class: FileClass::Other, ms }));
    add(plan, burst_ms + rng.between(ms, 3 * ms), rng.skewed(1, 1_000), FaultSpec::Kill(victim));
}

fn draw_crash(nodes: u32, rng: &mut SplitMix) -> FaultSpec {
    match rng.below(10) {
        0 => FaultSpec::PowerLossAll,
        1 => FaultSpec::PowerLoss(Victim::Leader),
        2..5 => FaultSpec::Kill(draw_node(nodes, rng)),
        _ => FaultSpec::PowerLoss(draw_node(nodes, rng)),
    }
}

fn draw_node(nodes: u32, rng: &mut SplitMix) -> Victim {
    Victim::Node(rng.between(1, nodes.into()) as u32)
}

/// Adds the part of a fault that precedes the healing.
fn add(plan: &mut RunPlan, at_ms: u64, for_ms: u64, kind: FaultSpec) {
    if at_ms < plan.heal_ms {
        plan.faults.push(TimedFault::new(at_ms, for_ms.min(plan.heal_ms - at_ms), kind));
    }
}
