//! Coverage targets of a sweep: a situation that never occurred was not tested.

use std::collections::BTreeMap;

use crate::plan::{fault_classes, mistakes};
use crate::platform::CRASH_POINTS;
use crate::run::Stats;

/// With fewer seeds a sweep is not expected to reach everything.
pub const SEEDS_MIN: u64 = 1_000;
/// With fewer seeds a sweep is not expected to crash at every crash point.
pub const SEEDS_MIN_FOR_POINTS: u64 = 2_000;
/// With fewer seeds a sweep is not expected to hit every probe.
pub const SEEDS_MIN_FOR_PROBES: u64 = 20_000;

/// In place of a minimum: the target is so rare that a sweep would miss any minimum now and then. It must occur once in
/// [`SEEDS_MIN_FOR_PROBES`] seeds.
const PROBE: u64 = 0;

/// Each target, and its minimum count per thousand seeds.
const REACHED: [(&str, u64); 59] = [
    ("healthy quorums that served alone", 90),
    ("minority nodes left unhealed", 12),
    ("minority nodes killed", PROBE),
    ("minority nodes powered off", PROBE),
    ("minority nodes paused", PROBE),
    ("minority nodes isolated", PROBE),
    ("minority nodes that cannot receive", 24),
    ("minority nodes that cannot send", PROBE),
    ("minority nodes behind a firewall", 14),
    ("leaderless nodes that reported not ready", 37),
    ("minority nodes with a slow disk", PROBE),
    ("minority nodes with a full disk", PROBE),
    ("crashes while a snapshot was received or installed", 10),
    ("address changes", 50),
    ("address changes under the same host name", 10),
    ("logs compared at the end", 1_100),
    ("runs with 3 nodes", 300),
    ("runs with 5 nodes", 110),
    ("leaders", 1_500),
    ("snapshots", 1_000),
    ("snapshots installed", 20),
    ("snapshots installed under load", 10),
    ("purges", 500),
    ("nodes that reported a slow follower", 19),
    ("torn tails at boot", PROBE),
    ("torn tails truncated", PROBE),
    ("log truncations", 100),
    ("forwarded writes", 10_000),
    ("nodes that stopped because their disk failed", 200),
    ("restarts after a disk failure", 200),
    ("starts that failed on corruption", 50),
    ("corruptions skipped by the fault model", 50),
    ("temporarily full disks", 50),
    ("full disks without preallocation", PROBE),
    ("nodes that recovered from a full disk", 40),
    ("writes rejected for a full disk", 150),
    ("nodes that stopped on store corruption", 1),
    ("restarts after store corruption", 1),
    ("stores rebuilt", 30),
    ("ends of logs lost", 8),
    ("nodes wiped", 25),
    ("wiped nodes that did not participate", 15),
    ("wiped first nodes without an initial cluster list", PROBE),
    ("operations of clients that crashed", 500),
    ("writes retried by clients", 800),
    ("runs with a quiet second", 250),
    ("clusters bootstrapped by a subset of the initial members", 15),
    ("joint configurations", 300),
    ("machines that joined with an empty disk", 150),
    ("graceful shutdowns", 100),
    ("requested leadership transfers", 40),
    ("leader failures detected immediately", 100),
    ("removed nodes that stopped", PROBE),
    ("machine version upgrades", 500),
    ("runs in memory", 40),
    ("maintenance runs", 20),
    ("slow commands among many writers", PROBE),
    ("in-memory states lost", 100),
    ("ticks", 2_000),
];

/// The targets for disks.
const DISKS: [(&str, u64); 10] = [
    ("operations undone by a kill", 2_000),
    ("torn writes", 20),
    ("unsynced sectors lost", 2_000),
    ("unsynced sectors kept", 1_000),
    ("directory entries lost", 100),
    ("failed syncs", 120),
    ("failed writes", 95),
    ("operations rejected for lack of space", 200),
    ("lost writes", 15),
    ("misdirected writes", PROBE),
];

/// The targets for the network.
const NET: [(&str, u64); 5] = [
    ("connects that hung", 4_000),
    ("failed DNS lookups", 500),
    ("half-open connections", 10_000),
    ("connections stranded", 320),
    ("late bytes of old connections", 10_000),
];

type Counts = BTreeMap<&'static str, u64>;
type Targets = &'static [(&'static str, u64)];

/// Each group of counts, with its targets.
fn counts_and_targets(stats: &Stats) -> [(&Counts, Targets); 3] {
    [(&stats.reached, &REACHED), (&stats.disk, &DISKS), (&stats.net, &NET)]
}

/// The targets that must occur once in [`SEEDS_MIN_FOR_PROBES`] seeds, each with its count.
#[doc(hidden)]
pub fn rare(stats: &Stats) -> Vec<(u64, &'static str)> {
    let mut rare = Vec::new();
    for (counts, targets) in counts_and_targets(stats) {
        let names = targets.iter().filter(|(_, least)| *least == PROBE).map(|(name, _)| *name);
        rare.extend(names.map(|name| (counts.get(name).copied().unwrap_or(0), name)));
    }
    rare
}

/// The targets that a sweep of this many seeds has missed, one line each; empty if there are too few seeds. `own` has
/// the subject's own targets, per thousand seeds. They override a general minimum of the same name.
pub fn missing(seeds: u64, stats: &Stats, own: &[(&str, u64)]) -> Vec<String> {
    let mut missing = Vec::new();
    if seeds < SEEDS_MIN {
        return missing;
    }
    let mut require = |counts: &Counts, what: &str, least: u64| {
        let count = counts.get(what).copied().unwrap_or(0);
        if count < least {
            missing.push(format!("{what}: {count} times, expected at least {least}"));
        }
    };
    let due = |of_a_thousand: u64| of_a_thousand * seeds / 1_000;
    #[allow(deprecated)]
    let own = own.iter().map(|(what, least)| (crate::compat::counters::current_name(what), *least));
    let mut own = BTreeMap::from_iter(own);
    for (counts, general) in counts_and_targets(stats) {
        for (what, least) in general {
            let general = if *least == PROBE { u64::from(seeds >= SEEDS_MIN_FOR_PROBES) } else { due(*least) };
            require(counts, what, own.remove(what).map_or(general, due));
        }
    }
    for (what, least) in own {
        require(&stats.reached, what, due(least));
    }
    for class in fault_classes() {
        require(&stats.faults, class, due(50));
    }
    for class in mistakes() {
        require(&stats.faults, class, due(10));
    }
    if seeds >= SEEDS_MIN_FOR_POINTS {
        for point in &CRASH_POINTS {
            require(&stats.points, point.name, 1);
        }
    }
    require(&BTreeMap::from([("operations of unknown outcome", stats.unknown)]), "operations of unknown outcome", 100);
    missing
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const OWN: [(&str, u64); 1] = [("answers that make one laugh", 3)];

    fn full() -> Stats {
        let all = |names: &mut dyn Iterator<Item = &'static str>| names.map(|name| (name, 1_000_000)).collect();
        Stats {
            unknown: 1_000_000,
            reached: all(&mut REACHED.iter().chain(&OWN).map(|(what, _)| *what)),
            net: all(&mut NET.iter().map(|(what, _)| *what)),
            disk: all(&mut DISKS.iter().map(|(what, _)| *what)),
            faults: all(&mut fault_classes().into_iter().chain(mistakes())),
            points: all(&mut CRASH_POINTS.iter().map(|point| point.name)),
            ..Stats::default()
        }
    }

    #[test]
    fn subject_overrides_general_minimum() {
        let mut stats = full();
        stats.reached.remove("purges");
        stats.net.insert("connections stranded", 6);
        let own = |least| [("purges", 0), ("connections stranded", least)];
        assert_eq!(missing(2_000, &stats, &own(3)), Vec::<String>::new());
        assert_eq!(missing(2_000, &stats, &own(4)), ["connections stranded: 6 times, expected at least 8"]);
    }

    #[test]
    fn released_name_overrides_general_minimum() {
        let mut stats = full();
        stats.reached.remove("log truncations");
        assert_eq!(missing(2_000, &stats, &[("logs that got shorter", 0)]), Vec::<String>::new());
    }

    #[test]
    fn short_sweep_may_miss_a_rare_target() {
        let mut stats = full();
        stats.reached.remove("minority nodes killed");
        assert_eq!(missing(SEEDS_MIN_FOR_PROBES - 1, &stats, &[]), Vec::<String>::new());
    }

    #[test]
    fn unreached_situations_are_reported() {
        assert_eq!(missing(SEEDS_MIN_FOR_PROBES, &full(), &OWN), Vec::<String>::new());
        assert_eq!(missing(SEEDS_MIN - 1, &Stats::default(), &OWN), Vec::<String>::new(), "too few seeds");
        let names = REACHED.iter().chain(&OWN).chain(&DISKS).chain(&NET).map(|(what, _)| *what);
        let names = names.chain(fault_classes()).chain(mistakes()).chain(CRASH_POINTS.iter().map(|point| point.name));
        for name in names {
            let mut stats = full();
            for counts in [&mut stats.reached, &mut stats.disk, &mut stats.net, &mut stats.faults, &mut stats.points] {
                counts.remove(name);
            }
            let missing = missing(SEEDS_MIN_FOR_PROBES, &stats, &OWN);
            assert_matches!(&missing[..], [line] if line.starts_with(&format!("{name}: 0 times")), "{missing:?}");
        }
        let missing = missing(1_000, &Stats { points: BTreeMap::new(), ..full() }, &OWN);
        assert_eq!(missing, Vec::<String>::new(), "points need more seeds");
    }
}
