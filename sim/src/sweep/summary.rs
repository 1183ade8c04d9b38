//! A sweep's result as text: the statistics, and the failures by property.

use std::collections::BTreeMap;

use quorate_sim::run::Stats;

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

/// The statistics of a sweep as text. `core_s` is the elapsed seconds multiplied by the number of threads.
pub(super) fn stats_text(seeds: u64, stats: &Stats, core_s: f64, jobs: u64) -> String {
    let core_s = core_s.max(1e-9);
    let simulated = stats.simulated_ns as f64 / 1e9;
    let list = |counts: &BTreeMap<&str, u64>| {
        counts.iter().map(|(what, n)| format!("{n} {what}")).collect::<Vec<_>>().join(", ")
    };
    format!(
        "{seeds} seeds in {:.1} s with {jobs} jobs: {:.1} seeds/s, {simulated:.0} simulated s, \
         {:.0} simulated s per core s\noperations: {} acknowledged, {} unknown, {} not applied; {} restarts\nfaults: \
         {}\nreached: {}\ndisks: {}\ncut: {}\nnetwork: {}",
        core_s / jobs as f64,
        seeds as f64 * jobs as f64 / core_s,
        simulated / core_s,
        stats.acknowledged,
        stats.unknown,
        stats.not_applied,
        stats.restarts,
        list(&stats.faults),
        list(&stats.reached),
        list(&stats.disk),
        list(&stats.points),
        list(&stats.net),
    )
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
    fn table_lists_only_the_first_seeds() {
        let text = table(&by_class((0..100).map(|seed| (seed, "p"))), Preset::Mixed);
        assert!(text.contains("100  0 1 2 3 4 "), "{text}");
    }
}
