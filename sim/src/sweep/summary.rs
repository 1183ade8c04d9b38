//! A sweep's result as text: the statistics, and the failures by property.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_sim::run::Stats;

use crate::probes;
use crate::replay::binary;
use crate::workload::Preset;

/// How many seeds of each class are printed.
const FIRST_SEEDS: usize = 5;

/// All runs that violated one property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureClass {
    /// The property.
    pub property: String,
    /// Their seeds, in order.
    pub seeds: Vec<u64>,
}

/// Failures by property, the most frequent first.
pub fn by_class<'a>(failures: impl IntoIterator<Item = (u64, &'a str)>) -> Vec<FailureClass> {
    let mut classes = BTreeMap::<&str, Vec<u64>>::new();
    for (seed, property) in failures {
        classes.entry(property).or_default().push(seed);
    }
    let mut classes: Vec<FailureClass> = classes
        .into_iter()
        .map(|(property, mut seeds)| {
            seeds.sort_unstable();
            FailureClass { property: property.to_owned(), seeds }
        })
        .collect();
    // The sort is stable: classes of equal size stay ordered by name.
    classes.sort_by_key(|class| std::cmp::Reverse(class.seeds.len()));
    classes
}

/// The classes as a table, with the command that explains the first seed of each.
pub fn table(classes: &[FailureClass], api: Preset) -> String {
    let longest = classes.iter().map(|class| class.property.chars().count()).max().unwrap_or(0);
    let wide = longest.max("violated property".len());
    let mut text = format!("{:<wide$}  {:>5}  {:<32}  explain\n", "violated property", "seeds", "the first");
    for FailureClass { property, seeds } in classes {
        let first = seeds.iter().take(FIRST_SEEDS).map(u64::to_string).collect::<Vec<_>>().join(" ");
        let again = seeds.first().map_or(0, |seed| *seed);
        let count = seeds.len();
        text += &format!("{property:<wide$}  {count:>5}  {first:<32}  {} explain {again}{}\n", binary(), api.flag());
    }
    text
}

/// The rate and the statistics of a sweep as text.
pub(super) fn sweep_text(seeds: u64, stats: &Stats, cpu: Duration) -> String {
    let cpu_s = cpu.as_secs_f64().max(1e-9);
    let simulated_s = stats.simulated_ns as f64 / 1e9;
    format!(
        "{seeds} seeds in {cpu_s:.1} s of CPU time: {:.1} seeds and {:.0} simulated s per CPU s\n{}",
        seeds as f64 / cpu_s,
        simulated_s / cpu_s,
        stats_text(stats),
    )
}

/// The statistics of one run or many as text, without the names of the probes.
pub fn stats_text(stats: &Stats) -> String {
    let probes = probes::all().len();
    format!("{stats}\nprobes: {} of {probes} hit", probes - probes::missed(stats).len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_grouped_by_property_the_most_frequent_first() {
        let classes = by_class([(9, "b"), (3, "a"), (1, "b"), (4, "c")]);
        let as_pairs: Vec<_> = classes.iter().map(|c| (c.property.as_str(), c.seeds.as_slice())).collect();
        assert_eq!(as_pairs, [("b", &[1, 9][..]), ("a", &[3]), ("c", &[4])]);
        let text = table(&classes, Preset::Mixed);
        assert_eq!(text.lines().count(), 4);
        let line = text.lines().nth(1).expect("b's");
        assert!(line.starts_with("b ") && line.contains("  1 9 ") && line.ends_with("-- explain 1"), "{line}");
    }

    #[test]
    fn rate_is_in_cpu_time() {
        let stats = Stats { simulated_ns: 600_000_000_000, ..Stats::default() };
        let text = sweep_text(30, &stats, Duration::from_secs(10));
        assert!(text.starts_with("30 seeds in 10.0 s of CPU time: 3.0 seeds and 60 simulated s per CPU s\n"), "{text}");
    }

    #[test]
    fn table_lists_only_the_first_seeds() {
        let text = table(&by_class((0..100).map(|seed| (seed, "p"))), Preset::Mixed);
        assert!(text.contains("100  0 1 2 3 4 "), "{text}");
    }
}
