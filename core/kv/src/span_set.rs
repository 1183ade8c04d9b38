//! A set of keys, as ranges.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

use crate::Span;

/// Ranges by their first keys, with a gap between any two.
#[derive(Clone, Debug, Default)]
pub(crate) struct SpanSet(BTreeMap<Bytes, End>);

/// Where a range ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    Before(Bytes),
    Open,
}

impl SpanSet {
    /// Adds a range, and returns those parts of it that were not in the set.
    pub(crate) fn insert(&mut self, span: &Span) -> Vec<Span> {
        let (mut first, mut end, mut added) = (span.first().clone(), End::of(span), Vec::new());
        // The keys of `span` before this are in the set, or in `added`.
        let mut known = End::Before(first.clone());
        if let Some((earlier, earlier_end)) = self.last_from(&first).filter(|(_, earlier_end)| **earlier_end >= known) {
            (first, known) = (earlier.clone(), earlier_end.clone());
        }
        while let Some(next) =
            self.0.range::<Bytes, _>((Excluded(&first), Unbounded)).next().map(|(next, _)| next.clone())
            && End::Before(next.clone()) <= end
        {
            added.extend(known.until(&End::Before(next.clone())));
            known = self.0.remove(&next).expect("it was just found");
        }
        added.extend(known.until(&end));
        end = end.max(known);
        self.0.insert(first, end);
        added
    }

    pub(crate) fn covers(&self, span: &Span) -> bool {
        self.last_from(span.first()).is_some_and(|(_, end)| End::of(span) <= *end)
    }

    /// The end of the range that has this key.
    pub(crate) fn end_of(&self, key: &Bytes) -> Option<&End> {
        self.last_from(key).map(|(_, end)| end).filter(|end| End::Before(key.clone()) < **end)
    }

    /// The last range that begins at this key or before it.
    fn last_from(&self, key: &Bytes) -> Option<(&Bytes, &End)> {
        self.0.range::<Bytes, _>((Unbounded, Included(key))).next_back()
    }
}

impl FromIterator<Span> for SpanSet {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        let mut set = Self::default();
        spans.into_iter().for_each(|span| drop(set.insert(&span)));
        set
    }
}

impl End {
    /// A range without keys counts as its first key.
    fn of(span: &Span) -> Self {
        match span {
            Span::From(_) => Self::Open,
            Span::Between(first, end) if first < end => Self::Before(end.clone()),
            Span::Key(key) | Span::Between(key, _) => Self::Before([&key[..], &[0]].concat().into()),
        }
    }

    /// The keys from here to a later end.
    fn until(&self, end: &Self) -> Option<Span> {
        match (self, end) {
            (Self::Before(first), Self::Open) => Some(Span::From(first.clone())),
            (Self::Before(first), Self::Before(end)) if first < end => Some(Span::Between(first.clone(), end.clone())),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn span() -> impl Strategy<Value = Span> {
        let key = |byte: u8| Bytes::from(vec![byte]);
        prop_oneof![
            (0..12_u8).prop_map(move |one| Span::Key(key(one))),
            (8..12_u8).prop_map(move |first| Span::From(key(first))),
            (0..12_u8, 1..5_u8).prop_map(move |(first, len)| Span::Between(key(first), key(first + len))),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(0), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_set_has_the_keys_of_its_ranges_and_adds_each_once(spans in proptest::collection::vec(span(), 0..8)) {
            let mut set = SpanSet::default();
            let added: Vec<_> = spans.iter().flat_map(|span| set.insert(span)).collect();
            for key in (0..18).flat_map(|byte| [vec![byte], vec![byte, 0], vec![byte, 1]]).map(Bytes::from) {
                let is_in = spans.iter().any(|span| span.contains(&key));
                prop_assert_eq!(added.iter().filter(|span| span.contains(&key)).count(), usize::from(is_in));
                prop_assert_eq!(set.end_of(&key).is_some(), is_in);
                prop_assert_eq!(set.covers(&Span::Key(key)), is_in);
            }
            prop_assert!(spans.iter().all(|span| set.covers(span)));
        }
    }
}
