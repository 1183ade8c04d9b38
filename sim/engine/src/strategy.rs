//! A proptest strategy for plans: drawn as in a sweep, shrunk as by `sim shrink`.

use proptest::arbitrary::any;
use proptest::strategy::{NewTree, Strategy, ValueTree};
use proptest::test_runner::TestRunner;

use crate::plan::Plan;
use crate::shrink::Shrinking;

/// Any plan that a seed draws.
///
/// Each step of shrinking is a run; `max_shrink_iters` limits them.
///
/// ```
/// # #[cfg(madsim)] {
/// use proptest::prelude::*;
/// use quorate_sim::run::run;
/// use quorate_sim::strategy::plans;
/// use quorate_sim::subject::Subject;
///
/// fn survives<S: Subject>(subject: S) {
///     let config = ProptestConfig { cases: 20, max_shrink_iters: 200, ..ProptestConfig::default() };
///     proptest!(config, |(plan in plans())| {
///         let report = run(&subject, &plan, 0);
///         prop_assert!(report.violation.is_none(), "{}", report.describe("the same test"));
///     });
/// }
/// # }
/// ```
pub fn plans() -> Plans {
    Plans(())
}

/// See [`plans`].
#[derive(Clone, Copy, Debug)]
pub struct Plans(());

impl Strategy for Plans {
    type Tree = PlanTree;
    type Value = Plan;

    fn new_tree(&self, runner: &mut TestRunner) -> NewTree<Self> {
        let plan = Plan::draw(any::<u64>().new_tree(runner)?.current());
        Ok(PlanTree { shrinking: Shrinking::new(plan), is_candidate: false })
    }
}

/// A plan and its simpler forms.
#[derive(Clone, Debug)]
pub struct PlanTree {
    shrinking: Shrinking,
    /// Whether the current plan is the first upcoming candidate, rather than the best so far.
    is_candidate: bool,
}

impl PlanTree {
    fn next_candidate(&mut self) -> bool {
        self.is_candidate = !self.shrinking.upcoming().is_empty();
        self.is_candidate
    }
}

impl ValueTree for PlanTree {
    type Value = Plan;

    fn current(&self) -> Plan {
        let upcoming = self.shrinking.upcoming().first().filter(|_| self.is_candidate);
        upcoming.unwrap_or(self.shrinking.best()).clone()
    }

    fn simplify(&mut self) -> bool {
        if self.is_candidate {
            self.shrinking.accept();
        }
        self.next_candidate()
    }

    fn complicate(&mut self) -> bool {
        if self.is_candidate {
            self.shrinking.reject(1);
        }
        self.next_candidate()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, TestError};

    use super::*;
    use crate::plan::FaultKind;

    proptest! {
        /// Covers the whole range of seeds, and every form that shrinking produces.
        #[test]
        fn shrunk_plans_round_trip_through_text(plan in plans(), accepted in any::<u64>()) {
            let mut shrinking = Shrinking::new(plan.clone());
            for bit in 0..64 {
                let next = shrinking.upcoming().first().unwrap_or(&plan).clone();
                let read = Plan::parse(&next.to_text());
                prop_assert_eq!(read.map_err(|error| error.to_string()), Ok(next));
                if accepted >> bit & 1 == 0 { shrinking.reject(1) } else { shrinking.accept() }
            }
        }

        /// Any edit of a plan file is accepted or rejected without a panic.
        #[test]
        fn edited_text_is_a_valid_plan_or_is_rejected(
            plan in plans(),
            changes in proptest::collection::vec((any::<prop::sample::Index>(), "[-0-9a-zA-Z()\\[\\],:. ]{0,3}"), 1..4),
        ) {
            let mut text: Vec<char> = plan.to_text().chars().collect();
            for (at, with) in changes {
                let at = at.index(text.len());
                text.splice(at..at + 1, with.chars());
            }
            if let Ok(plan) = Plan::parse(&text.iter().collect::<String>()) {
                prop_assert!(plan.check().is_ok());
            }
        }
    }

    #[test]
    fn a_failing_test_gets_the_smallest_plan() {
        let config = Config { failure_persistence: None, ..Config::default() };
        let failed = TestRunner::new(config).run(&plans(), |plan| {
            prop_assert!(plan.faults.iter().all(|fault| fault.kind != FaultKind::PowerLossAll));
            Ok(())
        });
        let Err(TestError::Fail(_, plan)) = failed else { panic!("{failed:?}") };
        assert_eq!(plan.faults.iter().map(|fault| &fault.kind).collect::<Vec<_>>(), [&FaultKind::PowerLossAll]);
        assert_eq!((plan.nodes, plan.workload.clients, plan.workload.bursts_ms.len()), (1, 1, 0));
    }
}
