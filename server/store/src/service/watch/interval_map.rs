//! An interval tree: an AVL tree of half-open intervals, ordered by their start. Each node has the greatest end in its
//! subtree, so a search skips all subtrees without a result.
//!
//! No crate fits: `interavl` 0.6 visits every interval that starts before the query, `rb-interval-map` 0.1 panics after
//! an interval is inserted twice, and `iset` needs bounds that are `Copy`.

use std::cmp::Ordering::{Equal, Greater, Less};
use std::ops::Range;

/// A value for each of a set of intervals with bounds `B`.
pub(super) struct IntervalMap<B, V>(Subtree<B, V>);

type Subtree<B, V> = Option<Box<Node<B, V>>>;

struct Node<B, V> {
    interval: Range<B>,
    value: V,
    /// The greatest end of this interval and of those below it.
    end_max: B,
    height: u8,
    /// Indexed by [`LEFT`] and [`RIGHT`].
    children: [Subtree<B, V>; 2],
}

const LEFT: usize = 0;
const RIGHT: usize = 1;

impl<B, V> Default for IntervalMap<B, V> {
    fn default() -> Self {
        Self(None)
    }
}

impl<B: Ord + Clone, V> IntervalMap<B, V> {
    pub(super) fn get(&self, interval: &Range<B>) -> Option<&V> {
        let mut node = self.0.as_deref()?;
        while let Some(side) = node.side_of(interval) {
            node = node.children[side].as_deref()?;
        }
        Some(&node.value)
    }

    pub(super) fn get_mut(&mut self, interval: &Range<B>) -> Option<&mut V> {
        let mut node = self.0.as_deref_mut()?;
        while let Some(side) = node.side_of(interval) {
            node = node.children[side].as_deref_mut()?;
        }
        Some(&mut node.value)
    }

    /// Adds an interval, or replaces its value.
    pub(super) fn insert(&mut self, interval: Range<B>, value: V) {
        self.0 = Some(insert(self.0.take(), interval, value));
    }

    pub(super) fn remove(&mut self, interval: &Range<B>) {
        self.0 = remove(self.0.take(), interval);
    }

    /// Calls `each` for the intervals that overlap `query`, in their order. Each result takes logarithmic time.
    pub(super) fn each_overlapping(&self, query: &Range<B>, each: &mut impl FnMut(&V)) {
        each_overlapping(&self.0, query, each);
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

fn each_overlapping<B: Ord, V>(tree: &Subtree<B, V>, query: &Range<B>, each: &mut impl FnMut(&V)) {
    let Some(node) = tree.as_deref().filter(|node| node.end_max > query.start) else { return };
    each_overlapping(&node.children[LEFT], query, each);
    if node.interval.start >= query.end {
        return;
    }
    if node.interval.end > query.start {
        each(&node.value);
    }
    each_overlapping(&node.children[RIGHT], query, each);
}

fn insert<B: Ord + Clone, V>(tree: Subtree<B, V>, interval: Range<B>, value: V) -> Box<Node<B, V>> {
    let Some(mut node) = tree else {
        let end_max = interval.end.clone();
        return Box::new(Node { interval, value, end_max, height: 1, children: [None, None] });
    };
    match node.side_of(&interval) {
        Some(side) => node.children[side] = Some(insert(node.children[side].take(), interval, value)),
        None => node.value = value,
    }
    node.balanced()
}

fn remove<B: Ord + Clone, V>(tree: Subtree<B, V>, interval: &Range<B>) -> Subtree<B, V> {
    let mut node = tree?;
    if let Some(side) = node.side_of(interval) {
        node.children[side] = remove(node.children[side].take(), interval);
        return Some(node.balanced());
    }
    let [left, right] = node.children;
    let Some(right) = right else { return left };
    let (mut successor, right) = split_first(right);
    successor.children = [left, right];
    Some(successor.balanced())
}

/// The node of the first interval, and the rest of the tree.
fn split_first<B: Ord + Clone, V>(mut node: Box<Node<B, V>>) -> (Box<Node<B, V>>, Subtree<B, V>) {
    let Some(left) = node.children[LEFT].take() else {
        let rest = node.children[RIGHT].take();
        return (node, rest);
    };
    let (first, rest) = split_first(left);
    node.children[LEFT] = rest;
    (first, Some(node.balanced()))
}

impl<B: Ord + Clone, V> Node<B, V> {
    /// The child below which an interval belongs; `None` for this node's own.
    fn side_of(&self, interval: &Range<B>) -> Option<usize> {
        match (&interval.start, &interval.end).cmp(&(&self.interval.start, &self.interval.end)) {
            Less => Some(LEFT),
            Equal => None,
            Greater => Some(RIGHT),
        }
    }

    fn height_of(&self, side: usize) -> u8 {
        self.children[side].as_ref().map_or(0, |child| child.height)
    }

    /// Restores the invariants after the height of one child has changed by at most one.
    fn balanced(mut self: Box<Self>) -> Box<Self> {
        let (high, low) = if self.height_of(LEFT) > self.height_of(RIGHT) { (LEFT, RIGHT) } else { (RIGHT, LEFT) };
        if self.height_of(high) - self.height_of(low) < 2 {
            self.update();
            return self;
        }
        if let Some(child) = self.children[high].take_if(|child| child.height_of(low) > child.height_of(high)) {
            self.children[high] = Some(child.rotated(low));
        }
        self.rotated(high)
    }

    /// Makes the child on `side` the root of this subtree.
    fn rotated(mut self: Box<Self>, side: usize) -> Box<Self> {
        let other = LEFT + RIGHT - side;
        let mut root = self.children[side].take().expect("the higher side has a child");
        self.children[side] = root.children[other].take();
        self.update();
        root.children[other] = Some(self);
        root.update();
        root
    }

    fn update(&mut self) {
        self.height = 1 + self.height_of(LEFT).max(self.height_of(RIGHT));
        let ends = self.children.iter().flatten().map(|child| &child.end_max);
        self.end_max = ends.fold(&self.interval.end, Ord::max).clone();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::cmp::Ordering;
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    /// Checks the balance and the heights, and returns the height.
    fn checked_height<B, V>(tree: &Subtree<B, V>) -> u8 {
        let Some(node) = tree else { return 0 };
        let [left, right] = node.children.each_ref().map(checked_height);
        assert!(left.abs_diff(right) < 2);
        assert_eq!(node.height, 1 + left.max(right));
        node.height
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::with_cases(64) })]

        #[test]
        fn map_matches_a_set_and_stays_balanced(steps in vec((any::<bool>(), 0..20_u8, 0..6_u8, 0..25_u8), 0..200)) {
            let mut map = IntervalMap::default();
            let mut model = BTreeSet::new();
            for (inserts, start, len, point) in steps {
                let end = start + len;
                if inserts {
                    map.insert(start..end, (start, end));
                    model.insert((start, end));
                } else {
                    map.remove(&(start..end));
                    model.remove(&(start, end));
                }
                checked_height(&map.0);
                assert_eq!(map.get(&(start..end)), model.get(&(start, end)));
                let mut found = Vec::new();
                map.each_overlapping(&(point..point + 2), &mut |value| found.push(*value));
                let expected = model.iter().copied().filter(|other| other.0 < point + 2 && point < other.1);
                assert_eq!(found, Vec::from_iter(expected));
            }
        }
    }

    /// A bound that counts its comparisons.
    #[derive(Clone, PartialEq, Eq)]
    struct Counted<'a>(u32, &'a Cell<u32>);

    impl Ord for Counted<'_> {
        fn cmp(&self, other: &Self) -> Ordering {
            self.1.set(self.1.get() + 1);
            self.0.cmp(&other.0)
        }
    }

    impl PartialOrd for Counted<'_> {
        fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
            Some(self.cmp(other))
        }
    }

    #[test]
    fn cost_of_a_search_does_not_follow_the_number_of_intervals() {
        let comparisons = Cell::new(0);
        let interval = |number: u32| Counted(2 * number, &comparisons)..Counted(2 * number + 1, &comparisons);
        let mut map = IntervalMap::default();
        for number in 0..10_000 {
            map.insert(interval(number), number);
        }
        for number in [0, 5_000, 9_999] {
            comparisons.set(0);
            let mut found = Vec::new();
            map.each_overlapping(&interval(number), &mut |value| found.push(*value));
            assert_eq!(found, [number]);
            assert!(comparisons.get() < 100, "{} comparisons for interval {number}", comparisons.get());
        }
    }
}
