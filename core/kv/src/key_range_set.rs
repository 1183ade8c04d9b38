//! A set of keys, stored as disjoint ranges.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

use crate::KeyRange;

/// Ranges indexed by their first keys, with a gap between any two.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyRangeSet(BTreeMap<Bytes, RangeEnd>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RangeEnd {
    Before(Bytes),
    Open,
}

impl KeyRangeSet {
    /// Adds a range, and returns those parts of it that were not in the set.
    pub(crate) fn insert(&mut self, range: &KeyRange) -> Vec<KeyRange> {
        let mut first = range.first().clone();
        let mut end = RangeEnd::of(range);
        let mut added = Vec::new();
        // The keys of `range` before this point are in the set or in `added`.
        let mut known = RangeEnd::Before(first.clone());
        if let Some((earlier, earlier_end)) = self.last_from(&first).filter(|(_, earlier_end)| **earlier_end >= known) {
            first = earlier.clone();
            known = earlier_end.clone();
        }
        while let Some(next) =
            self.0.range::<Bytes, _>((Excluded(&first), Unbounded)).next().map(|(next, _)| next.clone())
            && RangeEnd::Before(next.clone()) <= end
        {
            added.extend(known.until(&RangeEnd::Before(next.clone())));
            known = self.0.remove(&next).expect("it was just found");
        }
        added.extend(known.until(&end));
        end = end.max(known);
        self.0.insert(first, end);
        added
    }

    /// The end of the range that contains this key.
    pub(crate) fn end_of(&self, key: &Bytes) -> Option<&RangeEnd> {
        self.last_from(key).map(|(_, end)| end).filter(|end| RangeEnd::Before(key.clone()) < **end)
    }

    /// The last range that begins at this key or before it.
    fn last_from(&self, key: &Bytes) -> Option<(&Bytes, &RangeEnd)> {
        self.0.range::<Bytes, _>((Unbounded, Included(key))).next_back()
    }
}

impl FromIterator<KeyRange> for KeyRangeSet {
    fn from_iter<I: IntoIterator<Item = KeyRange>>(ranges: I) -> Self {
        let mut set = Self::default();
        for range in ranges {
            set.insert(&range);
        }
        set
    }
}

impl RangeEnd {
    /// An empty range counts as its first key.
    pub(crate) fn of(range: &KeyRange) -> Self {
        match range {
            KeyRange::From(_) => Self::Open,
            KeyRange::Between(first, end) if first < end => Self::Before(end.clone()),
            KeyRange::Key(key) | KeyRange::Between(key, _) => Self::Before([&key[..], &[0]].concat().into()),
        }
    }

    /// The keys from here to a later end.
    fn until(&self, end: &Self) -> Option<KeyRange> {
        match (self, end) {
            (Self::Before(first), Self::Open) => Some(KeyRange::From(first.clone())),
            (Self::Before(first), Self::Before(end)) if first < end => {
                Some(KeyRange::Between(first.clone(), end.clone()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    fn key_range() -> impl Strategy<Value = KeyRange> {
        let key = |byte: u8| Bytes::from(vec![byte]);
        prop_oneof![
            (0..12_u8).prop_map(move |one| KeyRange::Key(key(one))),
            (8..12_u8).prop_map(move |first| KeyRange::From(key(first))),
            (0..12_u8, 1..5_u8).prop_map(move |(first, len)| KeyRange::Between(key(first), key(first + len))),
        ]
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(0), failure_persistence: None, ..Config::default() })]

        #[test]
        fn a_set_covers_its_ranges_and_reports_each_new_key_once(ranges in vec(key_range(), 0..8)) {
            let mut set = KeyRangeSet::default();
            let added: Vec<_> = ranges.iter().flat_map(|range| set.insert(range)).collect();
            for key in (0..18).flat_map(|byte| [vec![byte], vec![byte, 0], vec![byte, 1]]).map(Bytes::from) {
                let is_in = ranges.iter().any(|range| range.contains(&key));
                prop_assert_eq!(added.iter().filter(|range| range.contains(&key)).count(), usize::from(is_in));
                prop_assert_eq!(set.end_of(&key).is_some(), is_in);
            }
            prop_assert!(ranges.iter().all(|range| set.end_of(range.first()) >= Some(&RangeEnd::of(range))));
        }
    }
}
