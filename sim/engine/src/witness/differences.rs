//! Names the keys in which replicas differ. The oracles compare only hashes, so a run that is recorded keeps the pairs, too.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::long_text::{brief, shorten};

/// The kind of the event that has the first difference of a run: sentences, one in each line.
pub(crate) const REPLICAS_DIFFER: &str = "replicas differ";

/// At most this many keys are named.
const KEYS_MAX: usize = 8;
/// Longer keys and values are shortened.
const CHARS_MAX: usize = 80;
/// Of the bytes with which two values begin alike, so many are shown.
const ALIKE_BYTES_MAX: usize = 24;

/// Keys and their values; `None` for a key that was deleted.
pub(crate) type Pairs = BTreeMap<Bytes, Option<Bytes>>;

/// What some [`Pairs`] are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sight {
    /// What one entry changed.
    Changes,
    /// The whole state after an entry.
    State,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Differences {
    /// The first node that was seen at an index, and its pairs.
    first: BTreeMap<(Sight, u64), (u32, Pairs)>,
    is_found: bool,
    news: Option<String>,
}

impl Differences {
    /// Compares the pairs of a node with those that were seen at this index before.
    pub(super) fn observe(&mut self, sight: Sight, index: u64, node: u32, pairs: Pairs) {
        match self.first.entry((sight, index)) {
            _ if self.is_found => {}
            Entry::Vacant(entry) => _ = entry.insert((node, pairs)),
            Entry::Occupied(entry) if entry.get().1 == pairs => {}
            Entry::Occupied(entry) => {
                self.news = Some(in_words(sight, index, entry.get(), &(node, pairs)));
                self.is_found = true;
            }
        }
    }

    /// The first difference, once.
    pub(super) fn take_news(&mut self) -> Option<String> {
        self.news.take()
    }
}

fn in_words(sight: Sight, index: u64, (a, of_a): &(u32, Pairs), (b, of_b): &(u32, Pairs)) -> String {
    let keys: BTreeSet<&Bytes> =
        of_a.keys().chain(of_b.keys()).filter(|key| of_a.get(*key) != of_b.get(*key)).collect();
    let count = if keys.len() == 1 { "1 key".to_owned() } else { format!("{} keys", keys.len()) };
    // A node applies an entry again after a restart.
    let (a, b) = (format!("n{a}"), if a == b { format!("n{b} later") } else { format!("n{b}") });
    let mut lines = vec![match sight {
        Sight::Changes => format!("The entry at index {index} changed {count} differently at {a} and at {b}."),
        Sight::State => format!("After index {index} the states of {a} and of {b} differ in {count}."),
    }];
    for key in keys.iter().take(KEYS_MAX) {
        let [one, other] = [of_a, of_b].map(|pairs| pairs.get(*key));
        let alike = match (one, other) {
            (Some(Some(one)), Some(Some(other))) => one.iter().zip(other).take_while(|(x, y)| x == y).count(),
            _ => 0,
        };
        let from = alike.saturating_sub(ALIKE_BYTES_MAX);
        let [one, other] = [one, other].map(|value| match (sight, value) {
            (Sight::Changes, Some(Some(value))) => format!("wrote {}", quoted(value, from)),
            (Sight::Changes, Some(None)) => "deleted it".to_owned(),
            (Sight::Changes, None) => "did not change it".to_owned(),
            (Sight::State, Some(Some(value))) => format!("has {}", quoted(value, from)),
            (Sight::State, _) => "does not have it".to_owned(),
        });
        lines.push(format!("Key {}: {a} {one}; {b} {other}.", quoted(key, 0)));
    }
    lines.extend((keys.len() > KEYS_MAX).then(|| format!("The other {} are not shown.", keys.len() - KEYS_MAX)));
    lines.join("\n")
}

/// The bytes behind the first `from`, on one line.
fn quoted(bytes: &[u8], from: usize) -> String {
    let text = bytes[from..].escape_ascii().to_string().replace("\\\"", "\"");
    format!("“{}{}”", if from == 0 { "" } else { "…" }, shorten(&brief(&text), CHARS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(all: &[(&str, Option<&str>)]) -> Pairs {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        all.iter().map(|(key, value)| (bytes(key), value.map(bytes))).collect()
    }

    #[test]
    fn the_first_difference_is_told_once_with_its_keys() {
        let mut differences = Differences::default();
        let first = pairs(&[("a", Some("1")), ("b\n", None), ("same", Some("0"))]);
        differences.observe(Sight::Changes, 7, 1, first.clone());
        differences.observe(Sight::Changes, 7, 2, first);
        differences.observe(Sight::State, 7, 2, Pairs::new());
        assert_eq!(differences.take_news(), None);
        differences.observe(Sight::Changes, 7, 3, pairs(&[("a", Some("2")), ("same", Some("0"))]));
        let text = "The entry at index 7 changed 2 keys differently at n1 and at n3.\n\
                    Key “a”: n1 wrote “1”; n3 wrote “2”.\n\
                    Key “b\\n”: n1 deleted it; n3 did not change it.";
        assert_eq!(differences.take_news().as_deref(), Some(text));
        differences.observe(Sight::Changes, 7, 4, Pairs::new());
        assert_eq!(differences.take_news(), None);
    }

    #[test]
    fn long_values_are_shown_where_they_differ_and_many_keys_are_counted() {
        let long = |middle: &str| format!("{0}{middle}{0}", "abc".repeat(100));
        let mut many = pairs(&[("a", Some(&long("ONE")))]);
        many.extend((0..9).map(|key| (format!("k{key}").into(), Some(Bytes::new()))));
        let text = in_words(Sight::State, 32, &(1, many), &(1, pairs(&[("a", Some(&long("TWO")))])));
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[0], "After index 32 the states of n1 and of n1 later differ in 10 keys.");
        assert!(lines[1].contains("abcONEabc") && lines[1].contains("abcTWOabc"), "{}", lines[1]);
        assert_eq!(lines[8..], ["Key “k6”: n1 has “”; n1 later does not have it.", "The other 2 are not shown."]);
    }
}
