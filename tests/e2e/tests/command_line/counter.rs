//! Compare-and-set neither loses nor duplicates an increment while nodes are killed.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;

use e2e::{DEADLINE, eventually};

use super::shell::{Shell, three_nodes};

const CLIENTS: usize = 16;
const INCREMENTS: usize = 2;
const KILLS: usize = 3;
/// A client conflicts at most once per increment of another client.
const ATTEMPTS_MAX: usize = CLIENTS * INCREMENTS;
const INCREMENT: &str =
    "now=$(quorate get counter --with-revision) && quorate put counter $((${now#* } + 1)) --if-revision ${now% *}";

#[test]
fn cas_counter_is_exact_while_leaders_are_killed() {
    let mut cluster = three_nodes("cli-counter");
    let sh = Shell::of(&cluster);
    let done = AtomicUsize::new(0);
    sh.ok("quorate put counter 0");
    let client = |sh: Shell| {
        let mut codes =
            (0..ATTEMPTS_MAX).map(|_| sh.run(INCREMENT)).inspect(|run| assert!([0, 21].contains(&run.code), "{run:?}"));
        for _ in 0..INCREMENTS {
            assert!(codes.any(|run| run.code == 0), "more conflicts than increments of others");
            done.fetch_add(1, SeqCst);
        }
    };
    thread::scope(|scope| {
        for number in 0..CLIENTS {
            let client = &client;
            let sh = sh.at(number);
            scope.spawn(move || client(sh));
        }
        for kill in 1..=KILLS {
            let due = kill * CLIENTS * INCREMENTS / (KILLS + 2);
            eventually("the clients make progress", DEADLINE * 4, || match done.load(SeqCst) {
                done if done >= due => Ok(()),
                done => Err(format!("{done} of {due}")),
            });
            let leader = cluster.wait_leader();
            cluster.nodes[leader].kill();
            cluster.start(leader);
        }
    });
    let item: serde_json::Value = serde_json::from_str(&sh.ok("quorate get counter -o json")).expect("JSON");
    assert_eq!(item["value"], CLIENTS * INCREMENTS);
    assert_eq!(item["version"], CLIENTS * INCREMENTS + 1);
}
