//! One activity in one process: its random choices, its calls, and the ways to state a rule about them.

use std::fmt::{self, Display};
use std::ops::RangeInclusive;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::state::State;
use model::timeline::{Step, Timeline};
use quorate::inside::lock;
use quorate::{Node, Reason};
use quorate_check::history::Violation;
use quorate_sim::SplitMix;
use quorate_sim::hosted::Reporter;
use quorate_sim::plan::FaultSpec;
use quorate_sim::platform::{SimPlatform, global_now};
use quorate_sim::subject::RunLog;
use quorate_store::{Error, Store};

use super::records::{Records, Wait, WaitGuard};

const TRANSIENT: &str = "an error is transient while its node continues";
const DOCUMENTED_ERRORS: &str = "a call fails only for a documented reason";

/// An error may precede the node's record of its own failure by this time.
const END_DELAY_MAX: Duration = Duration::from_secs(3);

/// What the actors of a process share.
pub(super) struct Process {
    pub(super) node: Node<SimPlatform>,
    /// The revision up to which the process's long-lived watch has reported.
    pub(super) followed: AtomicU64,
    /// The same for its long-lived mirror.
    pub(super) mirrored: AtomicU64,
    records: Arc<Records>,
    reporter: Reporter,
}

pub(super) struct Actor {
    pub(super) store: Store,
    pub(super) process: Arc<Process>,
    /// Whether this round began after the recovery.
    pub(super) is_final: bool,
    rng: Mutex<SplitMix>,
}

/// A call of the handle. Times are in nanoseconds of the run.
#[derive(Clone)]
pub(super) struct Call {
    node: String,
    /// The method and its arguments.
    text: String,
    sent_ns: u64,
    /// `u64::MAX` until it completes.
    completed_ns: u64,
    /// The log index that the node had applied when the call began.
    applied_index: u64,
    is_stale: bool,
}

impl Process {
    pub(super) fn new(node: &Node<SimPlatform>, records: Arc<Records>, reporter: Reporter) -> Self {
        Self { node: node.clone(), followed: AtomicU64::new(0), mirrored: AtomicU64::new(0), records, reporter }
    }
}

/// Random choices.
impl Actor {
    /// Every actor has its own stream, so that removing an activity from a plan keeps the choices of the others.
    pub(super) fn new(store: Store, process: Arc<Process>, label: &str) -> Self {
        let label = format!("{label} on {} from {} ms", store.name(), global_now() / 1_000_000);
        let rng = Mutex::new(SplitMix::labelled(process.records.plan.seed, &label));
        Self { store, process, is_final: false, rng }
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        lock(&self.rng).below(bound)
    }

    pub(super) fn chance(&self, per_mille: u32) -> bool {
        lock(&self.rng).chance(per_mille)
    }

    pub(super) fn one_of<T: Clone>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }

    /// Mostly short.
    pub(super) fn duration(&self, ms_max: u64) -> Duration {
        Duration::from_micros(lock(&self.rng).skewed(0, ms_max * 1_000))
    }

    pub(super) async fn pause(&self, ms_max: u64) {
        self.store.sleep(self.duration(ms_max)).await;
    }

    /// The handle for a read, and whether its reads are stale.
    pub(super) fn reader(&self) -> (Store, bool) {
        if self.chance(250) {
            self.count("calls of Store::stale");
            (self.store.stale(), true)
        } else {
            (self.store.clone(), false)
        }
    }
}

/// The run.
impl Actor {
    pub(super) fn records(&self) -> &Records {
        &self.process.records
    }

    pub(super) fn count(&self, what: &'static str) {
        self.records().counters.count(what);
    }

    pub(super) fn has_faults_ahead(&self) -> bool {
        global_now() < self.records().plan.heal_ms * 1_000_000
    }

    pub(super) fn applied_index(&self) -> u64 {
        self.process.node.store().applied().map_or(0, |applied| applied.index)
    }

    /// The promises about time assume that no clock jumps.
    pub(super) fn has_clock_steps(&self) -> bool {
        self.records().plan.has_clock_steps()
    }

    /// The real time in which the slowest clock of the run advances by `duration`.
    pub(super) fn on_slowest_clock(&self, duration: Duration) -> Duration {
        const MILLION: u32 = 1_000_000;
        let plan = &self.records().plan;
        let initial = plan.setup.clocks.iter().map(|clock| clock.drift_ppm);
        let later = plan.faults.iter().filter_map(|fault| match fault.kind {
            FaultSpec::ClockDrift(_, ppm) => Some(ppm),
            _ => None,
        });
        let lag_ppm = initial.chain(later).fold(0, i64::min).unsigned_abs() as u32;
        duration * MILLION / (MILLION - lag_ppm)
    }
}

/// Calls.
impl Actor {
    /// Counts a call that begins now. `counter` is like `calls of Store::put`.
    pub(super) fn begin(&self, counter: &'static str, arguments: impl Display) -> Call {
        self.count(counter);
        Call {
            node: self.store.name().to_owned(),
            text: format!("{}({arguments})", counter.trim_start_matches("calls of ")),
            sent_ns: global_now(),
            completed_ns: u64::MAX,
            applied_index: self.applied_index(),
            is_stale: false,
        }
    }

    /// Awaits the result of a call.
    pub(super) async fn complete<T>(
        &self,
        call: &mut Call,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let result = request.await;
        call.end();
        match &result {
            Ok(_) => tracing::info!(target: "application", "{} succeeds", call.text),
            Err(error) => {
                tracing::info!(target: "application", "{} fails: {error}", call.text);
                self.check_transience(call, error);
            }
        }
        result
    }

    /// Like [`complete`](Self::complete), for a call that may fail only because the store is unavailable or full.
    pub(super) async fn succeed<T>(
        &self,
        call: &mut Call,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.complete(call, request).await.inspect_err(|error| self.require_unavailable(call, error))
    }

    /// Judges an error that is not particular to its method.
    pub(super) fn require_unavailable(&self, call: &Call, error: &Error) {
        if matches!(error, Error::QuotaExceeded) {
            self.expect(call, DOCUMENTED_ERRORS, |state| {
                require(state.is_over_quota(), || "it exceeds the quota, but the store had room".to_owned())
            });
        } else {
            self.ensure(DOCUMENTED_ERRORS, is_unavailable(error), || format!("{call} fails with: {error}"));
        }
    }

    pub(super) fn check_transience(&self, call: &Call, error: &Error) {
        if !is_unavailable(error) {
            self.ensure(TRANSIENT, !error.is_transient(), || format!("{call} calls this error transient: {error}"));
        } else if !error.is_transient() {
            let why = format!("{call} fails permanently, although the node continues: {error}");
            let process = self.process.clone();
            let delay = self.store.sleep(END_DELAY_MAX);
            self.store.spawn(async move {
                delay.await;
                if !process.node.is_ending() {
                    process.reporter.report(Violation::new(TRANSIENT, why, []));
                }
            });
        }
    }
}

/// Rules.
impl Actor {
    pub(super) fn ensure(&self, property: &'static str, holds: bool, why: impl FnOnce() -> String) {
        if !holds {
            self.process.reporter.report(Violation::new(property, why(), []));
        }
    }

    /// Requires that one of the states that a call can have seen satisfies `rule`.
    pub(super) fn expect(
        &self,
        call: &Call,
        property: &'static str,
        rule: impl Fn(&State) -> Result<(), String> + Send + 'static,
    ) {
        self.defer(call, property, move |call, timeline, _| any_step(call.steps(timeline), |step| rule(&step.state)));
    }

    /// Judges a call after the run. `rule` must not hold the node or its handle.
    pub(super) fn defer(
        &self,
        call: &Call,
        property: &'static str,
        rule: impl FnOnce(&Call, &Timeline, &RunLog) -> Result<(), String> + Send + 'static,
    ) {
        let call = call.clone();
        self.records().defer(Box::new(move |timeline, log| {
            rule(&call, timeline, log).map_err(|why| Violation::new(property, format!("{call}: {why}"), []))
        }));
    }

    /// Awaits something that must happen soon after the recovery at the latest.
    pub(super) async fn must<T>(&self, property: &'static str, what: String, future: impl Future<Output = T>) -> T {
        let _wait = self.begin_wait(property, what);
        future.await
    }

    pub(super) fn begin_wait(&self, property: &'static str, what: String) -> WaitGuard {
        self.process.records.begin_wait(Wait { property, node: self.store.name().to_owned(), what })
    }
}

impl Call {
    pub(super) fn stale_if(self, is_stale: bool) -> Self {
        Self { is_stale, ..self }
    }

    pub(super) fn end(&mut self) {
        self.completed_ns = global_now();
    }

    /// The positions of the steps whose states the call can have seen.
    pub(super) fn window(&self, timeline: &Timeline) -> RangeInclusive<usize> {
        let first = if self.is_stale { timeline.at_index(self.applied_index) } else { timeline.before(self.sent_ns) };
        first..=timeline.until(self.completed_ns)
    }

    pub(super) fn steps<'a>(&self, timeline: &'a Timeline) -> &'a [Step] {
        &timeline.steps[self.window(timeline)]
    }

    /// The latest state that the call can have seen.
    pub(super) fn last_state<'a>(&self, timeline: &'a Timeline) -> &'a State {
        &timeline.steps[*self.window(timeline).end()].state
    }
}

impl Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let consistency = if self.is_stale { "stale " } else { "" };
        write!(f, "{consistency}{} on {} at {}", self.text, self.node, time_text(self.sent_ns))
    }
}

/// Whether an error says that the cluster or the node cannot serve, and nothing about the request.
pub(super) fn is_unavailable(error: &Error) -> bool {
    match error {
        Error::NotApplied(Reason::Invalid(_) | Reason::TooLarge { .. }) => false,
        Error::NotApplied(_) | Error::Unknown(_) | Error::Internal(_) => true,
        _ => false,
    }
}

pub(super) fn require(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why()) }
}

/// Succeeds if one step satisfies `rule`. The error is that of the first step.
pub(super) fn any_step(steps: &[Step], rule: impl Fn(&Step) -> Result<(), String>) -> Result<(), String> {
    let Some(Err(why)) = steps.first().map(&rule) else { return Ok(()) };
    require(steps[1..].iter().any(|step| rule(step).is_ok()), || {
        let [first, last] = [&steps[0], &steps[steps.len() - 1]].map(|step| step.state.mvcc.revision);
        format!("{why} (at revision {first}; no state up to revision {last} fits)")
    })
}

pub(super) fn time_text(ns: u64) -> String {
    format!("{}.{:03} s", ns / 1_000_000_000, ns / 1_000_000 % 1_000)
}
