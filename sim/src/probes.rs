//! The probes of `quorate_core::tuning` that a long sweep must hit.

use std::collections::BTreeSet;

use model::coverage::PROBE;
use quorate_sim::run::Stats;

use crate::{knobs, workload};

/// The names in the calls of `probe!`, one on each line, from `build.rs`.
const MARKED: &str = include_str!(concat!(env!("OUT_DIR"), "/probes.txt"));

/// The probes of the production code, and the rare situations that the rules count.
pub fn all() -> Vec<&'static str> {
    let rare = workload::goals().into_iter().filter(|(_, least)| *least == PROBE).map(|(name, _)| name);
    of_production().into_iter().chain(rare).collect()
}

/// The marked branches, and both sides of every knob.
fn of_production() -> Vec<&'static str> {
    MARKED.lines().chain(knobs::of_production().into_iter().flat_map(|knob| knob.probes)).collect()
}

/// The probes that no run has hit.
pub fn missed(stats: &Stats) -> Vec<&'static str> {
    let hit: BTreeSet<_> = stats.reached.iter().filter(|(_, runs)| **runs > 0).map(|(name, _)| *name).collect();
    all().into_iter().filter(|probe| !hit.contains(probe)).collect()
}

/// How many runs have hit each probe, the rarest first.
pub fn table(stats: &Stats) -> String {
    let mut rows = quorate_sim::coverage::rare(stats);
    rows.extend(all().into_iter().map(|probe| (stats.reached.get(probe).copied().unwrap_or(0), probe)));
    rows.sort_unstable();
    rows.into_iter().map(|(runs, probe)| format!("{runs:>7}  {probe}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_probes_have_an_area_and_are_unique() {
        assert_eq!(of_production().into_iter().find(|probe| !probe.contains(": ")), None);
        let mut seen = BTreeSet::new();
        let repeated: Vec<_> = all().into_iter().filter(|probe| !seen.insert(*probe)).collect();
        assert!(repeated.is_empty(), "one hit would count for several branches: {repeated:?}");
    }

    #[test]
    fn probe_without_a_hit_is_missed() {
        let marked = MARKED.lines().next().expect("the production code has probes");
        let [_, beyond] = knobs::of_production()[0].probes;
        let mut stats = Stats { reached: all().into_iter().map(|probe| (probe, 1)).collect(), ..Stats::default() };
        assert!(missed(&stats).is_empty());
        stats.reached.remove(marked);
        stats.reached.insert(beyond, 0);
        assert_eq!(missed(&stats), [marked, beyond]);
    }
}
