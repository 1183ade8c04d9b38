//! Cluster time, and state machine deadlines.

use std::time::{Duration, Instant};

use quorate::typed::{Cell, Node, State, StateMachine};
use quorate::{Consistency, Context, NodeConfig, Timing};

use crate::common::{run, until};

const TTL: Duration = Duration::from_millis(500);
/// When the lock expires.
const LOCK: Cell<Duration> = Cell::new("lock");

/// Every command acquires the only lock for the TTL, if it is free.
struct Lock;

impl StateMachine for Lock {
    type Command = ();
    type Response = bool;

    fn apply(&self, context: &Context, (): (), state: &mut State<'_>) -> bool {
        let is_free = LOCK.get(state).is_none();
        if is_free {
            LOCK.set(state, &(context.time + TTL));
        }
        is_free
    }

    fn next_deadline(&self, _: &Context, state: &State<'_>) -> Option<Duration> {
        LOCK.get(state)
    }

    fn on_deadline(&self, context: &Context, state: &mut State<'_>) {
        if LOCK.get(state).is_some_and(|ends| ends <= context.time) {
            LOCK.clear(state);
        }
    }
}

#[test]
fn lock_expires_on_time_and_the_idle_cluster_writes_nothing() {
    run(async {
        let mut nodes = Vec::new();
        for config in NodeConfig::local_cluster(3).unwrap() {
            nodes.push(Node::start(config, Lock).await.unwrap());
        }
        for node in &nodes {
            node.ready().await.unwrap();
        }
        let started = Instant::now();
        assert!(nodes[0].write(&()).await.unwrap());
        assert!(!nodes[1].write(&()).await.unwrap(), "it is held");
        let left = nodes[2].read_at(|state, now| LOCK.get(state).map(|ends| ends.saturating_sub(now))).await.unwrap();
        assert!(left.unwrap_or_default() <= TTL, "{left:?}");
        for node in &nodes {
            until("the lock has ended", async || node.read_stale(|state| LOCK.get(state)).await.unwrap().is_none())
                .await;
        }
        // Allows for a clock drift of 5%.
        assert!(started.elapsed() >= TTL * 95 / 100, "after {:?}", started.elapsed());
        let view = async |n: usize| quorate::Node::read(&nodes[n], Consistency::Linearizable).await.unwrap();
        let started = Instant::now();
        let before = view(2).await;
        assert!(before.time() >= TTL, "{:?}", before.time());
        for n in 0..nodes.len() {
            until("time has passed", async || view(n).await.now() >= before.now() + TTL).await;
            let after = view(n).await;
            assert!(after.now() - before.now() <= started.elapsed() * 105 / 100, "{after:?}");
            let entries = [&before, &after].map(|view| (view.applied(), view.time()));
            assert_eq!(entries[0], entries[1], "nobody waits for anything, so no entry is written");
        }
    });
}

/// How many steps of background work are left.
const BACKLOG: Cell<u32> = Cell::new("backlog");

/// A command sets the backlog, and each deadline does one step. Its deadline stays overdue after the last one.
struct Chores;

impl StateMachine for Chores {
    type Command = u32;
    type Response = ();

    fn apply(&self, _: &Context, steps: u32, state: &mut State<'_>) {
        BACKLOG.set(state, &steps);
    }

    fn next_deadline(&self, _: &Context, state: &State<'_>) -> Option<Duration> {
        BACKLOG.get(state).map(|_| Duration::ZERO)
    }

    fn on_deadline(&self, _: &Context, state: &mut State<'_>) {
        if let Some(left) = BACKLOG.get(state).and_then(|steps| steps.checked_sub(1)) {
            BACKLOG.set(state, &left);
        }
    }
}

#[test]
fn ticks_wait_for_a_heartbeat_only_if_they_make_no_progress() {
    const HEARTBEAT_MS: u64 = 200;
    run(async {
        let mut config = NodeConfig::in_memory("n1");
        config.timing = Timing::new(HEARTBEAT_MS, 1_000, 2_000).unwrap();
        let node = Node::start(config, Chores).await.unwrap();
        node.ready().await.unwrap();
        // At one step for each heartbeat, this would take longer than `until` waits.
        node.write(&300).await.unwrap();
        until("the backlog is gone", async || node.read_stale(|state| BACKLOG.get(state)).await.unwrap() == Some(0))
            .await;

        let index = async || quorate::Node::read(&node, Consistency::Stale).await.unwrap().applied().unwrap().index;
        let started = Instant::now();
        let first = index().await;
        until("the ticks continue", async || index().await >= first + 6).await;
        assert!(started.elapsed() >= Duration::from_millis(3 * HEARTBEAT_MS), "after {:?}", started.elapsed());
    });
}
