//! Names the keys in which replicas differ. The oracles compare only hashes, so a recorded run also keeps the pairs.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::abbreviate::{collapse_runs, shorten};

/// The kind of the event that describes a run's first difference, one sentence per line.
pub(crate) const REPLICAS_DIFFER: &str = "replicas differ";

/// At most this many keys are named.
const KEYS_MAX: usize = 8;
/// Longer keys and values are shortened.
const CHARS_MAX: usize = 80;
/// How much of the common prefix of two values is shown.
const PREFIX_BYTES_MAX: usize = 24;

/// Keys and their values; `None` for a key that was deleted.
pub(crate) type KeyValues = BTreeMap<Bytes, Option<Bytes>>;

/// What a set of [`KeyValues`] covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DiffScope {
    /// What one entry changed.
    Changes,
    /// The whole state after an entry.
    State,
}

/// Finds and describes the first difference between replicas.
#[derive(Debug, Default)]
pub(super) struct ReplicaDiff {
    /// The first node that was seen at an index, and its pairs.
    first: BTreeMap<(DiffScope, u64), (u32, KeyValues)>,
    is_found: bool,
    report: Option<String>,
}

impl ReplicaDiff {
    /// Compares the pairs of a node with those that were seen at this index before.
    pub(super) fn observe(&mut self, scope: DiffScope, index: u64, node: u32, pairs: KeyValues) {
        match self.first.entry((scope, index)) {
            _ if self.is_found => {}
            Entry::Vacant(entry) => _ = entry.insert((node, pairs)),
            Entry::Occupied(entry) if entry.get().1 == pairs => {}
            Entry::Occupied(entry) => {
                self.report = Some(describe(scope, index, entry.get(), &(node, pairs)));
                self.is_found = true;
            }
        }
    }

    /// Takes the description of the first difference.
    pub(super) fn take_report(&mut self) -> Option<String> {
        self.report.take()
    }
}

fn describe(scope: DiffScope, index: u64, (a, of_a): &(u32, KeyValues), (b, of_b): &(u32, KeyValues)) -> String {
    let keys: BTreeSet<&Bytes> =
        of_a.keys().chain(of_b.keys()).filter(|key| of_a.get(*key) != of_b.get(*key)).collect();
    let count = if keys.len() == 1 { "1 key".to_owned() } else { format!("{} keys", keys.len()) };
    // A node applies an entry again after a restart.
    let b = if a == b { format!("n{b} later") } else { format!("n{b}") };
    let a = format!("n{a}");
    let mut lines = vec![match scope {
        DiffScope::Changes => format!("The entry at index {index} changed {count} differently at {a} and at {b}."),
        DiffScope::State => format!("After index {index} the states of {a} and of {b} differ in {count}."),
    }];
    for key in keys.iter().take(KEYS_MAX) {
        let [one, other] = [of_a, of_b].map(|pairs| pairs.get(*key));
        let common = match (one, other) {
            (Some(Some(one)), Some(Some(other))) => one.iter().zip(other).take_while(|(x, y)| x == y).count(),
            _ => 0,
        };
        let from = common.saturating_sub(PREFIX_BYTES_MAX);
        let [one, other] = [one, other].map(|value| match (scope, value) {
            (DiffScope::Changes, Some(Some(value))) => format!("wrote {}", quoted(value, from)),
            (DiffScope::Changes, Some(None)) => "deleted it".to_owned(),
            (DiffScope::Changes, None) => "did not change it".to_owned(),
            (DiffScope::State, Some(Some(value))) => format!("has {}", quoted(value, from)),
            (DiffScope::State, _) => "does not have it".to_owned(),
        });
        lines.push(format!("Key {}: {a} {one}; {b} {other}.", quoted(key, 0)));
    }
    lines.extend((keys.len() > KEYS_MAX).then(|| format!("The other {} are not shown.", keys.len() - KEYS_MAX)));
    lines.join("\n")
}

/// The bytes after the first `from`, on one line.
fn quoted(bytes: &[u8], from: usize) -> String {
    let text = bytes[from..].escape_ascii().to_string().replace("\\\"", "\"");
    format!("“{}{}”", if from == 0 { "" } else { "…" }, shorten(&collapse_runs(&text), CHARS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(all: &[(&str, Option<&str>)]) -> KeyValues {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        all.iter().map(|(key, value)| (bytes(key), value.map(bytes))).collect()
    }

    #[test]
    fn first_difference_is_reported_once_with_its_keys() {
        let mut differences = ReplicaDiff::default();
        let first = pairs(&[("a", Some("1")), ("b\n", None), ("same", Some("0"))]);
        differences.observe(DiffScope::Changes, 7, 1, first.clone());
        differences.observe(DiffScope::Changes, 7, 2, first);
        differences.observe(DiffScope::State, 7, 2, KeyValues::new());
        assert_eq!(differences.take_report(), None);
        differences.observe(DiffScope::Changes, 7, 3, pairs(&[("a", Some("2")), ("same", Some("0"))]));
        let text = "The entry at index 7 changed 2 keys differently at n1 and at n3.\n\
                    Key “a”: n1 wrote “1”; n3 wrote “2”.\n\
                    Key “b\\n”: n1 deleted it; n3 did not change it.";
        assert_eq!(differences.take_report().as_deref(), Some(text));
        differences.observe(DiffScope::Changes, 7, 4, KeyValues::new());
        assert_eq!(differences.take_report(), None);
    }

    #[test]
    fn long_values_are_shown_where_they_differ_and_many_keys_are_counted() {
        let long = |middle: &str| format!("{0}{middle}{0}", "abc".repeat(100));
        let mut many = pairs(&[("a", Some(&long("ONE")))]);
        many.extend((0..9).map(|key| (format!("k{key}").into(), Some(Bytes::new()))));
        let text = describe(DiffScope::State, 32, &(1, many), &(1, pairs(&[("a", Some(&long("TWO")))])));
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[0], "After index 32 the states of n1 and of n1 later differ in 10 keys.");
        assert!(lines[1].contains("abcONEabc") && lines[1].contains("abcTWOabc"), "{}", lines[1]);
        assert_eq!(lines[8..], ["Key “k6”: n1 has “”; n1 later does not have it.", "The other 2 are not shown."]);
    }
}
