//! The counter as a plain number: `Idempotency-Key` gives a client the outcome of its transaction. A watch observes
//! every increment.

use std::sync::atomic::AtomicU64;

use super::client::{Client, events};
use super::*;

/// On a busy machine, extra rounds of kills run until there are enough steps.
const ROUNDS_MAX: u32 = 8;
const STEPS_MIN: u64 = 30;

/// Returns the number of acknowledged increments and of replayed responses.
fn increment(
    name: usize,
    mut client: Client,
    stop: &AtomicBool,
    throttle: &Throttle,
    all_steps: &AtomicU64,
) -> (u64, u64) {
    let mut steps = 0;
    let mut value = 0;
    let mut revision = json!(0);
    for attempt in (0_u64..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        throttle.pace();
        let swap = json!({
            "if": [{ "key": "count", "mod_revision": revision }],
            "then": [
                { "put": { "key": "count", "value": value + 1 } },
                { "put": { "key": "count/by", "value": name } },
            ],
            "else": [{ "get": { "key": "count" } }],
        });
        let done = client.post("/txn", &format!("{name}-{attempt}"), &swap);
        if done["succeeded"] == true {
            steps += 1;
            value += 1;
            revision = done["revision"].clone();
            all_steps.fetch_add(1, Ordering::Relaxed);
        } else {
            let now = &done["results"][0]["get"]["items"][0];
            value = now["value"].as_u64().expect("a number");
            revision = now["mod_revision"].clone();
        }
    }
    (steps, client.replayed)
}

/// Returns the events before the put of `count/end`, and the number of connections. Also disconnects at random, often
/// in the middle of a revision.
fn watch_events(ports: &[u16], mut random: Random) -> (Vec<Value>, u64) {
    let mut seen = Vec::new();
    let mut last_id = String::new();
    let mut connections = 0;
    let deadline = Instant::now() + ROUNDS_MAX * DURATION + 4 * DEADLINE;
    loop {
        assert!(Instant::now() < deadline, "the watch does not get beyond {last_id}");
        let port = ports[random.below(ports.len())];
        for (id, event) in events(port, "prefix=count&from_revision=1", &last_id).take(2 + random.below(500)) {
            last_id = id.unwrap_or(last_id);
            match event["type"].as_str() {
                Some("put") if event["key"] == "count/end" => return (seen, connections),
                Some("put" | "delete") => seen.push(event),
                Some("watching") => connections += 1,
                _ => {}
            }
        }
        e2e::pause(e2e::POLL_INTERVAL);
    }
}

#[test]
fn retried_txns_are_applied_and_watched_once_while_nodes_are_killed() {
    let seed = Random::any_seed();
    println!("from seed {seed}");
    let mut random = Random::new(seed);
    let mut cluster = Cluster::started("retries", 3);
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.api_port).collect();
    let stop = AtomicBool::new(false);
    let all_steps = AtomicU64::new(0);
    let throttle = &Throttle::default();
    let (kills, counts, (seen, connections)) = thread::scope(|scope| {
        let start = |name| {
            let client = Client::new(&random.shuffled(ports.clone()));
            let stop = &stop;
            let all_steps = &all_steps;
            scope.spawn(move || increment(name, client, stop, throttle, all_steps))
        };
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        let watch = scope.spawn(|| watch_events(&ports, Random::new(!seed)));
        let rounds = (0..ROUNDS_MAX).take_while(|round| *round == 0 || all_steps.load(Ordering::Relaxed) < STEPS_MIN);
        let kill = || rounds.map(|_| kill_some(&mut cluster, throttle, &mut random)).sum::<usize>();
        let kills = std::panic::catch_unwind(std::panic::AssertUnwindSafe(kill));
        stop.store(true, Ordering::Relaxed);
        let counts: Vec<_> = clients.into_iter().map(|client| client.join().expect("it counts")).collect();
        Client::new(&ports).post("/txn", "end", &json!({ "then": [{ "put": { "key": "count/end", "value": 0 } }] }));
        (kills.expect("nodes start again"), counts, watch.join().expect("it follows"))
    });
    let (steps, replayed) = counts.iter().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    println!("{steps} steps, {replayed} replayed responses, {connections} connections of the watch, {kills} kills");
    for port in ports {
        assert_eq!(Client::new(&[port]).get("/kv/count").json(), steps);
    }
    assert_eq!(seen.len() as u64, 2 * steps);
    for (step, pair) in (1_u64..).zip(seen.chunks(2)) {
        assert_eq!((&pair[0]["value"], &pair[1]["key"]), (&json!(step), &json!("count/by")));
        assert!(pair.iter().all(|event| event["mod_revision"] == step + 1), "{pair:?}");
    }
    for (name, (steps, _)) in counts.iter().enumerate() {
        assert_eq!(seen.chunks(2).filter(|pair| pair[1]["value"] == name).count() as u64, *steps, "client {name}");
    }
    // Otherwise the test is vacuous.
    assert!(steps >= STEPS_MIN && replayed > 0 && connections > 1);
}
