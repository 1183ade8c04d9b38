//! A second opinion: random clients and faults for a cluster, and a check of every answer, written from the documents alone.
//!
//! ```text
//! clients ── answers ── history ── check
//!    └──── nodes ──── disorder
//! ```
//!
//! It shares no code with the simulator and its rules, and knows nothing of the server's source. So it finds what their
//! authors did not think of. Run it again with the seed of a failure: `INDEPENDENT_SEED=7 cargo test -p e2e independent`.
//! The seed repeats the choices. The timing of real processes differs.

mod answers;
mod backup;
mod broken;
mod check;
mod choice;
mod client;
mod dialects;
mod disorder;
mod forms;
mod found;
mod glimpses;
mod guests;
mod history;
mod http;
mod network;
mod nodes;

use std::thread;
use std::time::{Duration, Instant};

use choice::Choice;
use client::Client;
use e2e::{DEADLINE, eventually};
use nodes::Nodes;

const CLIENTS: u64 = 12;

#[test]
fn every_answer_of_a_cluster_in_disorder_is_true() {
    run("independent", Duration::from_secs(18));
}

#[test]
#[ignore = "takes 5 minutes"]
fn every_answer_of_a_cluster_in_long_disorder_is_true() {
    run("independent-long", Duration::from_secs(290));
}

/// The seed of the failure that is to be repeated, or a new one.
fn seed() -> u64 {
    let any = || std::time::UNIX_EPOCH.elapsed().map_or(0, |now| u64::from(now.subsec_micros()));
    let seed = std::env::var("INDEPENDENT_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(any);
    println!("INDEPENDENT_SEED={seed}");
    seed
}

/// Lets clients and faults loose on a cluster for some time, and checks the history.
fn run(test: &str, time: Duration) {
    let seed = seed();
    let mut nodes = Nodes::start(test);
    let (ports, clock) = (nodes.ports(), Instant::now());
    let client =
        |number: u64, name: String| Client::new(name, clock, Choice::new(seed, number), choice::keys(), &ports);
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
        let faults = disorder::disorder(&mut nodes, &mut Choice::new(seed, 0), clock, time);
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
            Client::new("restored".to_owned(), clock, Choice::new(seed, CLIENTS + 2), choice::keys(), ports)
        };
        history.extend(backup.read(&nodes.directory, restored));
    }

    let summary = check::check(&history).unwrap_or_else(|broken| panic!("INDEPENDENT_SEED={seed}: {broken}"));
    println!("{} requests: {summary:?}", history.len());
    // Otherwise this run has shown nothing.
    assert!(summary.revisions > 100 && summary.views > 500, "{summary:?}");
}

/// In the end every member has the same state: what a linearizable read sees, each of them has itself soon after.
fn read_everywhere(nodes: &Nodes, client: &mut Client) {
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
