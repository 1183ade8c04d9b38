//! Clients write, read and delete while nodes are killed and restarted. The simulator's two checkers then verify the
//! client history. Here, one test kills and pauses three nodes, and one kills a single node many times. The modules add
//! membership changes, network partitions and the dialects. The ignored tests are longer runs.
//!
//! `E2E_CHAOS_SECS` sets the duration of the test of three nodes. `E2E_CHAOS_SEED` replays a run's random
//! choices, but not its timing.

mod backup;
mod dialect_client;
mod dialects;
mod members;
mod network;
mod padding;
mod partitions;
mod proxied;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use e2e::kv::{self, KvOutcome};
use e2e::{Cluster, DEADLINE, Node, Random, Signal, TestDir, eventually};
use quorate_check::history::{self, Condition, Consistency, Guard, ListVia, Op, Operation, Outcome, Recorder};
use quorate_check::linearizability::{self, Verdict};
use quorate_check::revision_order::{self, Evidence};

const CLIENTS: usize = 6;
const KEYS: usize = 12;
const WRITES_MIN: usize = 300;
/// The timeout is shorter than the node's, so that some responses arrive too late.
const SMALL_VALUES: Workload = Workload { timeouts_ms: &[3000], has_large_values: false };
/// The step limit of the linearizability search, per key.
const STEPS_MAX: u64 = 50_000_000;

#[derive(Clone, Copy)]
struct Workload {
    /// Each connection has one of these timeouts.
    timeouts_ms: &'static [u64],
    has_large_values: bool,
}

fn seeded() -> Random {
    let seed = env_number("E2E_CHAOS_SEED", Random::any_seed);
    println!("E2E_CHAOS_SEED={seed}");
    Random::new(seed)
}

fn env_number(name: &str, default: impl FnOnce() -> u64) -> u64 {
    std::env::var(name).map_or_else(|_| default(), |value| value.parse().expect("a number"))
}

/// The history, and the clock for its timestamps.
struct SharedHistory {
    recorder: Mutex<Recorder>,
    start: Instant,
    is_stopped: AtomicBool,
}

impl SharedHistory {
    fn new() -> Self {
        Self { recorder: Mutex::default(), start: Instant::now(), is_stopped: AtomicBool::new(false) }
    }

    fn finish(self) -> Vec<Operation> {
        self.recorder.into_inner().unwrap_or_else(PoisonError::into_inner).finish()
    }

    /// Whether a run of this length goes on. On a busy machine it is extended until it has enough writes.
    fn continues(&self, time: Duration) -> bool {
        let recorder = self.recorder.lock().unwrap_or_else(PoisonError::into_inner);
        let writes = recorder.operations().iter().filter_map(Operation::written_revision).count();
        let limit = if writes < WRITES_MIN { time + 2 * DEADLINE } else { time };
        self.start.elapsed() < limit
    }

    fn now_ns(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).expect("centuries fit")
    }

    fn invoke(&self, client: u64, op: Op) -> usize {
        let mut recorder = self.recorder.lock().unwrap_or_else(PoisonError::into_inner);
        recorder.invoke(client, self.now_ns(), op)
    }

    fn complete(&self, index: usize, outcome: Outcome) {
        let mut recorder = self.recorder.lock().unwrap_or_else(PoisonError::into_inner);
        recorder.complete(index, self.now_ns(), outcome);
    }

    fn run(&self, client: u64, kv: &mut kv::Client, op: Op) -> Outcome {
        let index = self.invoke(client, op.clone());
        let outcome = execute(kv, &op);
        self.complete(index, outcome.clone());
        outcome
    }
}

fn execute(kv: &mut kv::Client, op: &Op) -> Outcome {
    fn outcome<T>(response: KvOutcome<T>, done: impl FnOnce(T) -> Outcome) -> Outcome {
        match response {
            KvOutcome::Done(response) => done(response),
            KvOutcome::NotApplied(_) => Outcome::NotApplied,
            KvOutcome::Unknown(_) => Outcome::Unknown,
        }
    }
    let stale = op.is_stale_read();
    match op {
        Op::Put { key, value, guard: None } => outcome(kv.put(key, &padding::pad(value)), put),
        Op::Put { key, value, guard: Some(Guard { condition, .. }) } => {
            let tag = condition.mod_revision.map_or("*".to_owned(), |revision| format!("\"{revision}\""));
            let header = if condition.mod_revision.is_some() { "If-Match" } else { "If-None-Match" };
            outcome(kv.put_if(key, &padding::pad(value), (header, &tag)), |response| match response {
                Ok(done) => put(done),
                Err(kv::FailedCondition { revision, mod_revision }) => Outcome::Missed { revision, mod_revision },
            })
        }
        Op::Delete { key, .. } => {
            outcome(kv.delete(key), |kv::Delete { revision, deleted }| Outcome::Delete { revision, deleted })
        }
        Op::Get { key, .. } => {
            outcome(kv.get(key, stale), |read| Outcome::Get { revision: read.revision, item: read.found.map(item) })
        }
        Op::List { prefix, .. } => outcome(kv.list(prefix, stale), |read| Outcome::List {
            revision: read.revision,
            items: read.found.into_iter().map(item).collect(),
        }),
    }
}

fn put(kv::Put { revision, create_revision, version }: kv::Put) -> Outcome {
    Outcome::Put { revision, create_revision: Some(create_revision), version: Some(version) }
}

fn item(item: kv::KvItem) -> history::Item {
    history::Item {
        create_revision: Some(item.create_revision),
        version: Some(item.version),
        ..history::Item::new(item.key, padding::unpad(&item.value), item.mod_revision)
    }
}

/// Runs one client, which stays with a node until a request fails, as real clients do.
fn client(record: &SharedHistory, number: u64, ports: &[u16], workload: Workload, mut random: Random) {
    let connect = |random: &mut Random| {
        let timeout = Duration::from_millis(random.pick(workload.timeouts_ms));
        kv::Client::new(random.pick(ports), timeout).expecting_only_outages()
    };
    let mut kv = connect(&mut random);
    let mut serial = 0;
    // Key → the value and revision that this client last saw.
    let mut seen = BTreeMap::new();
    while !record.is_stopped.load(Ordering::Relaxed) {
        let key = format!("k{:02}", random.below(KEYS));
        let consistency = if random.below(5) == 0 { Consistency::Stale } else { Consistency::Linearizable };
        let op = match random.below(100) {
            0..45 => {
                serial += 1;
                // One write in three requires that the key is unchanged since the client saw it.
                let guard = (serial % 3 == 0).then(|| {
                    let (value, mod_revision) = seen.get(&key).cloned().unzip();
                    Guard { value, condition: Condition { mod_revision, is: true } }
                });
                let suffix =
                    if workload.has_large_values { padding::random_suffix(&mut random) } else { String::new() };
                Op::Put { key, value: format!("\"{number}.{serial}{suffix}\""), guard }
            }
            45..55 => Op::Delete { key, guard: None },
            55..95 => Op::Get { key, consistency, revalidates: false },
            _ => Op::List { prefix: format!("k{}", random.below(2)), consistency, via: ListVia::Pages(None) },
        };
        let outcome = record.run(number, &mut kv, op.clone());
        let items = outcome.items().iter();
        seen.extend(items.map(|item| (item.key.clone(), (item.value.clone(), item.mod_revision))));
        match (op, &outcome) {
            (Op::Put { key, value, .. }, Outcome::Put { revision, .. }) => _ = seen.insert(key, (value, *revision)),
            (Op::Put { key, .. }, Outcome::Missed { mod_revision: None, .. })
            | (Op::Get { key, .. }, Outcome::Get { item: None, .. }) => _ = seen.remove(&key),
            _ => {}
        }
        let failed = matches!(outcome, Outcome::NotApplied | Outcome::Unknown);
        if failed || random.below(200) == 0 {
            kv = connect(&mut random);
        }
        // Pause to limit the length of the history, and longer after a failure.
        e2e::pause(Duration::from_millis(if failed { 20 } else { 2 + random.number() % 6 }));
    }
}

#[derive(Debug, Default)]
struct FaultCounts {
    kills: usize,
    kills_of_all: usize,
    terminations: usize,
    pauses: usize,
}

/// Injects faults until the deadline. All nodes are running on return.
fn chaos(cluster: &mut Cluster, random: &mut Random, until: Instant) -> FaultCounts {
    let mut done = FaultCounts::default();
    let pause = |random: &mut Random, least_ms: u64, most_ms: u64| {
        let wait = Duration::from_millis(least_ms + random.number() % (most_ms - least_ms));
        e2e::pause(wait.min(until.saturating_duration_since(Instant::now())));
    };
    while Instant::now() < until {
        pause(random, 300, 2500);
        // The leader gets more than a third of the faults.
        let victim = match (random.below(3), cluster.leader()) {
            (0, Ok(leader)) => leader,
            _ => random.below(cluster.nodes.len()),
        };
        match random.below(10) {
            0 => {
                let order = random.shuffled((0..cluster.nodes.len()).collect());
                for index in &order {
                    cluster.nodes[*index].kill();
                }
                done.kills += order.len();
                done.kills_of_all += 1;
                for index in random.shuffled(order) {
                    pause(random, 0, 500);
                    cluster.start(index);
                }
            }
            1 => {
                let status = cluster.nodes[victim].stop(Signal::TERM);
                assert!(status.success(), "{} on SIGTERM: {status}", cluster.nodes[victim].name);
                done.terminations += 1;
                pause(random, 0, 1000);
                cluster.start(victim);
            }
            2 | 3 => {
                cluster.nodes[victim].process().signal(Signal::STOP);
                done.pauses += 1;
                pause(random, 50, 3000);
                cluster.nodes[victim].process().signal(Signal::CONT);
            }
            _ => {
                cluster.nodes[victim].kill();
                done.kills += 1;
                pause(random, 0, 3000);
                cluster.start(victim);
            }
        }
        for node in &mut cluster.nodes {
            let ended = node.process().exit_status();
            assert_eq!(ended, None, "{} ended by itself", node.name);
        }
    }
    done
}

/// Runs `nemesis` while clients send requests.
fn under_load<T>(
    record: &SharedHistory,
    ports: &[u16],
    workload: Workload,
    random: &mut Random,
    nemesis: impl FnOnce(&mut Random) -> T,
) -> T {
    with_clients(record, &|number, random| client(record, number, ports, workload, random), random, nemesis)
}

/// Runs `nemesis`, and `client` on several threads. A client returns when the history is stopped.
fn with_clients<T>(
    record: &SharedHistory,
    client: &(dyn Fn(u64, Random) + Sync),
    random: &mut Random,
    nemesis: impl FnOnce(&mut Random) -> T,
) -> T {
    let done = thread::scope(|scope| {
        for number in 0..CLIENTS {
            let number = u64::try_from(number).expect("few");
            let random = Random::new(random.number());
            scope.spawn(move || client(number, random));
        }
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| nemesis(random)));
        record.is_stopped.store(true, Ordering::Relaxed);
        result
    });
    done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn list_all(consistency: Consistency) -> Op {
    Op::List { prefix: String::new(), consistency, via: ListVia::Pages(None) }
}

/// Reads the final state through each node, after all other requests.
fn read_everything<'a>(record: &SharedHistory, nodes: impl IntoIterator<Item = &'a Node>) {
    let everything = list_all(Consistency::Linearizable);
    for (number, node) in nodes.into_iter().enumerate() {
        let mut kv = node.client();
        let number = u64::try_from(CLIENTS + number).expect("few");
        eventually("a list of everything", DEADLINE, || match record.run(number, &mut kv, everything.clone()) {
            Outcome::List { .. } => Ok(()),
            failed => Err(failed.to_string()),
        });
    }
}

#[test]
fn history_is_linearizable_under_faults() {
    run_three_nodes("chaos", 20);
}

#[test]
#[ignore = "takes 2 minutes"]
fn long_history_is_linearizable_under_faults() {
    run_three_nodes("chaos-long", 120);
}

fn run_three_nodes(test: &str, default_secs: u64) {
    let secs = env_number("E2E_CHAOS_SECS", || default_secs);
    let mut random = seeded();
    let mut cluster = Cluster::started(test, 3);
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.api_port).collect();
    let record = SharedHistory::new();

    let done = under_load(&record, &ports, SMALL_VALUES, &mut random, |random| {
        let until = Instant::now() + Duration::from_secs(secs);
        chaos(&mut cluster, random, until)
    });

    let healed = Instant::now();
    cluster.wait_leader();
    println!("all nodes agree {:?} after the last fault", healed.elapsed());
    read_everything(&record, &cluster.nodes);
    for node in &mut cluster.nodes {
        let log = node.process().log();
        let errors = log.lines().filter(|line| line.contains("\"level\":\"ERROR\"")).count();
        println!("{}: {} log lines, {errors} of level error", node.name, log.lines().count());
        assert!(!log.contains("panicked"), "a task of {} panicked", node.name);
    }
    let history = record.finish();
    print_summary(&history, &done);
    check_history(&history, cluster.directory());
}

#[test]
fn single_node_history_is_linearizable_across_40_kills() {
    run_single_node("restarts", 40);
}

#[test]
#[ignore = "takes minutes"]
fn single_node_history_is_linearizable_across_200_kills() {
    run_single_node("restarts-long", 200);
}

/// The node is killed at any moment: during a flush, a snapshot, or its own recovery.
fn run_single_node(test: &str, kills: usize) {
    let mut random = seeded();
    let mut cluster = Cluster::new(test, 1);
    let timing = ["--heartbeat-ms", "10", "--election-timeout-min-ms", "30", "--election-timeout-max-ms", "60"];
    cluster.flags = timing.map(str::to_owned).to_vec();
    cluster.start(0);
    cluster.wait_leader();
    let ports = [cluster.nodes[0].api_port];
    let record = SharedHistory::new();
    let mut done = FaultCounts::default();
    under_load(&record, &ports, SMALL_VALUES, &mut random, |random| {
        for _ in 0..kills {
            let node = &mut cluster.nodes[0];
            // One time in five, the node is killed before it is ready.
            if random.below(5) > 0 {
                node.wait_ready();
            }
            e2e::pause(Duration::from_millis(random.number() % 200));
            assert_eq!(node.process().exit_status(), None, "{} ended by itself", node.name);
            node.kill();
            done.kills += 1;
            cluster.start(0);
        }
        cluster.nodes[0].wait_ready();
    });
    read_everything(&record, &cluster.nodes);
    let log = cluster.nodes[0].process().log();
    assert!(!log.contains("panicked"), "a task of the node panicked");
    println!("torn tails cut: {}", log.matches("cut a torn tail").count());
    let history = record.finish();
    print_summary(&history, &done);
    check_history(&history, cluster.directory());
}

fn print_summary(history: &[Operation], done: &FaultCounts) {
    let count = |is: &dyn Fn(&&Operation) -> bool| history.iter().filter(is).count();
    let writes = count(&|operation| operation.op.is_write());
    let unknown = count(&|operation| operation.is_unknown_write());
    let not_applied = count(&|operation| operation.op.is_write() && operation.outcome == Outcome::NotApplied);
    let reads_failed = count(&|operation| !operation.op.is_write() && operation.outcome.revision().is_none());
    println!(
        "{} operations: {writes} writes, {} acknowledged, {not_applied} not applied, {unknown} unknown; {} reads, \
         {reads_failed} failed",
        history.len(),
        writes - unknown - not_applied,
        history.len() - writes,
    );
    println!("{done:?}");
}

fn fail(violation: &history::Violation, history: &[Operation], directory: &TestDir) -> ! {
    let file = directory.path().join("history.txt");
    std::fs::write(&file, history::render(history)).expect("the test's directory is writable");
    panic!("{}the history is in {}", violation.render(history), file.display());
}

fn check_history(history: &[Operation], directory: &TestDir) {
    match revision_order::check(history, Evidence::default()) {
        Ok(summary) => println!(
            "revision order: {} acknowledged writes up to revision {}, {} unknown writes seen, {} revisions hidden",
            summary.acknowledged,
            summary.last_revision,
            summary.unknown_applied.len(),
            summary.hidden
        ),
        Err(violation) => fail(&violation, history, directory),
    }
    check_linearizability(history, directory);
}

fn check_linearizability(history: &[Operation], directory: &TestDir) {
    let start = Instant::now();
    match linearizability::check(history, STEPS_MAX) {
        Verdict::Linearizable => println!("linearizable, key by key; searched for {:?}", start.elapsed()),
        Verdict::Violation(violation) => fail(&violation, history, directory),
        Verdict::Inconclusive { keys } => {
            panic!("the search reached its limit for {keys:?}: the history is not shown to be linearizable")
        }
    }
}
