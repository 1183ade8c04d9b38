//! A member that was down for a long time catches up from a snapshot, while the others continue to write.
//!
//! `cargo test -p e2e-tests --release a_gibibyte -- --ignored --nocapture` uses 1 GiB of data, and prints the
//! nodes' memory usage. `E2E_DATA_MIB` sets another size.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use e2e::kv::KvOutcome;
use e2e::{Cluster, DEADLINE, eventually};

const CLIENTS: u64 = 32;

/// The writes while the member is down. They continue after its restart.
struct Load {
    writes: u64,
    keys: u64,
    value_bytes: usize,
}

impl Load {
    fn key(&self, number: u64) -> String {
        format!("k{:07}", number % self.keys)
    }

    fn value(&self, number: u64) -> String {
        format!("\"{number:>0$}\"", self.value_bytes - 2)
    }

    /// Writes numbers from `next` through the first two nodes until `is_done`. Every write must be acknowledged.
    fn write(&self, cluster: &Cluster, next: &AtomicU64, is_done: &(dyn Fn(u64) -> bool + Sync)) {
        thread::scope(|scope| {
            for client in 0..CLIENTS {
                scope.spawn(move || {
                    let mut kv = cluster.nodes[client as usize % 2].client();
                    loop {
                        let number = next.fetch_add(1, Ordering::Relaxed);
                        if is_done(number) {
                            return;
                        }
                        match kv.put(&self.key(number), &self.value(number)) {
                            KvOutcome::Done(_) => {}
                            failed => panic!("write {number}: {failed:?}"),
                        }
                    }
                });
            }
        });
    }
}

/// The last node misses `load`, restarts, and catches up under load. Returns the highest peak memory of a node, in MiB.
fn miss_and_catch_up(test: &str, flags: &[&str], load: &Load) -> u64 {
    let mut cluster = Cluster::new(test, 3);
    cluster.flags = flags.iter().map(|&flag| flag.to_owned()).collect();
    for index in 0..3 {
        cluster.start(index);
    }
    cluster.wait_leader();
    cluster.put(0, "first", "1");
    cluster.nodes[2].kill();
    cluster.wait_leader();
    let next = AtomicU64::new(0);
    let started = Instant::now();
    load.write(&cluster, &next, &|number| number >= load.writes);
    println!("{} writes in {:.1?}", load.writes, started.elapsed());

    next.store(load.writes, Ordering::Relaxed);
    let caught_up = AtomicBool::new(false);
    cluster.start(2);
    let returned = Instant::now();
    thread::scope(|scope| {
        let others = &cluster;
        let next = &next;
        let caught_up = &caught_up;
        scope.spawn(move || load.write(others, next, &|_| caught_up.load(Ordering::Relaxed)));
        let mut stale = cluster.nodes[2].client();
        // The member has the last number that it missed, or a later one.
        let key = load.key(load.writes - 1);
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            eventually("the member has what it missed", Duration::from_secs(300), || {
                let item = stale.get(&key, true).done()?.found.ok_or("the key is not there")?;
                let number: u64 = item.value.trim_matches('"').trim().parse().expect("a number");
                if number >= load.writes - 1 { Ok(()) } else { Err(format!("it has {number}")) }
            });
        }));
        caught_up.store(true, Ordering::Relaxed);
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
    println!("caught up {:.1?} after its start", returned.elapsed());
    let log = cluster.nodes[2].process().log();
    assert!(log.contains("installed a snapshot"), "the member did not catch up with a snapshot");
    for number in (0..load.keys).step_by(97) {
        let read = |node: usize| {
            let mut client = cluster.nodes[node].client();
            eventually("a read", DEADLINE, || client.get(&load.key(number), false).done()).found
        };
        assert_eq!(read(2), read(0), "the two nodes have different values");
    }
    let peaks = cluster.nodes.iter_mut().map(|node| node.process().peak_mib());
    let peaks: Vec<u64> = peaks.collect();
    println!("most memory: {peaks:?} MiB");
    peaks.into_iter().max().expect("three nodes")
}

#[test]
#[ignore = "writes 100,000 keys"]
fn lagging_member_catches_up_from_a_snapshot_under_load() {
    // The snapshot after 50,000 entries must be durable, and the log truncated, before the member returns. With the
    // default limit of a large host, the first snapshot would come later.
    let load = Load { writes: 100_000, keys: 20_000, value_bytes: 100 };
    miss_and_catch_up("catch-up", &["--memory-limit-mib", "1024"], &load);
}

#[test]
#[ignore = "takes minutes; see the file's documentation"]
fn a_gibibyte_of_data_takes_less_than_400_mib_of_memory() {
    let mib = std::env::var("E2E_DATA_MIB").map_or(1024, |mib| mib.parse().expect("a number"));
    let load = Load { writes: mib << 10, keys: mib << 10, value_bytes: 1024 };
    // The default limit, and with it the size of the caches, depends on the host.
    let peak = miss_and_catch_up("large-data", &["--memory-limit-mib", "1024"], &load);
    assert!(peak < 400, "{peak} MiB");
}
