//! A proptest strategy for plans: drawn as in a sweep, shrunk as by `sim shrink`.

use proptest::arbitrary::any;
use proptest::strategy::{NewTree, Strategy, ValueTree};
use proptest::test_runner::TestRunner;

use crate::plan::RunPlan;
use crate::shrink::Shrinker;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::strategy::*;

/// Any plan that a seed draws.
///
/// Each step of shrinking is a run; `max_shrink_iters` limits them.
///
/// ```
/// # #[cfg(madsim)] {
/// use proptest::prelude::*;
/// use quorate_sim::run::run_plan;
/// use quorate_sim::strategy::any_plan;
/// use quorate_sim::subject::Subject;
///
/// fn survives<S: Subject>(subject: S) {
///     let config = ProptestConfig { cases: 20, max_shrink_iters: 200, ..ProptestConfig::default() };
///     proptest!(config, |(plan in any_plan())| {
///         let report = run_plan(&subject, &plan, 0);
///         prop_assert!(report.violation.is_none(), "{}", report.describe("the same test"));
///     });
/// }
/// # }
/// ```
pub fn any_plan() -> AnyPlan {
    AnyPlan(())
}

/// See [`any_plan`].
#[derive(Clone, Copy, Debug)]
pub struct AnyPlan(());

impl Strategy for AnyPlan {
    type Tree = ShrinkTree;
    type Value = RunPlan;

    fn new_tree(&self, runner: &mut TestRunner) -> NewTree<Self> {
        let plan = RunPlan::draw(any::<u64>().new_tree(runner)?.current());
        Ok(ShrinkTree { shrinker: Shrinker::new(plan), is_candidate: false })
    }
}

/// A plan and its simpler forms.
#[derive(Clone, Debug)]
pub struct ShrinkTree {
    shrinker: Shrinker,
    /// Whether the current plan is the first upcoming candidate, rather than the best so far.
    is_candidate: bool,
}

impl ShrinkTree {
    fn next_candidate(&mut self) -> bool {
        self.is_candidate = !self.shrinker.upcoming().is_empty();
        self.is_candidate
    }
}

impl ValueTree for ShrinkTree {
    type Value = RunPlan;

    fn current(&self) -> RunPlan {
        let upcoming = self.shrinker.upcoming().first().filter(|_| self.is_candidate);
        upcoming.unwrap_or(self.shrinker.best()).clone()
    }

    fn simplify(&mut self) -> bool {
        if self.is_candidate {
            self.shrinker.accept();
        }
        self.next_candidate()
    }

    fn complicate(&mut self) -> bool {
        if self.is_candidate {
            self.shrinker.reject(1);
        }
        self.next_candidate()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, TestError};

    use super::*;
    use crate::plan::FaultSpec;

    proptest! {
        #![proptest_config(Config::with_cases(64))]

        /// Covers the whole range of seeds, and every form that shrinking produces.
        #[test]
        fn shrunk_plans_round_trip_through_text(plan in any_plan(), accepted in any::<u64>()) {
            let mut shrinker = Shrinker::new(plan.clone());
            for bit in 0..64 {
                let next = shrinker.upcoming().first().unwrap_or(&plan).clone();
                let read = RunPlan::parse(&next.to_text());
                prop_assert_eq!(read.map_err(|error| error.to_string()), Ok(next));
                if accepted >> bit & 1 == 0 { shrinker.reject(1) } else { shrinker.accept() }
            }
        }

        /// Any edit of a plan file is accepted or rejected without a panic.
        #[test]
        fn edited_text_is_a_valid_plan_or_is_rejected(
            plan in any_plan(),
            changes in proptest::collection::vec((any::<prop::sample::Index>(), "[-0-9a-zA-Z()\\[\\],:. ]{0,3}"), 1..4),
        ) {
            let mut text: Vec<char> = plan.to_text().chars().collect();
            for (at, with) in changes {
                let at = at.index(text.len());
                text.splice(at..at + 1, with.chars());
            }
            if let Ok(plan) = RunPlan::parse(&text.iter().collect::<String>()) {
                prop_assert!(plan.check().is_ok());
            }
        }
    }

    #[test]
    fn a_failing_test_gets_the_smallest_plan() {
        let config = Config { failure_persistence: None, ..Config::default() };
        let failed = TestRunner::new(config).run(&any_plan(), |plan| {
            prop_assert!(plan.faults.iter().all(|fault| fault.kind != FaultSpec::PowerLossAll));
            Ok(())
        });
        let Err(TestError::Fail(_, plan)) = failed else { panic!("{failed:?}") };
        assert_eq!(plan.faults.iter().map(|fault| &fault.kind).collect::<Vec<_>>(), [&FaultSpec::PowerLossAll]);
        assert_eq!((plan.nodes, plan.workload.clients, plan.workload.bursts_ms.len()), (1, 1, 0));
    }
}
