//! Counts the rows that the store reports, and attributes them to the step that is running. The simulator's own checks
//! run outside of any step.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use quorate_check::history::Violation;
use quorate_core::Work;

use super::time::{global_now, nanos};
use crate::cost::Costs;

thread_local! {
    /// Whether `METER` is set. This is all that an unmetered run reads.
    static IS_ON: Cell<bool> = const { Cell::new(false) };

    /// The meter of this thread's only run.
    static METER: RefCell<Option<CostMeter>> = const { RefCell::new(None) };
}

struct CostMeter {
    costs: Costs,
    report: Rc<dyn Fn(Violation)>,
    step: Option<MeteredStep>,
    /// The global time at which each thread is free again.
    busy_until: BTreeMap<SimThread, u64>,
}

/// A thread that several tasks share, and the number of its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SimThread {
    Consensus(u32),
    Host(u32),
}

/// One poll of a task, one blocking call, or one job of a worker.
#[derive(Debug, Default)]
pub(super) struct MeteredStep {
    /// `None` if it has a thread of its own.
    pub(super) thread: Option<SimThread>,
    /// The memory of its request, if that is tracked.
    pub(super) memory: Option<Arc<RequestMemory>>,
    /// What counts against limits.
    pub(super) work: Work,
    /// The simulated time of all its rows.
    pub(super) busy_ns: u64,
}

/// The bytes of values that a request holds.
#[derive(Debug, Default)]
pub(super) struct RequestMemory {
    now: AtomicU64,
    peak: AtomicU64,
}

impl RequestMemory {
    pub(super) fn peak(&self) -> u64 {
        self.peak.load(Relaxed)
    }

    fn track(self: &Arc<Self>, value: Bytes) -> Bytes {
        let bytes = value.len() as u64;
        self.peak.fetch_max(self.now.fetch_add(bytes, Relaxed) + bytes, Relaxed);
        Bytes::from_owner(TrackedValue { value, memory: self.clone() })
    }
}

struct TrackedValue {
    value: Bytes,
    memory: Arc<RequestMemory>,
}

impl AsRef<[u8]> for TrackedValue {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

impl Drop for TrackedValue {
    fn drop(&mut self) {
        self.memory.now.fetch_sub(self.value.len() as u64, Relaxed);
    }
}

/// Meters the rest of this thread's run.
pub(crate) fn start(costs: Costs, report: impl Fn(Violation) + 'static) {
    METER.set(Some(CostMeter { costs, report: Rc::new(report), step: None, busy_until: BTreeMap::new() }));
    IS_ON.set(true);
}

/// Stops the meter, so that later destructors are not metered.
pub(super) fn stop() {
    IS_ON.set(false);
    drop(METER.take());
}

pub(crate) fn is_on() -> bool {
    IS_ON.get()
}

/// The work of the current step so far.
pub(crate) fn work() -> Work {
    with_step(|step| step.work).unwrap_or_default()
}

/// Runs a check of the simulator inside a step, without counting it.
pub(crate) fn unmetered<T>(check: impl FnOnce() -> T) -> T {
    let outer = enter(None);
    let value = check();
    enter(outer);
    value
}

/// See [`quorate::inside::RowMeter`].
pub(super) fn row(key: Option<&[u8]>, value: Option<Bytes>) -> Option<Bytes> {
    if !is_on() {
        return value;
    }
    METER.with_borrow_mut(|meter| {
        let Some(CostMeter { costs, step: Some(step), .. }) = meter else { return value };
        step.work.bytes += value.as_ref().map_or(0, Bytes::len) as u64;
        if let Some(key) = key {
            step.busy_ns = step.busy_ns.saturating_add(nanos(costs.row_price));
            if value.is_some() || matches!(step.thread, Some(SimThread::Consensus(_))) || !(costs.exempts_removed)(key)
            {
                step.work += Work::row(key.len());
            }
        }
        match &step.memory {
            Some(memory) => value.map(|value| memory.track(value)),
            None => value,
        }
    })
}

/// Runs a step, and returns it with its counts, which exclude those of nested steps.
pub(super) fn measure<T>(step: MeteredStep, run: impl FnOnce() -> T) -> (T, MeteredStep) {
    let outer = enter(Some(step));
    let value = run();
    (value, enter(outer).unwrap_or_default())
}

pub(super) fn with_step<T>(read: impl FnOnce(&MeteredStep) -> T) -> Option<T> {
    with_meter(|meter| meter.step.as_ref().map(read))?
}

pub(super) fn costs() -> Option<Costs> {
    with_meter(|meter| meter.costs)
}

pub(super) fn report(violation: Violation) {
    if let Some(report) = with_meter(|meter| meter.report.clone()) {
        report(violation);
    }
}

pub(super) fn busy_until(thread: SimThread) -> u64 {
    with_meter(|meter| meter.busy_until.get(&thread).copied()).flatten().unwrap_or(0)
}

pub(super) fn occupy(thread: SimThread, for_ns: u64) {
    let until = busy_until(thread).max(global_now()).saturating_add(for_ns);
    with_meter(|meter| meter.busy_until.insert(thread, until));
}

/// A new process has new threads.
pub(super) fn free_threads(node: u32) {
    for thread in [SimThread::Consensus(node), SimThread::Host(node)] {
        with_meter(|meter| meter.busy_until.remove(&thread));
    }
}

fn enter(step: Option<MeteredStep>) -> Option<MeteredStep> {
    with_meter(|meter| std::mem::replace(&mut meter.step, step))?
}

fn with_meter<T>(change: impl FnOnce(&mut CostMeter) -> T) -> Option<T> {
    if is_on() { METER.with_borrow_mut(|meter| meter.as_mut().map(change)) } else { None }
}
