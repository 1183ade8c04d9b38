//! Finds the time at which a violation became inevitable.
//!
//! A run is a function of its plan, so it can be rewound to any moment and reseeded from there: the faults stay, but
//! the scheduler, the links, the disks and the nodes' own randomness decide differently. From early moments a few of
//! these futures violate the property, from late ones all of them. The bug happened where the share rises, which may be
//! long before it was detected.
//!
//! Antithesis describes the idea for whole machines ("Debugging with the multiverse").

use std::collections::BTreeMap;

use crate::plan::{FaultSpec, RunPlan, TimedFault};
use crate::shrink::Failure;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::rewind::*;

/// The resolution of the search.
const CLOSE_MS: u64 = 20;

/// The search ends if the share is flat across this many moments.
const FLAT_MOMENTS: usize = 4;

/// The futures from one moment on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Until this time each future is identical to the plan's run, in milliseconds.
    pub at_ms: u64,
    /// How many futures violate the property.
    pub failed: u64,
    /// How many futures were run.
    pub futures: u64,
}

/// The plan whose run is the same up to `at_ms`, and is reseeded there.
pub fn fork_plan(plan: &RunPlan, at_ms: u64, number: u64) -> RunPlan {
    let mut plan = plan.clone();
    let at = plan.faults.partition_point(|fault| fault.at_ms < at_ms);
    plan.faults.insert(at, TimedFault { at_ms, for_ms: 0, kind: FaultSpec::OtherFuture(number) });
    plan
}

/// Runs `futures` futures from each of at most `moments` moments before `by_ms`, the time at which the violation of
/// `plan` was complete. Most of the moments are where the share of failures rises. `check` runs a plan.
pub fn rewind_plan<C: PartialEq + Sync>(
    plan: &RunPlan,
    (class, by_ms): (&C, u64),
    (moments, futures): (usize, u64),
    jobs: usize,
    check: impl Fn(&RunPlan) -> Option<Failure<C>> + Sync,
) -> Vec<Moment> {
    let last = by_ms.min(plan.heal_ms);
    let count = |at_ms| {
        let plans: Vec<RunPlan> = (1..=futures).map(|number| fork_plan(plan, at_ms, number)).collect();
        let fails = |plan: &RunPlan| check(plan).is_some_and(|failure| failure.class == *class);
        plans.chunks(jobs.max(1)).map(|plans| in_parallel(plans, &fails)).sum::<u64>()
    };
    let mut known: BTreeMap<u64, u64> = [0, last].into_iter().map(|at_ms| (at_ms, count(at_ms))).collect();
    while known.len() < moments {
        let pairs = known.iter().zip(known.iter().skip(1));
        let apart = pairs.filter(|((from, _), (to, _))| **to - **from > CLOSE_MS);
        // Bisect the steepest rise. If a few moments have the same share, so do the others.
        let steepest = apart.map(|((from, before), (to, after))| (after.saturating_sub(*before), to - from, *from));
        let steepest = steepest.max().filter(|(rise, ..)| *rise > 0 || known.len() < FLAT_MOMENTS);
        let Some(middle) = steepest.map(|(_, apart, from)| from + apart / 2) else { break };
        known.insert(middle, count(middle));
    }
    known.into_iter().map(|(at_ms, failed)| Moment { at_ms, failed, futures }).collect()
}

/// How many of the plans fail. Each runs on its own thread.
fn in_parallel(plans: &[RunPlan], fails: &(impl Fn(&RunPlan) -> bool + Sync)) -> u64 {
    std::thread::scope(|scope| {
        let handles: Vec<_> = plans.iter().map(|plan| scope.spawn(|| fails(plan))).collect();
        handles.into_iter().map(|fails| u64::from(fails.join().unwrap_or(false))).sum()
    })
}

/// The two moments between which the violation became inevitable: those where the number of failing futures passes the
/// midpoint between its first and last value. `None` if the number does not rise.
pub fn decided(moments: &[Moment]) -> Option<(u64, u64)> {
    let first = moments.first()?;
    let last = moments.last()?;
    let half = first.failed.midpoint(last.failed);
    let after = moments.iter().position(|moment| moment.failed > half).filter(|after| *after > 0)?;
    Some((moments[after - 1].at_ms, moments[after].at_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A bug that a quarter of the futures hit, until it happens at 2,345 ms.
    fn check(plan: &RunPlan) -> Option<Failure<()>> {
        let other = plan.faults.iter().find_map(|fault| match fault.kind {
            FaultSpec::OtherFuture(number) => Some((fault.at_ms, number)),
            _ => None,
        });
        let fails = other.is_none_or(|(at_ms, number)| at_ms > 2_345 || number % 4 == 0);
        fails.then_some(Failure { class: (), by_ms: Some(4_000) })
    }

    #[test]
    fn rewind_finds_when_the_violation_became_certain() {
        let plan = RunPlan { faults: vec![], heal_ms: 9_000, ..RunPlan::draw(1) };
        let moments = rewind_plan(&plan, (&(), 4_000), (10, 12), 2, check);
        assert_eq!(moments.len(), 10);
        assert_eq!(moments.first(), Some(&Moment { at_ms: 0, failed: 3, futures: 12 }));
        assert_eq!(moments.last(), Some(&Moment { at_ms: 4_000, failed: 12, futures: 12 }));
        let (from, to) = decided(&moments).expect("it rises");
        assert!(from <= 2_345 && 2_345 < to && to - from <= CLOSE_MS, "{from} to {to}");
        assert_eq!(decided(&moments[..1]), None);
    }

    #[test]
    fn forked_plan_is_valid_and_round_trips() {
        let plan = fork_plan(&RunPlan::draw(5), 1_700, 3);
        assert!(plan.check().is_ok());
        assert_eq!(RunPlan::parse(&plan.to_text()).expect("it is a plan"), plan);
    }
}
