//! Finds who watches a key. Adding, removing and finding take logarithmic time, whatever the ranges are.

use std::collections::BTreeSet;
use std::ops::Range;

use interavl::IntervalTree;
use quorate::Bytes;
use quorate_kv::Span;

/// See the module.
pub(super) struct Index<W>(IntervalTree<Edge, BTreeSet<W>>);

/// An end of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Key(Bytes, Side),
    Open,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Before,
    After,
}

impl<W> Default for Index<W> {
    fn default() -> Self {
        Self(IntervalTree::default())
    }
}

impl<W: Ord> Index<W> {
    pub(super) fn add(&mut self, span: &Span, who: W) {
        let range = range_of(span);
        match self.0.get_mut(&range) {
            Some(all) => drop(all.insert(who)),
            None => drop(self.0.insert(range, BTreeSet::from([who]))),
        }
    }

    pub(super) fn remove(&mut self, span: &Span, who: &W) {
        let range = range_of(span);
        if self.0.get_mut(&range).is_some_and(|all| all.remove(who) && all.is_empty()) {
            self.0.remove(&range);
        }
    }

    /// Those who watch this very range.
    pub(super) fn exactly(&self, span: &Span) -> impl Iterator<Item = &W> + use<'_, W> {
        self.0.get(&range_of(span)).into_iter().flatten()
    }

    /// Calls `each` for those who watch any of these keys.
    pub(super) fn each(&self, keys: &Span, each: impl FnMut(&W)) {
        self.0.iter_overlaps(&range_of(keys)).flat_map(|(_, all)| all).for_each(each);
    }
}

fn range_of(span: &Span) -> Range<Edge> {
    let before = |key: &Bytes| Edge::Key(key.clone(), Side::Before);
    match span {
        Span::Key(key) => before(key)..Edge::Key(key.clone(), Side::After),
        Span::From(first) => before(first)..Edge::Open,
        Span::Between(first, end) => before(first)..before(first.max(end)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_finds_exactly_the_ranges_that_have_it() {
        let keys = ["", "a", "a\0", "ab", "b", "c"].map(Bytes::from);
        let pairs = keys.iter().flat_map(|first| keys.iter().map(|end| Span::Between(first.clone(), end.clone())));
        let singles =
            keys.iter().flat_map(|key| [Span::Key(key.clone()), Span::Key(key.clone()), Span::From(key.clone())]);
        let spans: Vec<_> = pairs.chain(singles).collect();
        let mut index = Index::default();
        spans.iter().enumerate().for_each(|(who, span)| index.add(span, who));
        for removed in 0..spans.len() {
            for key in &keys {
                let mut found = BTreeSet::new();
                index.each(&Span::Key(key.clone()), |who| assert!(found.insert(*who)));
                assert_eq!(found, (removed..spans.len()).filter(|who| spans[*who].contains(key)).collect(), "{key:?}");
            }
            index.remove(&spans[removed], &removed);
        }
        assert_eq!(index.0.iter().count(), 0);
    }
}
