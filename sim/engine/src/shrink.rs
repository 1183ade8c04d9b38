//! Shrinking: minimizes a failing plan while it still violates the same property.
//!
//! Delta debugging (Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", IEEE TSE 2002) over the
//! faults, bursts and knobs: halves, then quarters, down to single ones. The other parts of a plan follow in turn:
//! clients, operations, nodes, durations, settings. A round tries all of them; there are more rounds until one changes
//! nothing.
//!
//! A run is chaotic: removing any fault, even an unrelated one, shifts everything after it, and a timing-dependent bug
//! may disappear. Three things help:
//!
//! - Everything that starts after the violation is cut off first: up to that time the run is unchanged.
//! - While there are many faults, random subsets are removed, under other seeds. That halves the faults in the few runs
//!   that it takes to hit the bug again, however many faults there are.
//! - When nothing more can be removed, everything is tried once more with other seeds.

use std::collections::VecDeque;

use quorate_check::history::{Operation, Violation};

use crate::SplitMix;
use crate::plan::{Clock, Core, Degradation, NodeSetup, RunPlan, Workload};
use crate::property::{LIVENESS, NO_PANIC, NO_SPONTANEOUS_STOP};
use crate::run::RunReport;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::shrink::*;

/// How many other seeds are tried for each plan when nothing more can be removed.
const OTHER_SEEDS: u64 = 3;

/// With at most this many faults, no random subsets are removed.
const FEW_FAULTS: usize = 8;

/// How many random subsets are tried before smaller ones.
const RANDOM_PARTS: u64 = 16;

/// Faults are not shortened below this duration.
const SHORT_MS: u64 = 10;

/// By this time a cluster is bootstrapped and has a leader. Later faults are moved to this time.
const SETTLED_MS: u64 = 1_500;

/// One kind of simplification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShrinkPass {
    /// Removes a random one in `one_in` of the faults and bursts, under another seed.
    Part {
        one_in: u64,
    },
    /// Removes `chunk` adjacent faults.
    Faults {
        chunk: usize,
    },
    /// Removes `chunk` adjacent bursts.
    Bursts {
        chunk: usize,
    },
    /// Gives `chunk` adjacent knobs their defaults.
    Knobs {
        chunk: usize,
    },
    Core,
    Degradation,
    Clients,
    Operations,
    Nodes,
    /// Moves all faults and bursts earlier, together.
    Sooner,
    Healing,
    Durations,
    Setup,
    Workload,
}

/// A number and its successive halves, down to 1.
fn halves(number: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(number), |half| Some(half / 2)).take_while(|half| *half > 0)
}

/// Every copy of the list without one run of `chunk` adjacent items.
fn without<T: Clone>(list: &[T], chunk: usize) -> impl Iterator<Item = Vec<T>> {
    (0..list.len()).step_by(chunk).map(move |at| {
        let end = (at + chunk).min(list.len());
        [&list[..at], &list[end..]].concat()
    })
}

/// Smaller numbers: the minimum, the midpoint, and the number minus one.
fn smaller(number: u64, least: u64) -> Vec<u64> {
    let mut numbers = vec![least, least.midpoint(number), number.saturating_sub(1)];
    numbers.retain(|smaller| (least..number).contains(smaller));
    numbers.dedup();
    numbers
}

impl ShrinkPass {
    /// All passes that have something to remove.
    fn round(plan: &RunPlan) -> VecDeque<Self> {
        let parts = [2, 4, 8].into_iter().filter(|_| plan.faults.len() > FEW_FAULTS);
        let parts = parts.map(|one_in| Self::Part { one_in });
        let faults = halves(plan.faults.len()).map(|chunk| Self::Faults { chunk });
        let bursts = halves(plan.workload.bursts_ms.len()).map(|chunk| Self::Bursts { chunk });
        let knobs = halves(plan.knobs.len()).map(|chunk| Self::Knobs { chunk });
        let sizes = [Self::Core, Self::Degradation, Self::Clients, Self::Operations, Self::Nodes];
        let others = [Self::Sooner, Self::Healing, Self::Durations, Self::Setup, Self::Workload];
        parts.chain(faults).chain(bursts).chain(knobs).chain(sizes).chain(others).collect()
    }

    /// Simpler plans, the simplest first. Each is strictly simpler than `plan`.
    fn candidates(self, plan: &RunPlan) -> Vec<RunPlan> {
        let mut plans = match self {
            Self::Part { .. } if plan.faults.len() <= FEW_FAULTS => vec![],
            Self::Part { one_in } => (1..=RANDOM_PARTS).map(|number| without_part(plan, one_in, number)).collect(),
            Self::Faults { chunk } => {
                without(&plan.faults, chunk).map(|faults| RunPlan { faults, ..plan.clone() }).collect()
            }
            Self::Bursts { chunk } => {
                let fewer = without(&plan.workload.bursts_ms, chunk);
                fewer.map(|bursts_ms| with_workload(plan, |w| w.bursts_ms = bursts_ms.clone())).collect()
            }
            Self::Knobs { chunk } => {
                let knobs = Vec::from_iter(plan.knobs.clone());
                let fewer = without(&knobs, chunk);
                fewer.map(|knobs| RunPlan { knobs: knobs.into_iter().collect(), ..plan.clone() }).collect()
            }
            Self::Core => vec![RunPlan { core: Core::default(), ..plan.clone() }],
            Self::Degradation => degradations(plan),
            Self::Clients => {
                let fewer = smaller(plan.workload.clients.into(), 1).into_iter();
                fewer.map(|clients| with_workload(plan, |w| w.clients = clients as u32)).collect()
            }
            Self::Operations => {
                let fewer = smaller(plan.workload.burst_ops.into(), 1).into_iter();
                fewer.map(|ops| with_workload(plan, |w| w.burst_ops = ops as u32)).collect()
            }
            Self::Nodes => {
                let fewer = [1, 3].into_iter().filter(|nodes| *nodes < plan.nodes);
                let no_spares = RunPlan { spares: 0, ..plan.clone() };
                fewer.map(|nodes| with_nodes(plan, nodes)).chain([no_spares]).collect()
            }
            Self::Sooner => sooner(plan),
            Self::Healing => {
                let ends = plan.faults.iter().map(|fault| fault.at_ms + fault.for_ms).max().unwrap_or(0);
                let sooner = smaller(plan.heal_ms, ends + 1).into_iter().filter(|ms| plan.heal_ms - ms > 100);
                sooner.map(|heal_ms| RunPlan { heal_ms, ..plan.clone() }).collect()
            }
            Self::Durations => durations(plan),
            Self::Setup => setups(plan),
            Self::Workload => workloads(plan),
        };
        plans.retain(|simpler: &RunPlan| simpler != plan && simpler.check().is_ok());
        plans
    }
}

/// A plan under another seed, without one in `one_in` of its faults and bursts.
fn without_part(plan: &RunPlan, one_in: u64, number: u64) -> RunPlan {
    let mut plan = RunPlan { seed: plan.seed.wrapping_add(number), ..plan.clone() };
    let mut rng = SplitMix::labelled(plan.seed, "shrink");
    plan.faults.retain(|_| rng.below(one_in) > 0);
    plan.workload.bursts_ms.retain(|_| rng.below(one_in) > 0);
    plan
}

/// The plan truncated at `by_ms`. Until then, its run is the same.
fn ended_at(plan: &RunPlan, by_ms: u64) -> RunPlan {
    let mut plan = RunPlan { heal_ms: plan.heal_ms.min(by_ms + 1), ..plan.clone() };
    plan.faults.retain(|fault| fault.at_ms <= by_ms);
    for fault in &mut plan.faults {
        fault.for_ms = fault.for_ms.min(plan.heal_ms - fault.at_ms);
    }
    plan.workload.bursts_ms.retain(|at_ms| *at_ms <= by_ms);
    plan
}

/// Each plan with other seeds.
fn reseeded(plans: Vec<RunPlan>) -> Vec<RunPlan> {
    let under = |plan: &RunPlan, n| RunPlan { seed: plan.seed.wrapping_add(n), ..plan.clone() };
    plans.iter().flat_map(|plan| (1..=OTHER_SEEDS).map(move |n| under(plan, n))).collect()
}

fn with_workload(plan: &RunPlan, change: impl FnOnce(&mut Workload)) -> RunPlan {
    let mut plan = plan.clone();
    change(&mut plan.workload);
    plan
}

fn with_nodes(plan: &RunPlan, nodes: u32) -> RunPlan {
    // A spare that a fault names would become another machine.
    let mut plan = RunPlan { nodes, spares: 0, ..plan.clone() };
    plan.setup.clocks.truncate(nodes as usize);
    plan.setup.leader_priorities.truncate(nodes as usize);
    plan.setup.disks_kib_per_s.truncate(nodes as usize);
    plan.setup.copy_on_write.retain(|node| *node <= nodes);
    plan.setup.reserves_nothing.retain(|node| *node <= nodes);
    plan.setup.dead_addresses.retain(|node| *node <= nodes);
    plan
}

/// Faults that exist before the first process starts stay where they are.
fn sooner(plan: &RunPlan) -> Vec<RunPlan> {
    let faults = plan.faults.iter().map(|fault| fault.at_ms).filter(|at_ms| *at_ms > 0);
    let first = faults.chain(plan.workload.bursts_ms.iter().copied()).fold(plan.heal_ms, u64::min);
    let moved = smaller(first, SETTLED_MS).into_iter().take(2).map(|begins| {
        let mut plan = plan.clone();
        let by = first - begins;
        for fault in plan.faults.iter_mut().filter(|fault| fault.at_ms > 0) {
            fault.at_ms -= by;
        }
        for at_ms in &mut plan.workload.bursts_ms {
            *at_ms -= by;
        }
        plan.heal_ms -= by;
        plan
    });
    moved.collect()
}

fn durations(plan: &RunPlan) -> Vec<RunPlan> {
    let mut plans = Vec::new();
    for (number, fault) in plan.faults.iter().enumerate() {
        for for_ms in [SHORT_MS, fault.for_ms / 2].into_iter().filter(|ms| (SHORT_MS..fault.for_ms).contains(ms)) {
            let mut plan = plan.clone();
            plan.faults[number].for_ms = for_ms;
            plans.push(plan);
        }
    }
    plans
}

/// The plan without the loss of its leader, or without one of its conditions.
fn degradations(plan: &RunPlan) -> Vec<RunPlan> {
    let Degradation { conditions, leader_loss } = &plan.degradation;
    let fewer = without(conditions, 1).map(|conditions| Degradation::new(conditions, *leader_loss));
    let simpler = [Degradation::new(conditions.clone(), None)].into_iter().chain(fewer);
    simpler.map(|degradation| RunPlan { degradation, ..plan.clone() }).collect()
}

/// Setups with all settings at their defaults, or one of them; and exact clocks for the remote clients.
fn setups(plan: &RunPlan) -> Vec<RunPlan> {
    let usual = NodeSetup::default();
    let changes: [fn(&mut NodeSetup, &NodeSetup); 27] = [
        |setup, usual| *setup = usual.clone(),
        |setup, usual| setup.snapshot_every_entries = usual.snapshot_every_entries,
        |setup, usual| setup.keep_entries = usual.keep_entries,
        |setup, usual| setup.log_kib_max = usual.log_kib_max,
        |setup, usual| setup.segment_kib = usual.segment_kib,
        |setup, usual| setup.cache_bytes = usual.cache_bytes,
        |setup, usual| setup.store_cache_bytes = usual.store_cache_bytes,
        |setup, usual| setup.dirty_kib_max = usual.dirty_kib_max,
        |setup, usual| setup.latency_us = usual.latency_us,
        |setup, usual| setup.heartbeat_ms = usual.heartbeat_ms,
        |setup, usual| setup.sync_us_max = usual.sync_us_max,
        |setup, usual| setup.us_per_kib = usual.us_per_kib,
        |setup, usual| setup.disks_kib_per_s = usual.disks_kib_per_s.clone(),
        |setup, usual| setup.clocks = usual.clocks.clone(),
        |setup, usual| setup.copy_on_write = usual.copy_on_write.clone(),
        |setup, usual| setup.reserves_nothing = usual.reserves_nothing.clone(),
        |setup, usual| setup.dead_addresses = usual.dead_addresses.clone(),
        |setup, usual| setup.sync_stall_per_mille = usual.sync_stall_per_mille,
        |setup, usual| setup.short_reads_per_mille = usual.short_reads_per_mille,
        |setup, usual| setup.upgrades = usual.upgrades,
        |setup, usual| setup.others_join = usual.others_join,
        |setup, usual| setup.repairs = usual.repairs,
        |setup, usual| setup.values_rot = usual.values_rot,
        |setup, usual| setup.replaces_lost_members = usual.replaces_lost_members,
        |setup, usual| setup.loses_leader = usual.loses_leader,
        |setup, usual| setup.waits_for_ms = usual.waits_for_ms,
        |setup, usual| setup.leader_priorities = usual.leader_priorities.clone(),
    ];
    let changed = changes.into_iter().map(|change| {
        let mut plan = plan.clone();
        change(&mut plan.setup, &usual);
        plan
    });
    let remote_clients = vec![Clock::default(); plan.remote_clients.len()];
    changed.chain([RunPlan { remote_clients, ..plan.clone() }]).collect()
}

/// Workloads with as little as possible of everything except clients and operations.
fn workloads(plan: &RunPlan) -> Vec<RunPlan> {
    let changes: [fn(&mut Workload); 14] = [
        |work| work.keys = 1,
        |work| work.pause_ms_max = 0,
        |work| work.read_per_mille = 0,
        |work| work.stale_per_mille = 0,
        |work| work.delete_per_mille = 0,
        |work| work.padding_bytes = 0,
        |work| work.crash_per_mille = 0,
        |work| work.retry_per_mille = 0,
        |work| work.conditional_per_mille = 0,
        |work| work.odd_names = false,
        |work| work.revalidate_per_mille = 0,
        |work| work.page_items = 0,
        |work| work.backup_per_mille = 0,
        |work| work.history_s = 0,
    ];
    // The first word of the API names it, and the others are optional features.
    let words: Vec<&str> = plan.workload.api.split_whitespace().collect();
    let fewer_words = without(&words, 1).skip(1).map(|words| with_workload(plan, |work| work.api = words.join(" ")));
    fewer_words.chain(changes.into_iter().map(|change| with_workload(plan, change))).collect()
}

/// The state of shrinking a plan. It proposes simpler plans one at a time; the caller accepts those that still fail.
#[derive(Clone, Debug)]
pub struct Shrinker {
    /// The smallest violating plan so far.
    best: RunPlan,
    passes: VecDeque<ShrinkPass>,
    candidates: Vec<RunPlan>,
    /// The index of the next candidate.
    next: usize,
    /// Whether this round has found a smaller plan.
    changed: bool,
    /// Whether this is the round with other seeds.
    reseeded: bool,
}

impl Shrinker {
    /// Starts with a plan that violates a property.
    pub fn new(plan: RunPlan) -> Self {
        let passes = ShrinkPass::round(&plan);
        let mut new = Self { best: plan, passes, candidates: vec![], next: 0, changed: false, reseeded: false };
        new.list();
        new.advance();
        new
    }

    /// The smallest violating plan so far.
    pub fn best(&self) -> &RunPlan {
        &self.best
    }

    /// The next plans to check, in order; empty when shrinking is finished.
    pub fn upcoming(&self) -> &[RunPlan] {
        &self.candidates[self.next..]
    }

    /// The first `count` of the upcoming plans do not violate the property.
    pub fn reject(&mut self, count: usize) {
        self.next += count;
        self.advance();
    }

    /// The first of the upcoming plans violates the property.
    pub fn accept(&mut self) {
        let Some(plan) = self.candidates.get(self.next) else { return };
        self.best = plan.clone();
        self.changed = true;
        if matches!(self.passes.front(), Some(ShrinkPass::Part { .. })) {
            // This pass is random, so all its candidates are new.
            self.next = 0;
        }
        // The earlier candidates were rejected, and the later ones have moved up.
        self.list();
        self.advance();
    }

    /// The best plan's violation was complete at `by_ms`: the next candidate cuts off everything later.
    pub fn cut(&mut self, by_ms: u64) {
        let cut = ended_at(&self.best, by_ms);
        let shorter = cut.faults.len() < self.best.faults.len() || cut.heal_ms + 100 < self.best.heal_ms;
        if shorter && cut.check().is_ok() {
            self.candidates.insert(self.next.min(self.candidates.len()), cut);
        }
    }

    fn list(&mut self) {
        self.candidates = self.passes.front().map_or(vec![], |pass| pass.candidates(&self.best));
        if self.reseeded {
            self.candidates = reseeded(std::mem::take(&mut self.candidates));
        }
    }

    /// Continues with the next pass that has candidates.
    fn advance(&mut self) {
        while self.next >= self.candidates.len() {
            self.passes.pop_front();
            if self.passes.is_empty() {
                if self.reseeded && !self.changed {
                    self.candidates = vec![];
                    self.next = 0;
                    return;
                }
                self.reseeded = !self.changed;
                self.changed = false;
                self.passes = ShrinkPass::round(&self.best);
            }
            self.list();
            self.next = 0;
        }
    }
}

/// The result of shrinking a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShrunkPlan<C> {
    /// The smallest plan that was found.
    pub plan: RunPlan,
    /// The violation's class, which is that of the original plan.
    pub class: C,
    /// How many plans were run.
    pub runs: u64,
}

/// What a plan violates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure<C> {
    /// Equal for violations that count as the same.
    pub class: C,
    /// When the violation was complete, in milliseconds of the run, if known.
    pub by_ms: Option<u64>,
}

/// The failure of a run, if it has one.
pub fn failure_of<Q, A>(report: &RunReport<Operation<Q, A>>) -> Option<Failure<String>> {
    Some(classify(report.violation.as_ref()?, &report.history, report.violated_ns))
}

pub(crate) fn classify<Q, A>(
    violation: &Violation,
    history: &[Operation<Q, A>],
    violated_ns: Option<u64>,
) -> Failure<String> {
    let operations = violation.operations.iter().filter_map(|index| history.get(*index));
    let seen = operations.map(|operation| operation.complete_ns.unwrap_or(operation.invoke_ns)).max();
    Failure { class: class(violation), by_ms: seen.or(violated_ns).map(|ns| ns / 1_000_000 + 1) }
}

/// The class of a violation: its property. For panics, unexpected exits and liveness timeouts, also the words of the
/// explanation, without numbers.
fn class(violation: &Violation) -> String {
    if ![NO_PANIC, NO_SPONTANEOUS_STOP, LIVENESS].contains(&violation.property) {
        return violation.property.to_owned();
    }
    let words = violation.explanation.split(|c: char| !c.is_alphanumeric());
    let words = words.filter(|word| !word.is_empty() && !word.contains(|c: char| c.is_ascii_digit()));
    format!("{}: {}", violation.property, words.collect::<Vec<_>>().join(" "))
}

/// Shrinks a plan for which `check` finds a violation; `None` if it finds none. At most `runs` plans are checked, on
/// `jobs` threads; the result does not depend on `jobs`. `progress` is called with every smaller plan found.
pub fn shrink_plan<C: PartialEq + Send + Sync>(
    plan: &RunPlan,
    runs: u64,
    jobs: usize,
    check: impl Fn(&RunPlan) -> Option<Failure<C>> + Sync,
    mut progress: impl FnMut(u64, &RunPlan),
) -> Option<ShrunkPlan<C>> {
    let Failure { class, by_ms } = check(plan)?;
    let mut spent = 1;
    let mut shrinker = Shrinker::new(plan.clone());
    if let Some(by_ms) = by_ms {
        shrinker.cut(by_ms);
    }
    while spent < runs && !shrinker.upcoming().is_empty() {
        let left = usize::try_from(runs - spent).unwrap_or(usize::MAX);
        let batch = &shrinker.upcoming()[..jobs.max(1).min(left).min(shrinker.upcoming().len())];
        let failures: Vec<_> = std::thread::scope(|scope| {
            let checked: Vec<_> =
                batch.iter().map(|plan| scope.spawn(|| check(plan).filter(|failure| failure.class == class))).collect();
            // A check that panics counts as no violation.
            checked.into_iter().map(|failure| failure.join().ok().flatten()).collect()
        });
        let good = failures.iter().take_while(|failure| failure.is_none()).count();
        shrinker.reject(good);
        spent += good as u64;
        if let Some(failure) = failures.into_iter().flatten().next() {
            spent += 1;
            shrinker.accept();
            if let Some(by_ms) = failure.by_ms {
                shrinker.cut(by_ms);
            }
            progress(spent, shrinker.best());
        }
    }
    Some(ShrunkPlan { plan: shrinker.best, class, runs: spent })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::plan::{FaultSpec, Victim};

    const PROPERTY: &str = "a planted property";

    /// Fails if the plan has two particular faults and at least two clients.
    fn check(plan: &RunPlan) -> Option<Failure<&'static str>> {
        let has = |wanted: &FaultSpec| plan.faults.iter().any(|fault| fault.kind == *wanted);
        let bad = has(&FaultSpec::PowerLossAll) && has(&FaultSpec::IsolateLeader) && plan.workload.clients >= 2;
        bad.then_some(Failure { class: PROPERTY, by_ms: None })
    }

    fn bad_plan() -> RunPlan {
        let mut plans = (0..10_000).map(RunPlan::draw);
        plans.find(|plan| plan.nodes == 5 && plan.faults.len() > 20 && check(plan).is_some()).expect("there is one")
    }

    #[test]
    fn shrinking_keeps_only_what_the_failure_needs() {
        let plan = bad_plan();
        let ShrunkPlan { plan: least, class, runs } =
            shrink_plan(&plan, 10_000, 1, check, |_, _| ()).expect("the plan fails");
        assert!(class == PROPERTY && check(&least).is_some());
        assert_eq!((least.faults.len(), least.workload.clients, least.workload.burst_ops, least.nodes), (2, 2, 1, 1));
        assert_eq!((least.setup, least.workload.bursts_ms.len()), (NodeSetup::default(), 0));
        assert!(least.faults.iter().all(|fault| fault.for_ms <= SHORT_MS), "{:?}", least.faults);
        assert!(runs < 500, "{runs} runs for {} faults", plan.faults.len());
    }

    #[test]
    fn shrinking_drops_the_words_of_the_api_but_the_first() {
        let plan = with_workload(&bad_plan(), |work| work.api = "mixed grpc watches users".to_owned());
        let check = |plan: &RunPlan| check(plan).filter(|_| plan.workload.api.contains("watches"));
        let shrunk = shrink_plan(&plan, 10_000, 1, check, |_, _| ()).expect("the plan fails");
        assert_eq!(shrunk.plan.workload.api, "mixed watches");
    }

    #[test]
    fn result_is_independent_of_threads_and_runs_are_bounded() {
        let plan = bad_plan();
        let checked = AtomicU64::new(0);
        let counting = |plan: &RunPlan| {
            checked.fetch_add(1, Ordering::Relaxed);
            check(plan)
        };
        let serial = shrink_plan(&plan, 40, 1, counting, |_, _| ()).expect("the plan fails");
        assert_eq!((serial.runs, checked.into_inner()), (40, 40));
        let mut steps = Vec::new();
        let parallel = shrink_plan(&plan, 40, 3, check, |runs, plan| steps.push((runs, plan.clone())));
        assert_eq!(parallel, Some(serial.clone()));
        assert!(steps.is_sorted_by_key(|(runs, _)| *runs));
        assert_eq!(steps.last().map(|(_, plan)| plan), Some(&serial.plan));
    }

    #[test]
    fn panics_and_stops_are_classified_by_message() {
        let class = |property, text: &str| class(&Violation::new(property, text.to_owned(), []));
        let stop = |text| class(NO_SPONTANEOUS_STOP, text);
        assert_eq!(
            stop("n1 exited unexpectedly: log-0000000000000001.seg: bad"),
            stop("n3 exited unexpectedly: log-000000000000000a.seg: bad")
        );
        assert_ne!(stop("n1 exited unexpectedly: it was removed"), stop("n1 refuses to start: damaged"));
        assert_ne!(class(NO_PANIC, "a"), class(NO_PANIC, "b"));
        assert_eq!(class(PROPERTY, "a"), class(PROPERTY, "b"));
    }

    #[test]
    fn another_property_does_not_count_and_a_clean_plan_does_not_shrink() {
        let plan = bad_plan();
        let other_property = |plan: &RunPlan| match plan.nodes {
            5 => check(plan),
            _ => check(plan).map(|failure| Failure { class: "another property", ..failure }),
        };
        assert_eq!(shrink_plan(&plan, 10_000, 1, other_property, |_, _| ()).map(|shrunk| shrunk.plan.nodes), Some(5));
        assert_eq!(shrink_plan(&plan, 10_000, 1, |_| None::<Failure<&str>>, |_, _| ()), None);
    }

    /// A bug that depends on timing: once anything is removed, only some seeds show it.
    #[test]
    fn other_seeds_are_tried_when_shrinking_stalls() {
        let plan = bad_plan();
        let seed = plan.seed;
        let faults = plan.faults.len();
        let flaky = |plan: &RunPlan| {
            let lucky = plan.faults.len() == faults || (plan.seed != seed && plan.faults.len() >= 3);
            check(plan).filter(|_| lucky)
        };
        let shrunk = shrink_plan(&plan, 10_000, 1, flaky, |_, _| ()).expect("the plan fails");
        assert_eq!(shrunk.plan.faults.len(), 3);
        assert_ne!(shrunk.plan.seed, seed);
    }

    #[test]
    fn nodes_named_by_a_fault_are_kept() {
        let mut plan = bad_plan();
        for fault in &mut plan.faults {
            if fault.kind == FaultSpec::IsolateLeader {
                fault.kind = FaultSpec::Kill(Victim::Node(5));
            }
        }
        let kills = |plan: &RunPlan| {
            let kills = plan.faults.iter().any(|fault| fault.kind == FaultSpec::Kill(Victim::Node(5)));
            kills.then_some(Failure { class: PROPERTY, by_ms: None })
        };
        let shrunk = shrink_plan(&plan, 10_000, 1, kills, |_, _| ()).expect("the plan fails");
        assert_eq!((shrunk.plan.nodes, shrunk.plan.faults.len()), (5, 1));
    }

    #[test]
    fn plan_is_first_truncated_at_the_violation() {
        let plan = bad_plan();
        let last = plan.faults.iter().rposition(|fault| fault.kind == FaultSpec::PowerLossAll).expect("the plan fails");
        let by_ms = plan.faults[last].at_ms;
        let timed = |plan: &RunPlan| check(plan).map(|failure| Failure { by_ms: Some(by_ms), ..failure });
        let mut steps = Vec::new();
        let cut = ended_at(&plan, by_ms);
        assert!(cut.faults.len() < plan.faults.len() && cut.faults.iter().all(|fault| fault.at_ms <= by_ms));
        shrink_plan(&plan, 3, 1, timed, |_, plan| steps.push(plan.clone()));
        assert_eq!(steps.first(), check(&cut).map(|_| cut).as_ref());
    }

    /// One run in eight hits the bug, whatever the plan: removing one fault at a time would take thousands of runs.
    #[test]
    fn intermittent_bug_shrinks_by_random_subsets() {
        let plan = bad_plan();
        let rare = |tried: &RunPlan| {
            let lucky = *tried == plan || SplitMix::labelled(tried.seed, &tried.to_text()).chance(125);
            check(tried).filter(|_| lucky)
        };
        let shrunk = shrink_plan(&plan, 500, 1, rare, |_, _| ()).expect("the plan fails");
        assert!(shrunk.plan.faults.len() <= 5, "{} of {} faults are left", shrunk.plan.faults.len(), plan.faults.len());
    }
}
