//! The methods that wait for a change: `Node::leadership`, `Node::applied` and `Node::ready`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use openraft_rt::AsyncRuntime;
use quorate::inside::lock;
use quorate::{ClusterId, Consistency, Leadership, LogId};
use quorate_sim::platform::SimRuntime;

use super::history::{NamedLeader, NamedTerm};
use super::process::Process;

const REPORTS_CHANGES: &str = "each result of a watch on a Node is newer than the previous one";
const MISSES_NO_CHANGE: &str = "a watch on a Node reports the latest value";
const ENDS_WITH_NODE: &str = "a wait on a Node fails only when the node stops";
const LEADERSHIP_IS_CONSISTENT: &str = "a leadership is local if and only if it names its node";
const APPLIED_IS_VISIBLE: &str = "a stale view has the entry that Node::applied has reported";
const READY_HAS_LEADER: &str = "Node::ready returns when the node has a cluster and a leader";

const PAUSE_MS_MAX: u64 = 1_000;
/// A task that was woken runs within this time.
const DELIVERY_TIME: Duration = Duration::from_millis(1);

/// The last results of the watches of a process.
#[derive(Clone, Copy, Default)]
struct Delivered {
    leadership: Leadership,
    applied: Option<LogId>,
}

/// Each wait has its own task: a wake-up for another one would hide that its own was lost.
pub(super) fn start(process: &Process) {
    let delivered = Arc::new(Mutex::default());
    drop(SimRuntime::spawn(follow_leadership(process.clone(), delivered.clone())));
    drop(SimRuntime::spawn(follow_applied(process.clone(), delivered.clone())));
    drop(SimRuntime::spawn(compare_with_new_watches(process.clone(), delivered)));
    drop(SimRuntime::spawn(await_readiness(process.clone())));
}

async fn follow_leadership(process: Process, delivered: Arc<Mutex<Delivered>>) {
    process.count("calls of Node::leadership");
    let mut watch = process.node.leadership();
    while let Some(now) = watch.changed().await {
        let call = process.begin("calls of LeadershipWatch::changed");
        let before = std::mem::replace(&mut lock(&delivered).leadership, now);
        process.ensure(now != before && now.term >= before.term, REPORTS_CHANGES, || {
            format!("reports {} after {}", describe(now), describe(before))
        });
        let is_named = now.leader == Some(process.node.node_id());
        process.ensure(now.is_local == is_named, LEADERSHIP_IS_CONSISTENT, || {
            format!("reports {}, and is_local is {}", describe(now), now.is_local)
        });
        if let Some(leader) = now.leader {
            lock(&process.shared.history).leaders.push(NamedLeader {
                call,
                leader,
                term: NamedTerm::Exactly(now.term),
            });
        }
    }
    ensure_stopped(&process, "the leadership").await;
}

async fn follow_applied(process: Process, delivered: Arc<Mutex<Delivered>>) {
    process.count("calls of Node::applied");
    let mut watch = process.node.applied();
    while let Some(entry) = watch.changed().await {
        process.count("calls of Applied::changed");
        if let Some(before) = lock(&delivered).applied.replace(entry) {
            process.ensure(entry > before, REPORTS_CHANGES, || format!("reports the entry {entry} after {before}"));
        }
        if let Ok(view) = process.node.read(Consistency::Stale).await {
            process.ensure(view.applied() >= Some(entry), APPLIED_IS_VISIBLE, || format!("lacks the entry {entry}"));
        }
    }
    ensure_stopped(&process, "the applied entries").await;
}

/// A new watch returns the current value at once, and the old ones must get it too.
async fn compare_with_new_watches(process: Process, delivered: Arc<Mutex<Delivered>>) {
    while process.pause(PAUSE_MS_MAX).await && !process.node.is_ending() {
        process.count("calls of LeadershipWatch::current");
        let mut watch = process.node.leadership();
        let leadership = watch.current();
        let first = watch.changed().now_or_never().flatten();
        process.ensure(first == Some(leadership) || leadership.leader.is_none(), MISSES_NO_CHANGE, || {
            format!("does not report {} to a new watch at once", describe(leadership))
        });
        let applied = process.node.applied().changed().now_or_never().flatten();
        // Twice, because a pause or a jump of the clock ends one sleep before the other tasks have run.
        for _ in 0..2 {
            SimRuntime::sleep(DELIVERY_TIME).await;
        }
        if process.node.is_ending() {
            return;
        }
        let last = *lock(&delivered);
        if let Some(entry) = applied {
            process.ensure(last.applied >= applied, MISSES_NO_CHANGE, || format!("has not reported the entry {entry}"));
        }
        let has_changed_again = watch.current() != leadership;
        process.ensure(last.leadership == leadership || has_changed_again, MISSES_NO_CHANGE, || {
            format!("has reported {}, but not {}", describe(last.leadership), describe(leadership))
        });
    }
}

async fn await_readiness(process: Process) {
    let node = &process.node;
    while process.pause(PAUSE_MS_MAX).await {
        process.count("calls of Node::ready");
        if node.ready().await.is_err() {
            return ensure_stopped(&process, "readiness").await;
        }
        let is_ready = node.cluster_id() != ClusterId::NONE && node.has_leader() && node.health().ready.is_ok();
        process.ensure(is_ready, READY_HAS_LEADER, || "returns without a cluster, a leader or readiness".to_owned());
    }
}

async fn ensure_stopped(process: &Process, awaited: &str) {
    // A watch ends with consensus, just before the node records why.
    for _ in 0..2 {
        SimRuntime::sleep(DELIVERY_TIME).await;
    }
    process.ensure(process.node.is_ending(), ENDS_WITH_NODE, || format!("still runs, but ends a wait for {awaited}"));
}

fn describe(Leadership { term, leader, .. }: Leadership) -> String {
    leader.map_or_else(|| format!("no leader in term {term}"), |leader| format!("the leader {leader} in term {term}"))
}
