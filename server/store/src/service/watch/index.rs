//! The index that finds the watchers of a key. Insertion, removal and lookup take logarithmic time.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate::Bytes;
use quorate_kv::KeyRange;

use super::interval_map::IntervalMap;

/// An interval is in the tree only while it has a watcher.
pub(super) struct WatcherIndex<W>(IntervalMap<KeyBound, BTreeSet<W>>);

/// A bound of a key range.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum KeyBound {
    Key(Bytes, BoundSide),
    Open,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum BoundSide {
    Before,
    After,
}

impl<W> Default for WatcherIndex<W> {
    fn default() -> Self {
        Self(IntervalMap::default())
    }
}

impl<W: Ord> WatcherIndex<W> {
    pub(super) fn add(&mut self, key_range: &KeyRange, watcher: W) {
        let range = interval_of(key_range);
        match self.0.get_mut(&range) {
            Some(all) => drop(all.insert(watcher)),
            None => self.0.insert(range, BTreeSet::from([watcher])),
        }
    }

    pub(super) fn remove(&mut self, key_range: &KeyRange, watcher: &W) {
        let range = interval_of(key_range);
        if self.0.get_mut(&range).is_some_and(|all| all.remove(watcher) && all.is_empty()) {
            self.0.remove(&range);
        }
    }

    /// The watchers of exactly this range.
    pub(super) fn exactly(&self, key_range: &KeyRange) -> impl Iterator<Item = &W> + use<'_, W> {
        self.0.get(&interval_of(key_range)).into_iter().flatten()
    }

    /// Calls `each` for the watchers of any of these keys.
    pub(super) fn each(&self, keys: &KeyRange, mut each: impl FnMut(&W)) {
        self.0.each_overlapping(&interval_of(keys), &mut |watchers| {
            for watcher in watchers {
                each(watcher);
            }
        });
    }
}

fn interval_of(key_range: &KeyRange) -> Range<KeyBound> {
    let before = |key: &Bytes| KeyBound::Key(key.clone(), BoundSide::Before);
    match key_range {
        KeyRange::Key(key) => before(key)..KeyBound::Key(key.clone(), BoundSide::After),
        KeyRange::From(first) => before(first)..KeyBound::Open,
        KeyRange::Between(first, end) => before(first)..before(first.max(end)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_finds_exactly_the_ranges_that_contain_the_key() {
        let keys = ["", "a", "a\0", "ab", "b", "c"].map(Bytes::from);
        let pairs = keys.iter().flat_map(|first| keys.iter().map(|end| KeyRange::Between(first.clone(), end.clone())));
        let singles = keys
            .iter()
            .flat_map(|key| [KeyRange::Key(key.clone()), KeyRange::Key(key.clone()), KeyRange::From(key.clone())]);
        let ranges: Vec<_> = pairs.chain(singles).collect();
        let mut index = WatcherIndex::default();
        for (watcher, key_range) in ranges.iter().enumerate() {
            index.add(key_range, watcher);
        }
        for removed in 0..ranges.len() {
            for key in &keys {
                let mut found = BTreeSet::new();
                index.each(&KeyRange::Key(key.clone()), |watcher| assert!(found.insert(*watcher)));
                assert_eq!(
                    found,
                    (removed..ranges.len()).filter(|watcher| ranges[*watcher].contains(key)).collect(),
                    "{key:?}"
                );
            }
            index.remove(&ranges[removed], &removed);
        }
        assert!(index.0.is_empty());
    }
}
