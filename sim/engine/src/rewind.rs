//! When was a violation decided?
//!
//! A run is a function of its plan, so it can be taken back to any moment, and from there its future can be drawn again: the faults stay,
//! but the scheduler, the links, the disks and the nodes' own randomness decide differently. From early moments a few of these futures violate
//! the property, from late ones all of them. Where the share rises, the bug happened, which may be long before it was noticed.
//!
//! Antithesis describes the idea for whole machines ("Debugging with the multiverse").

use std::collections::BTreeMap;

use crate::plan::{Fault, FaultKind, Plan};
use crate::shrink::Failure;

/// Two moments that are closer than this are not told apart, in milliseconds.
const CLOSE_MS: u64 = 20;

/// If the share does not rise between this many moments, there are no more of them.
const FLAT_MOMENTS: usize = 4;

/// The futures from one moment on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Until then, each of these runs is the run of the plan, in milliseconds.
    pub at_ms: u64,
    /// How many of them violate the property.
    pub failed: u64,
    /// How many there were.
    pub futures: u64,
}

/// The plan whose run is the same up to a time, and has another future.
pub fn other_future(plan: &Plan, at_ms: u64, number: u64) -> Plan {
    let mut plan = plan.clone();
    let at = plan.faults.partition_point(|fault| fault.at_ms < at_ms);
    plan.faults.insert(at, Fault { at_ms, for_ms: 0, kind: FaultKind::OtherFuture(number) });
    plan
}

/// Runs `futures` futures from each of at most `moments` moments before `by_ms`, at which the violation of `plan` was complete. Most of the
/// moments are where the share of failures rises. `judge` runs a plan.
pub fn rewind<C: PartialEq + Sync>(
    plan: &Plan,
    (class, by_ms): (&C, u64),
    (moments, futures): (usize, u64),
    jobs: usize,
    check: impl Fn(&Plan) -> Option<Failure<C>> + Sync,
) -> Vec<Moment> {
    let last = by_ms.min(plan.heal_ms);
    let count = |at_ms| {
        let plans: Vec<Plan> = (1..=futures).map(|number| other_future(plan, at_ms, number)).collect();
        let fails = |plan: &Plan| check(plan).is_some_and(|failure| failure.class == *class);
        plans.chunks(jobs.max(1)).map(|plans| in_parallel(plans, &fails)).sum::<u64>()
    };
    let mut known: BTreeMap<u64, u64> = [0, last].into_iter().map(|at_ms| (at_ms, count(at_ms))).collect();
    while known.len() < moments {
        let pairs = known.iter().zip(known.iter().skip(1));
        let apart = pairs.filter(|((from, _), (to, _))| **to - **from > CLOSE_MS);
        // The steepest rise. Once a few moments have the same share, the others have it, too.
        let steepest = apart.map(|((from, before), (to, after))| (after.saturating_sub(*before), to - from, *from));
        let steepest = steepest.max().filter(|(rise, ..)| *rise > 0 || known.len() < FLAT_MOMENTS);
        let Some(middle) = steepest.map(|(_, apart, from)| from + apart / 2) else { break };
        known.insert(middle, count(middle));
    }
    known.into_iter().map(|(at_ms, failed)| Moment { at_ms, failed, futures }).collect()
}

/// How many plans fail, each on its own thread.
fn in_parallel(plans: &[Plan], fails: &(impl Fn(&Plan) -> bool + Sync)) -> u64 {
    std::thread::scope(|scope| {
        let handles: Vec<_> = plans.iter().map(|plan| scope.spawn(|| fails(plan))).collect();
        handles.into_iter().map(|fails| u64::from(fails.join().unwrap_or(false))).sum()
    })
}

/// The moments between which the violation was decided: before the first of them at most half of the futures that fail in the end fail, after
/// the second more. `None` if the share does not rise.
pub fn decided(moments: &[Moment]) -> Option<(u64, u64)> {
    let (first, last) = (moments.first()?, moments.last()?);
    let half = first.failed.midpoint(last.failed);
    let after = moments.iter().position(|moment| moment.failed > half).filter(|after| *after > 0)?;
    Some((moments[after - 1].at_ms, moments[after].at_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A bug that a quarter of the futures meet, until it happens at 2,345 ms.
    fn check(plan: &Plan) -> Option<Failure<()>> {
        let other = plan.faults.iter().find_map(|fault| match fault.kind {
            FaultKind::OtherFuture(number) => Some((fault.at_ms, number)),
            _ => None,
        });
        let fails = other.is_none_or(|(at_ms, number)| at_ms > 2_345 || number % 4 == 0);
        fails.then_some(Failure { class: (), by_ms: Some(4_000) })
    }

    #[test]
    fn rewind_finds_when_the_violation_became_certain() {
        let plan = Plan { faults: vec![], heal_ms: 9_000, ..Plan::draw(1) };
        let moments = rewind(&plan, (&(), 4_000), (10, 12), 2, check);
        assert_eq!(moments.len(), 10);
        assert_eq!(moments.first(), Some(&Moment { at_ms: 0, failed: 3, futures: 12 }));
        assert_eq!(moments.last(), Some(&Moment { at_ms: 4_000, failed: 12, futures: 12 }));
        let (from, to) = decided(&moments).expect("it rises");
        assert!(from <= 2_345 && 2_345 < to && to - from <= CLOSE_MS, "{from} to {to}");
        assert_eq!(decided(&moments[..1]), None);
    }

    #[test]
    fn forked_plan_is_valid_and_round_trips() {
        let plan = other_future(&Plan::draw(5), 1_700, 3);
        assert!(plan.check().is_ok());
        assert_eq!(Plan::parse(&plan.to_text()).expect("it is a plan"), plan);
    }
}
