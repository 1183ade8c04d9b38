//! `Node::while_leader` in every process. No task may run once a later leader is elected, so no two tasks overlap.
//!
//! The documentation makes three exceptions, and so does the rule:
//!
//! - After a pause, a task continues until its next `.await`.
//! - Voters do not wait for a leader that refuses connections. Its task continues for up to one heartbeat interval.
//! - The lease allows for clocks that drift, but not for a voter whose clock jumps.

use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::{join3, select};
use openraft_rt::AsyncRuntime;
use openraft_rt::watch::{WatchReceiver, WatchSender};
use quorate::Fence;
use quorate::inside::lock;
use quorate_check::history::Violation;
use quorate_sim::plan::FaultSpec;
use quorate_sim::platform::{SimRuntime, global_now};

use super::leaders::{Election, LeaderTasks};
use super::process::{Process, Shared};
use crate::applications::goals;
use crate::applications::host::eventually;

const STARTS_ON_LEADER: &str = "a leader task starts only on the leader";
const ENDS_BEFORE_SUCCESSOR: &str = "a leader task ends before the next leader is elected";
const FENCES_INCREASE: &str = "a fence identifies one leadership, and increases with each";
const RETURNS_RESULT: &str = "Node::while_leader returns the result of its task, or fails with its node";
const TASK_RESUMES: &str = "a recovered cluster runs a leader task";

/// The share of tasks that return by themselves, and after how long at most.
const RETURNS_PER_MILLE: u32 = 200;
const RETURNS_MS_MAX: u64 = 2_000;
/// The `.await` at which a task is dropped after a pause.
const NEXT_AWAIT: Duration = Duration::from_micros(100);
/// The simulator's minimum election timeout, which no lease exceeds.
const LEASE_HEARTBEATS: u32 = 5;
const RESUMES_WITHIN: Duration = Duration::from_secs(30);

/// When `while_leader` last dropped a task of this process, in nanoseconds of the run.
type DroppedAt = Mutex<Option<u64>>;

/// Exists as long as a task.
struct RunningTask<'a> {
    tasks: &'a LeaderTasks,
    dropped_at: &'a DroppedAt,
}

impl<'a> RunningTask<'a> {
    fn new(tasks: &'a LeaderTasks, dropped_at: &'a DroppedAt) -> Self {
        lock(&tasks.state).running += 1;
        Self { tasks, dropped_at }
    }
}

impl Drop for RunningTask<'_> {
    fn drop(&mut self) {
        lock(&self.tasks.state).running -= 1;
        *lock(self.dropped_at) = Some(global_now());
    }
}

pub(super) async fn run(process: Process) {
    let dropped_at = DroppedAt::default();
    join3(run_tasks(&process, &dropped_at), publish_elections(&process), count_transfers(&process, &dropped_at)).await;
}

/// Waits until some process runs a task.
pub(super) async fn await_task(shared: &Shared) -> Result<(), Violation> {
    if eventually(RESUMES_WITHIN, || lock(&shared.leader_tasks.state).running > 0).await {
        return Ok(());
    }
    let text = format!("no node runs the task {} s after the recovery", RESUMES_WITHIN.as_secs());
    Err(Violation::new(TASK_RESUMES, text, []))
}

async fn run_tasks(process: &Process, dropped_at: &DroppedAt) {
    loop {
        process.count("calls of Node::while_leader");
        let mut last_fence = None;
        let result = process.node.while_leader(|fence| {
            last_fence = Some(fence);
            task(process, fence, dropped_at)
        });
        match result.await {
            Ok(fence) => process.ensure(Some(fence) == last_fence, RETURNS_RESULT, || {
                format!("returns the result of an earlier task, which had the fence {}", fence.token)
            }),
            Err(error) => {
                let has_ended = process.node.health().live.is_err();
                return process.ensure(has_ended, RETURNS_RESULT, || format!("is live, but returns: {error}"));
            }
        }
        lock(dropped_at).take();
    }
}

async fn task(process: &Process, fence: Fence, dropped_at: &DroppedAt) -> Fence {
    let _running = RunningTask::new(&process.shared.leader_tasks, dropped_at);
    let status = process.node.cluster();
    let term = status.term;
    process.ensure(status.leader == Some(status.node_id), STARTS_ON_LEADER, || {
        format!("starts a task with the fence {}, but does not lead in term {term}", fence.token)
    });
    record_fence(process, term, fence);
    let work = async {
        if !process.chance(RETURNS_PER_MILLE) {
            pending::<()>().await;
        }
        process.pause(RETURNS_MS_MAX).await;
    };
    select(pin!(work), pin!(detect_overlap(process, term))).await;
    fence
}

fn record_fence(process: &Process, term: u64, fence: Fence) {
    let name = process.node.name();
    let mut records = lock(&process.shared.leader_tasks.state);
    let fences = records.fences.entry(process.node.cluster_id()).or_default();
    for (other_term, (other, other_name)) in fences.iter() {
        let is_ordered = fence.cmp(other) == term.cmp(other_term) && (fence != *other || name == other_name);
        process.ensure(is_ordered, FENCES_INCREASE, || {
            let [token, other] = [fence.token, other.token];
            format!("has the fence {token} in term {term}, and {other_name} had {other} in term {other_term}")
        });
    }
    fences.insert(term, (fence, name.to_owned()));
}

/// Fails the run unless it is dropped in time.
async fn detect_overlap(process: &Process, term: u64) {
    let cluster = process.node.cluster_id();
    let mut leaders = process.shared.leader_tasks.newest_leaders.subscribe();
    let is_succeeded = |leaders: &BTreeMap<_, Election>| leaders.get(&cluster).is_some_and(|it| it.term > term);
    let leaders = leaders.wait_until(is_succeeded).await.expect("the run holds the sender");
    let successor = &leaders[&cluster];
    SimRuntime::sleep(NEXT_AWAIT).await;
    let heartbeat = process.shared.heartbeat();
    if process.node.is_ending() {
        SimRuntime::sleep(heartbeat).await;
    }
    if has_clock_step(&process.shared, successor.at_ns) {
        SimRuntime::sleep(heartbeat * LEASE_HEARTBEATS).await;
    }
    let Election { term: next_term, name, at_ns } = successor;
    let at_ms = at_ns / 1_000_000;
    let text =
        format!("still runs its task of term {term}, although {name} was elected in term {next_term} at {at_ms} ms");
    process.report(ENDS_BEFORE_SUCCESSOR, &text);
}

/// Whether a clock has jumped during a lease that may not have expired at this time.
fn has_clock_step(shared: &Shared, at_ns: u64) -> bool {
    let at_ms = at_ns / 1_000_000;
    // One more for the drift.
    let lease_ms = shared.plan.setup.heartbeat_ms * u64::from(LEASE_HEARTBEATS + 1);
    let mut steps = shared.plan.faults.iter().filter(|fault| matches!(fault.kind, FaultSpec::ClockStep(..)));
    steps.any(|step| (step.at_ms..=step.at_ms + lease_ms).contains(&at_ms))
}

/// Tells all processes when this node is elected.
async fn publish_elections(process: &Process) {
    let mut leadership = process.node.leadership();
    while let Some(now) = leadership.changed().await {
        if !now.is_local {
            continue;
        }
        let cluster = process.node.cluster_id();
        process.shared.leader_tasks.newest_leaders.send_if_modified(|leaders| {
            let is_newest = leaders.get(&cluster).is_none_or(|known| known.term < now.term);
            if is_newest {
                let name = process.node.name().to_owned();
                leaders.insert(cluster, Election { term: now.term, name, at_ns: global_now() });
            }
            is_newest
        });
    }
}

/// Counts the successors that are elected less than a heartbeat interval after the task of this process has ended.
/// Only a transfer is so fast, and a task that ended at the next check of its lease would still have run.
async fn count_transfers(process: &Process, dropped_at: &DroppedAt) {
    let tasks = &process.shared.leader_tasks;
    let mut leaders = tasks.newest_leaders.subscribe();
    while leaders.changed().await.is_ok() {
        let since_drop = lock(dropped_at).take().map(|at_ns| Duration::from_nanos(global_now() - at_ns));
        if since_drop.is_some_and(|time| time < process.shared.heartbeat() * 3 / 4) && !process.node.is_ending() {
            process.count(goals::TASKS_ENDED_BY_TRANSFER);
            lock(&tasks.state).ended_by_transfer += 1;
        }
    }
}
