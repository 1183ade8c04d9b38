//! Rolling upgrade from an earlier release, and downgrade, while clients write.
//!
//! `E2E_RELEASES` names a directory with the binaries `quorate-COMMIT`. The steps `upgrade` and `old-upgrade` of
//! `.ci/run` build one, and run the tests whose names begin with `from_COMMIT`. `COMMIT` has seven digits.

mod application;
mod state;

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use e2e::kv::{self, KvOutcome};
use e2e::{Cluster, DEADLINE, Random, Signal, eventually, pause};
use quorate_core::{FEATURE_LEVEL, StateMachine};
use quorate_kv::Kv;

const WRITERS: u64 = 4;
/// The longest acceptable time between two successful writes: a leader change on a busy machine.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// What a binary supports: the state machine version and the feature level.
type BinaryVersion = (u32, u32);

/// A command that runs the binary of a release.
fn release(commit: &str) -> Command {
    let releases = std::env::var_os("E2E_RELEASES").expect("E2E_RELEASES names the directory of earlier binaries");
    Command::new(Path::new(&releases).join(format!("quorate-{commit}")))
}

/// Starts three nodes of a release, and waits for their leader.
fn cluster_of_release(test: &str, commit: &str) -> Cluster {
    let mut cluster = Cluster::new(test, 3);
    for index in 0..3 {
        let mut binary = release(commit);
        cluster.add_flags(&mut binary, index);
        cluster.nodes[index].start(binary);
    }
    cluster.wait_leader();
    cluster
}

fn current() -> BinaryVersion {
    (Kv.version(), FEATURE_LEVEL)
}

/// A client's statistics for its own counter key, which no other client writes.
#[derive(Clone, Copy, Debug, Default)]
struct WriterStats {
    /// Acknowledged writes.
    done: u64,
    /// Writes with an unknown outcome.
    unknown: u64,
    /// The value of the last acknowledged write.
    last: u64,
    /// The longest time between two acknowledged writes.
    pause: Duration,
}

/// Increments a counter through random nodes until the test ends.
fn count_up(ports: &[u16], number: u64, is_done: &AtomicBool) -> WriterStats {
    let mut clients: Vec<_> = ports.iter().map(|port| kv::Client::new(*port, Duration::from_secs(10))).collect();
    let mut random = Random::new(number);
    let mut stats = WriterStats::default();
    let mut succeeded = Instant::now();
    for value in 1.. {
        if is_done.load(Ordering::Relaxed) {
            break;
        }
        let at = random.below(clients.len());
        match clients[at].put(&format!("counter-{number}"), &value.to_string()) {
            KvOutcome::Done(_) => {
                stats.done += 1;
                stats.last = value;
                stats.pause = stats.pause.max(succeeded.elapsed());
                succeeded = Instant::now();
            }
            KvOutcome::NotApplied(_) => pause(Duration::from_millis(5)),
            KvOutcome::Unknown(_) => stats.unknown += 1,
        }
    }
    stats
}

/// Gracefully restarts a node with another binary. If the version changes, waits until the cluster has recorded it.
fn replace(cluster: &mut Cluster, index: usize, mut binary: Command, changed: Option<BinaryVersion>) {
    let status = cluster.nodes[index].stop(Signal::TERM);
    assert!(status.success(), "n{} ended with {status}", index + 1);
    cluster.add_flags(&mut binary, index);
    cluster.nodes[index].start(binary);
    cluster.nodes[index].wait_ready();
    let Some((version, level)) = changed else { return };
    let known = format!("version {version} of the state machine, and feature level {level}");
    eventually(&format!("the cluster knows what n{} knows", index + 1), DEADLINE, || {
        let log = std::fs::read_to_string(&cluster.nodes[index].log).expect("it logged");
        let logged = log.lines().rev().find(|line| line.contains("the cluster now knows that this node has version"));
        let is_expected = logged.is_some_and(|line| line.contains(&known));
        if is_expected { Ok(()) } else { Err(format!("{logged:?}")) }
    });
}

/// Stops the writers, even if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "needs the binary of that release: .ci/run upgrade builds it"]
fn from_dd2b5f4_rolling_upgrade_and_downgrade_under_load() {
    upgrade_and_downgrade("dd2b5f4", (8, 4));
}

/// The cluster has users, and its peer port has neither TLS nor a token.
#[test]
#[ignore = "needs the binary of that release: .ci/run upgrade builds it"]
fn from_dd2b5f4_rolling_upgrade_keeps_history_leases_and_users() {
    state::survives_upgrade("dd2b5f4", (8, 4));
}

#[test]
#[ignore = "needs the binary of that release: .ci/run old-upgrade builds it"]
fn from_3feb572_rolling_upgrade_and_downgrade_under_load() {
    upgrade_and_downgrade("3feb572", (6, 4));
}

#[test]
#[ignore = "needs the binary of that release: .ci/run old-upgrade builds it"]
fn from_3feb572_rolling_upgrade_keeps_history_leases_and_users() {
    state::survives_upgrade("3feb572", (6, 4));
}

#[test]
#[ignore = "needs the binary of that release: .ci/run old-upgrade builds it"]
fn from_0780322_rolling_upgrade_and_downgrade_under_load() {
    upgrade_and_downgrade("0780322", (3, 3));
}

#[test]
#[ignore = "needs the binary of that release: .ci/run old-upgrade builds it"]
fn from_0701011_rolling_upgrade_and_downgrade_under_load() {
    upgrade_and_downgrade("0701011", (0, 2));
}

fn upgrade_and_downgrade(commit: &str, old: BinaryVersion) {
    let earlier = || release(commit);
    let mut cluster = cluster_of_release("upgrade", commit);
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.api_port).collect();
    let is_done = AtomicBool::new(false);
    let stats: Vec<WriterStats> = thread::scope(|scope| {
        let ports = &ports;
        let is_done = &is_done;
        let writers: Vec<_> =
            (0..WRITERS).map(|number| scope.spawn(move || count_up(ports, number, is_done))).collect();
        let stop_guard = StopOnDrop(is_done);
        let mut replace = |indexes: &[usize], is_new: bool| {
            for index in indexes {
                let (binary, known) = if is_new { (e2e::quorate(), current()) } else { (earlier(), old) };
                replace(&mut cluster, *index, binary, (old != current()).then_some(known));
            }
        };
        // Upgrade two of three, and downgrade: while one node runs the old binary, the cluster writes no new format.
        replace(&[0, 1], true);
        replace(&[1, 0], false);
        replace(&[2, 0, 1], true);
        if old == current() {
            // The new binary writes no new format, so all nodes can be downgraded.
            replace(&[2, 0, 1], false);
            replace(&[0, 1, 2], true);
        }
        pause(Duration::from_secs(1));
        drop(stop_guard);
        writers.into_iter().map(|writer| writer.join().expect("a writer does not panic")).collect()
    });
    println!("{stats:?}");
    for via in 0..3 {
        let found = cluster.list(via).found;
        for (number, stats) in stats.iter().enumerate() {
            let item = found.iter().find(|item| item.key == format!("counter-{number}")).expect("it was written");
            let value: u64 = item.value.parse().expect("a number");
            assert!(stats.done > 100 && stats.pause < PAUSE_MAX, "{stats:?}");
            assert!(value >= stats.last, "{item:?} is older than what was acknowledged: {stats:?}");
            let applied = stats.done..=stats.done + stats.unknown;
            assert!(applied.contains(&item.version), "{item:?} was written as often as {stats:?}");
        }
    }
    if old == current() {
        return;
    }
    // All members now run the new binary, and the cluster version rises once they have exchanged their versions.
    eventually("the old binary does not start", DEADLINE, || {
        cluster.nodes[0].stop(Signal::TERM);
        let mut binary = earlier();
        cluster.add_flags(&mut binary, 0);
        cluster.nodes[0].start(binary);
        for _ in 0..50 {
            if cluster.nodes[0].process().exit_status().is_some() {
                let log = cluster.nodes[0].process().log();
                let end = log.lines().last().unwrap_or_default();
                // The message depends on whether the node has converted its store yet, and on the release.
                let causes = [
                    "newer program",
                    "newer version",
                    "newer binary",
                    "format version 2, which this program does not know; upgrade this node",
                ];
                assert!(!cluster.nodes[0].wait_exit().success() && causes.iter().any(|it| end.contains(it)), "{end}");
                return Ok(());
            }
            pause(Duration::from_millis(100));
        }
        Err("it runs".to_owned())
    });
    // The old binary has changed nothing.
    cluster.start(0);
    cluster.nodes[0].wait_ready();
}

#[test]
#[ignore = "needs the binary of that release: .ci/run old-upgrade builds it"]
fn from_0701011_old_node_tolerates_status_queries() {
    let mut earlier = release("0701011");
    let mut cluster = Cluster::new("upgrade-status", 3);
    earlier.args(["--log-level", "debug"]);
    cluster.add_flags(&mut earlier, 2);
    cluster.nodes[2].start(earlier);
    for index in 0..2 {
        cluster.start(index);
    }
    cluster.wait_leader();
    let is_shown = || match e2e::run_cli(&cluster.nodes[0], "status") {
        (0, screen, _) if screen.contains("older version runs on n3") && screen.contains("Go on with n3") => Ok(()),
        other => Err(format!("{other:?}")),
    };
    eventually("the status names the old version", DEADLINE, is_shown);
    let log = || std::fs::read_to_string(&cluster.nodes[2].log).expect("it logged");
    let before = log().len();
    for _ in 0..5 {
        eventually("the status stays the same", DEADLINE, is_shown);
    }
    let since = log().split_off(before);
    assert!(!since.contains("invalid") && !since.contains("connection closed"), "{since}");
    // The backup is not recorded, since the old binary could not decode the record.
    e2e::cli_ok(&cluster.nodes[0], &format!("backup {}", cluster.directory().path().join("backup").display()));
    eventually("a backup changes nothing", DEADLINE, is_shown);
}
