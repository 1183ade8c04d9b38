//! An independent checker: random clients and faults on a real cluster, and a check of every response, written from the
//! documentation alone.
//!
//! ```text
//! clients ── responses ── history ── check
//!    └──── nodes ──── faults
//! ```
//!
//! It shares no code with the simulator and knows nothing of the server's source, so it finds what their authors
//! overlooked. To rerun a failure, pass its seed: `INDEPENDENT_SEED=7 cargo test -p e2e-tests independent`. The seed
//! replays the choices, but not the timing of real processes.

mod backup;
mod check;
mod check_tests;
mod client;
mod dialect_client;
mod dialects;
mod faults;
mod history;
mod http;
mod network;
mod nodes;
mod random;
mod regressions;
mod response_tests;
mod responses;
mod unversioned;

use std::thread;
use std::time::{Duration, Instant};

use client::Client;
use e2e::{DEADLINE, eventually};
use nodes::ProxiedCluster;
use random::Rng;

const CLIENTS: u64 = 12;

#[test]
fn responses_are_consistent_under_faults() {
    run("independent", Duration::from_secs(18));
}

#[test]
#[ignore = "takes 5 minutes"]
fn responses_are_consistent_in_a_long_run_under_faults() {
    run("independent-long", Duration::from_secs(290));
}

/// `INDEPENDENT_SEED`, or a new seed.
fn seed() -> u64 {
    let any = || std::time::UNIX_EPOCH.elapsed().map_or(0, |now| u64::from(now.subsec_micros()));
    let seed = std::env::var("INDEPENDENT_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(any);
    println!("INDEPENDENT_SEED={seed}");
    seed
}

/// Runs clients and faults against a cluster for `time`, and checks the history.
fn run(test: &str, time: Duration) {
    let seed = seed();
    let mut nodes = ProxiedCluster::start(test);
    let (ports, clock) = (nodes.ports(), Instant::now());
    let client = |number: u64, name: String| Client::new(name, clock, Rng::new(seed, number), random::keys(), &ports);
    let (mut history, (faults, backups)) = thread::scope(|scope| {
        let clients: Vec<_> = (1..=CLIENTS)
            .map(|number| {
                let mut client = client(number, number.to_string());
                scope.spawn(move || {
                    while clock.elapsed() < time {
                        client.step();
                    }
                    client.history
                })
            })
            .collect();
        let faults = faults::inject_faults(&mut nodes, &mut Rng::new(seed, 0), clock, time);
        let histories = clients.into_iter().flat_map(|client| client.join().expect("it does not panic"));
        (histories.collect::<Vec<_>>(), faults)
    });
    println!("{}", faults.join("\n"));

    let mut last = client(CLIENTS + 1, "last".to_owned());
    read_everywhere(&nodes, &mut last);
    history.extend(last.history);
    println!("{} backups", backups.len());
    for backup in backups {
        let restored = |ports: &[u16]| {
            Client::new("restored".to_owned(), clock, Rng::new(seed, CLIENTS + 2), random::keys(), ports)
        };
        history.extend(backup.restore_and_read(&nodes.directory, restored));
    }

    let summary = check::check(&history).unwrap_or_else(|violation| panic!("INDEPENDENT_SEED={seed}: {violation}"));
    println!("{} requests: {summary:?}", history.len());
    // Otherwise the run is vacuous.
    assert!(summary.revisions > 100 && summary.views > 500, "{summary:?}");
}

/// All members converge: each soon has locally what a linearizable read sees.
fn read_everywhere(nodes: &ProxiedCluster, client: &mut Client) {
    let reached = |client: &Client| client.history.last().and_then(|one| Some(one.view.as_ref()?.revision));
    for node in nodes.running() {
        let linearizable = eventually("a linearizable listing", DEADLINE, || {
            client.list(node, &Vec::new(), None, false);
            reached(client).ok_or_else(|| "it failed".to_owned())
        });
        for member in nodes.running() {
            eventually("a member has what the others have", DEADLINE, || {
                client.list(member, &Vec::new(), None, true);
                let own = reached(client);
                if own >= Some(linearizable) { Ok(()) } else { Err(format!("{own:?} and not {linearizable}")) }
            });
        }
    }
}
