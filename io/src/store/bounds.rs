//! The bounds of a key range, and the direction of a scan.

use std::cmp::Ordering;
use std::iter;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

pub(super) type KeyBounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// The order of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanDirection {
    Forward,
    Reverse,
}

impl ScanDirection {
    pub(super) fn of<I: DoubleEndedIterator>(self, mut items: I) -> impl Iterator<Item = I::Item> {
        iter::from_fn(move || self.next(&mut items))
    }

    pub(super) fn next<I: DoubleEndedIterator>(self, items: &mut I) -> Option<I::Item> {
        if self == Self::Forward { items.next() } else { items.next_back() }
    }

    pub(super) fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        if self == Self::Forward { a.cmp(b) } else { b.cmp(a) }
    }
}

/// Whether no key can lie between the bounds. Ordered maps panic on some empty ranges.
pub(super) fn is_empty(from: Bound<&[u8]>, to: Bound<&[u8]>) -> bool {
    match (from, to) {
        (Included(from), Included(to)) => from > to,
        (Included(from) | Excluded(from), Included(to) | Excluded(to)) => from >= to,
        _ => false,
    }
}

/// The inclusive start of a range.
pub(super) fn start_of(from: Bound<&[u8]>) -> Vec<u8> {
    match from {
        Included(key) => key.to_vec(),
        Excluded(key) => [key, &[0]].concat(),
        Unbounded => Vec::new(),
    }
}

/// The exclusive end of a range, if it is bounded.
pub(super) fn end_of(to: Bound<&[u8]>) -> Option<Vec<u8>> {
    match to {
        Included(key) => Some([key, &[0]].concat()),
        Excluded(key) => Some(key.to_vec()),
        Unbounded => None,
    }
}

/// Whether all keys between the bounds begin with `prefix`.
pub(super) fn is_within(prefix: &[u8], from: Bound<&[u8]>, to: Bound<&[u8]>) -> bool {
    let after = prefix.iter().rposition(|byte| *byte != 0xff).map(|at| [&prefix[..at], &[prefix[at] + 1]].concat());
    start_of(from).starts_with(prefix) && after.is_none_or(|after| end_of(to).is_some_and(|end| end <= after))
}
