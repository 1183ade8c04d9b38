//! Clients increment one counter with reads and conditional writes while nodes are killed. The sum must be exact.
//!
//! The counter's document also records each client's last step. After a write with an unknown outcome, a client rereads
//! the document, and retries if its step is missing. The first write may still be in flight, but both have the same
//! `If-Match`, so only one succeeds.

mod client;
mod locks;
mod retries;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use e2e::kv::{self, KvItem, KvOutcome};
use e2e::{Cluster, DEADLINE, Random, Throttle, eventually};
use serde_json::{Value, json};

const CLIENTS: usize = 16;
const DURATION: Duration = Duration::from_secs(15);
/// Shorter than the node's timeout, so that some responses arrive too late.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default)]
struct ClientCounts {
    steps: u64,
    conflicts: u64,
    unknown: u64,
}

/// Whether the counter includes this step of a client.
fn has_step(counter: Option<&Value>, client: &str, step: u64) -> bool {
    counter.and_then(|counter| counter["last"][client].as_u64()).unwrap_or(0) >= step
}

/// The counter with one more step of a client, and the precondition for writing it.
fn next(present: Option<&KvItem>, counter: Option<Value>, client: &str, step: u64) -> (Value, (&'static str, String)) {
    let mut next = counter.unwrap_or_else(|| json!({ "count": 0, "last": {} }));
    next["count"] = json!(next["count"].as_u64().expect("a number") + 1);
    next["last"][client] = json!(step);
    let precondition = match present {
        Some(item) => ("If-Match", format!("\"{}\"", item.mod_revision)),
        None => ("If-None-Match", "*".to_owned()),
    };
    (next, precondition)
}

fn parsed(item: &KvItem) -> Value {
    serde_json::from_str(&item.value).expect("the counter is JSON")
}

/// Increments the counter until the test ends and the client's last step is known to be in the document.
fn count(client: usize, ports: &[u16], stop: &AtomicBool, throttle: &Throttle, mut random: Random) -> ClientCounts {
    let name = client.to_string();
    let mut done = ClientCounts::default();
    let mut api = kv::Client::new(ports[client % ports.len()], TIMEOUT);
    let deadline = Instant::now() + DURATION + DEADLINE;
    loop {
        assert!(Instant::now() < deadline, "client {client} gets no response");
        throttle.pace();
        let response = match api.get("counter", false) {
            KvOutcome::Done(read) => {
                let counter = read.found.as_ref().map(parsed);
                if has_step(counter.as_ref(), &name, done.steps + 1) {
                    done.steps += 1;
                    if stop.load(Ordering::Relaxed) {
                        return done;
                    }
                    continue;
                }
                let (next, (header, tag)) = next(read.found.as_ref(), counter, &name, done.steps + 1);
                api.put_if("counter", &next.to_string(), (header, &tag))
            }
            KvOutcome::NotApplied(why) | KvOutcome::Unknown(why) => KvOutcome::NotApplied(why),
        };
        match response {
            // The next read confirms the step.
            KvOutcome::Done(Ok(_)) => continue,
            KvOutcome::Done(Err(_)) => done.conflicts += 1,
            KvOutcome::NotApplied(_) => api = kv::Client::new(ports[random.below(ports.len())], TIMEOUT),
            KvOutcome::Unknown(_) => {
                done.unknown += 1;
                api = kv::Client::new(ports[random.below(ports.len())], TIMEOUT);
            }
        }
        e2e::pause(Duration::from_millis(random.number() % 10));
    }
}

/// Repeatedly kills and restarts one node or all nodes.
fn kill_some(cluster: &mut Cluster, throttle: &Throttle, random: &mut Random) -> usize {
    let until = Instant::now() + DURATION;
    let mut kills = 0;
    while Instant::now() < until {
        e2e::pause(Duration::from_millis(random.number() % 1000));
        let victims = match (random.below(8), cluster.leader()) {
            (0, _) => (0..cluster.nodes.len()).collect(),
            (1..4, Ok(leader)) => vec![leader],
            _ => vec![random.below(cluster.nodes.len())],
        };
        throttle.under_full_load(|| {
            for victim in &victims {
                cluster.nodes[*victim].kill();
            }
        });
        e2e::pause(Duration::from_millis(random.number() % 500));
        for victim in &victims {
            cluster.start(*victim);
        }
        kills += victims.len();
    }
    kills
}

#[test]
fn cas_counter_is_exact_while_nodes_are_killed() {
    let seed = Random::any_seed();
    println!("from seed {seed}");
    let mut random = Random::new(seed);
    let mut cluster = Cluster::started("counter", 3);
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.api_port).collect();
    let stop = AtomicBool::new(false);
    let throttle = &Throttle::default();
    let (kills, counts) = thread::scope(|scope| {
        let start = |client| {
            let random = Random::new(random.number());
            let ports = &ports;
            let stop = &stop;
            scope.spawn(move || count(client, ports, stop, throttle, random))
        };
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        let kills =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| kill_some(&mut cluster, throttle, &mut random)));
        stop.store(true, Ordering::Relaxed);
        let counts: Vec<ClientCounts> = clients.into_iter().map(|client| client.join().expect("it counts")).collect();
        (kills.expect("nodes start again"), counts)
    });
    let sum = |of: fn(&ClientCounts) -> u64| counts.iter().map(of).sum::<u64>();
    let steps = sum(|c| c.steps);
    let conflicts = sum(|c| c.conflicts);
    let unknown = sum(|c| c.unknown);
    println!("{steps} steps, {conflicts} conditions that did not hold, {unknown} unknown outcomes, {kills} kills");
    for node in &cluster.nodes {
        let read = eventually("the counter is read", DEADLINE, || node.client().get("counter", false).done());
        let counter = parsed(&read.found.expect("the counter exists"));
        assert_eq!(counter["count"], steps, "{} has {counter}, clients say {counts:?}", node.name);
    }
    // Otherwise the test is vacuous.
    assert!(steps > 30 && conflicts > 0 && unknown > 0);
}
