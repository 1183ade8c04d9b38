//! The bounds of a range of keys.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

/// Whether no key can lie between the bounds. Ordered maps panic when asked for some such ranges.
pub(super) fn is_empty(from: Bound<&[u8]>, to: Bound<&[u8]>) -> bool {
    match (from, to) {
        (Included(from), Included(to)) => from > to,
        (Included(from) | Excluded(from), Included(to) | Excluded(to)) => from >= to,
        _ => false,
    }
}

pub(super) fn key_of(bound: Bound<&[u8]>) -> Option<&[u8]> {
    match bound {
        Included(key) | Excluded(key) => Some(key),
        Unbounded => None,
    }
}
