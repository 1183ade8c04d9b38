//! The API of earlier releases, for programs that were written against one. Nothing in the project uses it.
//!
//! Each module here is re-exported by the public module of the same name. An enum is aliased with `pub use`, because a
//! type alias would break `use Enum::Variant`.
//!
//! The released plan types are exhaustive, so they are frozen in [`plan`]. Every released item that takes or holds a
//! plan is a wrapper that converts it.
//!
//! An alias names its successor, and a wrapper calls it. These replace the frozen items; `RunPlan::from(&plan)`
//! converts a plan:
//!
//! | released | current |
//! |---|---|
//! | `Plan`, `Setup` | `RunPlan`, `NodeSetup` |
//! | `Fault`, `FaultKind` | `TimedFault`, `FaultSpec` |
//! | `Report`, `ReportOf` | `RunReport`, `RunReportOf` |
//! | `Shrinking`, `Shrunk` | `Shrinker`, `ShrunkPlan` |
//! | `Explained` | `Explanation` |
//! | `Plans`, `PlanTree` | `AnyPlan`, `ShrinkTree` |
//! | `harness::find` | `harness::find_violation` |

#![deprecated(note = "renamed or replaced: see the upgrade page of the manual")]
#![allow(deprecated, missing_docs)]

pub(crate) mod counters;
pub mod plan;

pub mod run {
    use std::fmt::Display;

    use quorate_check::history::{Operation, Violation};

    use super::plan::Plan;
    use crate::Recorded;
    use crate::run::{RunReport, Stats, record_plan, run_plan, run_scenario};
    use crate::scenario::Step;
    use crate::subject::Subject;

    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Report<O> {
        pub seed: u64,
        pub plan: Plan,
        pub file: Option<String>,
        pub hash: u64,
        pub events: u64,
        pub violation: Option<Violation>,
        pub violated_ns: Option<u64>,
        pub history: Vec<O>,
        pub stats: Stats,
        pub tail: Vec<String>,
    }

    pub type ReportOf<S> = Report<Operation<<S as Subject>::Op, <S as Subject>::Outcome>>;

    pub fn run<S: Subject>(subject: &S, plan: &Plan, trace_keep: usize) -> ReportOf<S> {
        Report::narrow(run_plan(subject, &plan.into(), trace_keep))
    }

    pub fn record<S: Subject>(subject: &S, plan: &Plan) -> (ReportOf<S>, Vec<Recorded>) {
        let (report, recorded) = record_plan(subject, &plan.into());
        (Report::narrow(report), recorded)
    }

    #[doc(hidden)]
    pub fn play<S: Subject>(subject: &S, seed: u64, nodes: u32, steps: &[Step]) -> ReportOf<S> {
        Report::narrow(run_scenario(subject, seed, nodes, steps))
    }

    impl<O> Report<O> {
        pub fn name(&self) -> String {
            self.widen(Vec::<O>::new()).name()
        }

        fn narrow(report: RunReport<O>) -> Self {
            let RunReport { seed, plan, file, hash, events, violation, violated_ns, history, stats, tail, .. } = report;
            Self { seed, plan: Plan::narrow(&plan), file, hash, events, violation, violated_ns, history, stats, tail }
        }

        /// Takes the history from the caller, because `O` need not be `Clone`.
        pub(super) fn widen<H>(&self, history: Vec<H>) -> RunReport<H> {
            let Self { seed, hash, events, violated_ns, .. } = *self;
            RunReport {
                seed,
                plan: (&self.plan).into(),
                file: self.file.clone(),
                hash,
                events,
                violation: self.violation.clone(),
                violated_ns,
                history,
                stats: self.stats.clone(),
                tail: self.tail.clone(),
            }
        }
    }

    impl<O: Display> Report<O> {
        pub fn into_text(self) -> Report<String> {
            Report::narrow(self.widen(self.history.iter().map(O::to_string).collect()))
        }

        pub fn describe(&self, again: &str) -> String {
            self.widen(self.history.iter().collect()).describe(again)
        }
    }
}

pub mod shrink {
    use quorate_check::history::Operation;

    use super::plan::Plan;
    use super::run::Report;
    use crate::shrink::{Failure, Shrinker, classify, shrink_plan};

    /// Keeps converted copies of the shrinker's plans, because its getters return references.
    #[derive(Clone, Debug)]
    pub struct Shrinking {
        shrinker: Shrinker,
        best: Plan,
        upcoming: Vec<Plan>,
    }

    impl Shrinking {
        pub fn new(plan: Plan) -> Self {
            let mut new = Self { shrinker: Shrinker::new((&plan).into()), best: plan, upcoming: Vec::new() };
            new.refresh();
            new
        }

        pub fn best(&self) -> &Plan {
            &self.best
        }

        pub fn upcoming(&self) -> &[Plan] {
            &self.upcoming
        }

        pub fn reject(&mut self, count: usize) {
            self.shrinker.reject(count);
            self.refresh();
        }

        pub fn accept(&mut self) {
            self.shrinker.accept();
            self.refresh();
        }

        pub fn cut(&mut self, by_ms: u64) {
            self.shrinker.cut(by_ms);
            self.refresh();
        }

        fn refresh(&mut self) {
            self.best = Plan::narrow(self.shrinker.best());
            self.upcoming = self.shrinker.upcoming().iter().map(Plan::narrow).collect();
        }
    }

    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Shrunk<C> {
        pub plan: Plan,
        pub class: C,
        pub runs: u64,
    }

    pub fn failure<Q, A>(report: &Report<Operation<Q, A>>) -> Option<Failure<String>> {
        Some(classify(report.violation.as_ref()?, &report.history, report.violated_ns))
    }

    pub fn shrink<C: PartialEq + Send + Sync>(
        plan: &Plan,
        runs: u64,
        jobs: usize,
        judge: impl Fn(&Plan) -> Option<Failure<C>> + Sync,
        mut progress: impl FnMut(u64, &Plan),
    ) -> Option<Shrunk<C>> {
        let shrunk = shrink_plan(
            &plan.into(),
            runs,
            jobs,
            |plan| judge(&Plan::narrow(plan)),
            |runs, plan| progress(runs, &Plan::narrow(plan)),
        )?;
        Some(Shrunk { plan: Plan::narrow(&shrunk.plan), class: shrunk.class, runs: shrunk.runs })
    }
}

pub mod explain {
    use super::plan::Plan;
    use crate::explain::{Effort, explain_plan};
    use crate::plan::RunPlan;
    use crate::subject::Subject;

    #[derive(Clone, Debug)]
    pub struct Explained {
        pub plan: Plan,
        pub text: String,
        pub page: String,
    }

    pub fn explain<S: Subject>(
        subject: &S,
        (plan, name): (&Plan, &str),
        effort: Effort,
        commands: &[(&str, String)],
        mut found: impl FnMut(u64, &Plan),
    ) -> Option<Explained> {
        let found = |runs, plan: &RunPlan| found(runs, &Plan::narrow(plan));
        let new = explain_plan(subject, (&plan.into(), name), effort, commands, found)?;
        Some(Explained { plan: Plan::narrow(&new.plan), text: new.text, page: new.page })
    }
}

pub mod rewind {
    use super::plan::Plan;
    use crate::rewind::{Moment, fork_plan, rewind_plan};
    use crate::shrink::Failure;

    pub fn other_future(plan: &Plan, at_ms: u64, number: u64) -> Plan {
        Plan::narrow(&fork_plan(&plan.into(), at_ms, number))
    }

    pub fn rewind<C: PartialEq + Sync>(
        plan: &Plan,
        failure: (&C, u64),
        effort: (usize, u64),
        jobs: usize,
        judge: impl Fn(&Plan) -> Option<Failure<C>> + Sync,
    ) -> Vec<Moment> {
        rewind_plan(&plan.into(), failure, effort, jobs, |plan| judge(&Plan::narrow(plan)))
    }
}

#[cfg(feature = "proptest")]
pub mod strategy {
    use proptest::strategy::{NewTree, Strategy, ValueTree};
    use proptest::test_runner::TestRunner;

    use super::plan::Plan;
    use crate::strategy::{ShrinkTree, any_plan};

    pub fn plans() -> Plans {
        Plans(())
    }

    #[derive(Clone, Copy, Debug)]
    pub struct Plans(());

    #[derive(Clone, Debug)]
    pub struct PlanTree(ShrinkTree);

    impl Strategy for Plans {
        type Tree = PlanTree;
        type Value = Plan;

        fn new_tree(&self, runner: &mut TestRunner) -> NewTree<Self> {
            any_plan().new_tree(runner).map(PlanTree)
        }
    }

    impl ValueTree for PlanTree {
        type Value = Plan;

        fn current(&self) -> Plan {
            Plan::narrow(&self.0.current())
        }

        fn simplify(&mut self) -> bool {
            self.0.simplify()
        }

        fn complicate(&mut self) -> bool {
            self.0.complicate()
        }
    }
}

pub mod timeline {
    use super::run::ReportOf;
    use crate::Recorded;
    use crate::subject::Subject;
    use crate::timeline::{html, text_and_html};

    pub fn page<S: Subject>(report: &ReportOf<S>, recorded: Vec<Recorded>, commands: &[(&str, String)]) -> String {
        html::<S>(&report.widen(report.history.clone()), recorded, commands)
    }

    pub fn text_and_page<S: Subject>(
        report: &ReportOf<S>,
        recorded: Vec<Recorded>,
        decided: Option<(u64, u64)>,
        commands: &[(&str, String)],
    ) -> (String, String) {
        text_and_html::<S>(&report.widen(report.history.clone()), recorded, decided, commands)
    }
}

pub mod harness {
    use std::ops::Range;

    use super::plan::Plan;
    use super::run::{ReportOf, run};
    pub use crate::harness::TrialOp as Ask;
    use crate::harness::{Trial, TrialSubject};

    pub fn find<T: Trial>(trial: T, seeds: Range<u64>) -> Option<ReportOf<TrialSubject<T>>> {
        let subject = TrialSubject::new(trial);
        seeds.map(|seed| run(&subject, &Plan::draw(seed), 0)).find(|report| report.violation.is_some())
    }
}

pub mod platform {
    use std::path::Path;

    use crate::platform::{CorruptBytes, Corruption, DiskFailure, Drive, Network, SimWake, StalledConnections};

    pub type DamagedBytes = CorruptBytes;
    pub type Failure = DiskFailure;

    #[doc(hidden)]
    impl Drive {
        pub fn set_bell(&self, bell: SimWake) {
            self.set_wake(bell);
        }

        pub fn harms(&self) -> Vec<DamagedBytes> {
            self.corruptions()
        }

        pub fn damage(&self, path: &Path, offset: u64, how: Corruption, seen: bool) -> Vec<u64> {
            self.corrupt(path, offset, how, seen)
        }
    }

    #[doc(hidden)]
    impl Network {
        pub fn let_go(&self, detained: &StalledConnections) {
            self.release(detained);
        }
    }
}

pub mod property {
    use crate::property as new;

    pub const ANSWERS_ALL_WRITES: &str = new::ALL_WRITES_COMPLETE;
    pub const DAMAGE_IS_FOUND: &str = new::CORRUPTION_IS_DETECTED;
    pub const DOUBLES_ARE_REFUSED: &str = new::COPIES_ARE_REJECTED;
    pub const MEMBERS_AS_TOLD: &str = new::FAILED_REMOVAL_INVISIBLE;
    pub const NEVER_ALONE: &str = new::NO_FORCED_SPLIT;
}

pub mod subject {
    pub use crate::subject::OpStatus as Fate;

    pub type Answer<A> = crate::subject::OpResponse<A>;
    pub type Judgement = crate::subject::CheckResult;
}
