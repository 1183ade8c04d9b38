//! Runs the seeds of a test, with faults that are scaled to the application's timeouts.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::inside::lock;
use quorate_sim::harness::failure::{announce, fail, plan_from_env, replay};
use quorate_sim::plan::{ApplicationProfile, Clock, RunPlan};
use quorate_sim::run::{RunReport, RunReportOf, run_plan};

use crate::determinism::run_twice;
use crate::subject::StoreSubject;
use crate::summary::Summary;

/// How long the application runs in the pilot before it is verified.
const PILOT_MS: u64 = 10_000;
/// No fault outlasts a longer timeout: its runs would take too long, and the application has a minute to recover.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// The first seeds of a test run twice, which covers both kinds of plans. After them, one seed in so many does.
const FIRST_REPEATED: u64 = 2;
const REPEAT_EVERY: u64 = 15;

/// Not generic, so that the simulator is compiled with this crate, and not again with every test.
pub(crate) struct Search {
    pub(crate) subject: StoreSubject,
    pub(crate) remote_clients: usize,
    /// The timeouts that the application has declared.
    pub(crate) timeouts: &'static [Duration],
}

/// The run without faults that precedes the seeds.
struct Pilot {
    report: RunReportOf<StoreSubject>,
    /// The declared timeouts, and the TTLs of the leases that the application has taken.
    timeouts: BTreeSet<Duration>,
}

impl Search {
    #[inline(never)]
    pub(crate) fn check(&self, seeds: Range<u64>) {
        if let Some((plan, with)) = plan_from_env(|seed| self.profile(&self.run_pilot()).draw(seed)) {
            replay(&self.subject, &plan, &with);
            self.require_pass(&run_twice(&self.subject, &plan, &with), &with);
            return;
        }
        let pilot = self.run_pilot();
        self.require_pass(&pilot.report, "");
        let profile = self.profile(&pilot);
        let mut summary = Summary::default();
        for seed in with_length_from_env(seeds) {
            let plan = profile.draw(seed);
            let with = format!("SIM_SEED={seed}");
            let is_repeated = summary.seeds < FIRST_REPEATED || summary.seeds.is_multiple_of(REPEAT_EVERY);
            let report =
                if is_repeated { run_twice(&self.subject, &plan, &with) } else { run_plan(&self.subject, &plan, 0) };
            self.require_pass(&report, &with);
            summary.add(&report.stats);
            summary.repeated += u64::from(is_repeated);
        }
        assert!(summary.acknowledged > 0 || summary.seeds == 0, "no operation was acknowledged in any of the seeds");
        announce(&format!("{summary}\n  {}", describe_timeouts(&pilot.timeouts)));
    }

    #[inline(never)]
    pub(crate) fn find_violation(&self, seeds: Range<u64>) -> Option<RunReport<String>> {
        let pilot = self.run_pilot();
        let profile = self.profile(&pilot);
        let reports = seeds.map(|seed| run_plan(&self.subject, &profile.draw(seed), 0));
        let mut reports = std::iter::once(pilot.report).chain(reports);
        reports.find(|report| report.violation.is_some()).map(RunReport::into_text)
    }

    fn require_pass(&self, report: &RunReportOf<StoreSubject>, with: &str) {
        if report.violation.is_some() {
            fail(&self.subject, report, with);
        }
    }

    /// The pilot is the same for all seeds, so that a seed has the same plan in any range.
    fn run_pilot(&self) -> Pilot {
        let mut plan = RunPlan::new(0, 3, PILOT_MS);
        plan.remote_clients = vec![Clock::default(); self.remote_clients];
        let timeouts = Arc::new(Mutex::new(BTreeSet::from_iter(self.timeouts.iter().copied())));
        let report = run_plan(&self.subject.collecting_ttls(timeouts.clone()), &plan, 0);
        let timeouts = lock(&timeouts).clone();
        Pilot { report: report.with_file(Some("the run without faults".to_owned())), timeouts }
    }

    fn profile(&self, pilot: &Pilot) -> ApplicationProfile {
        let timeouts_ms = pilot.timeouts.range(..=TIMEOUT_MAX).map(|timeout| timeout.as_millis() as u64).collect();
        ApplicationProfile { timeouts_ms, remote_clients: self.remote_clients as u32 }
    }
}

fn with_length_from_env(seeds: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("SIM_SEEDS") else { return seeds };
    let count = text.parse().unwrap_or_else(|_| panic!("SIM_SEEDS is {text:?}; set a number"));
    seeds.start..seeds.start.saturating_add(count)
}

fn describe_timeouts(timeouts: &BTreeSet<Duration>) -> String {
    if timeouts.is_empty() {
        return "faults are not scaled: the application took no lease, and declares no `TIMEOUTS`".to_owned();
    }
    let describe = |timeout: &Duration| {
        let remark = if *timeout > TIMEOUT_MAX { " (too long, ignored)" } else { "" };
        format!("{} s{remark}", timeout.as_secs_f64())
    };
    format!("faults are scaled to TTLs and timeouts of {}", Vec::from_iter(timeouts.iter().map(describe)).join(", "))
}
