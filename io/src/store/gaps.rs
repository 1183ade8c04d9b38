//! The intervals without keys that are expensive to search.
//!
//! redb keeps a large value in a leaf of its own, reads a leaf whole, and does not cache one of several megabytes. So each search for an absent key
//! next to such a value reads the value from the file. A view remembers the interval in which that happened, and does not search it again.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Included};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::bounds::{is_empty, key_of};
use crate::jobs::lock;

/// A page of this size is large. It holds a value of more than half as much.
pub(super) const LARGE_BYTES: usize = 128 << 10;
const GAPS_MAX: usize = 256;

/// The keys strictly between two neighbouring keys of a view. `None` is the start or the end of all keys.
#[derive(Clone, Debug)]
pub(super) struct Gap {
    pub(super) after: Option<Bytes>,
    pub(super) before: Option<Bytes>,
}

/// The known gaps of one view.
#[derive(Default)]
pub(super) struct Gaps {
    /// Spares most views the lock.
    has_any: AtomicBool,
    /// `before` by `after`.
    known: Mutex<BTreeMap<Option<Bytes>, Option<Bytes>>>,
}

impl Gaps {
    pub(super) fn insert(&self, gap: Gap) {
        let mut known = lock(&self.known);
        if known.len() >= GAPS_MAX {
            known.clear();
        }
        known.insert(gap.after, gap.before);
        self.has_any.store(true, Ordering::Release);
    }

    /// The known gap that contains the key.
    pub(super) fn around(&self, key: &[u8]) -> Option<Gap> {
        if !self.has_any.load(Ordering::Acquire) {
            return None;
        }
        let known = lock(&self.known);
        let (after, before) = known.range(..Some(Bytes::copy_from_slice(key))).next_back()?;
        before
            .as_deref()
            .is_none_or(|before| key < before)
            .then(|| Gap { after: after.clone(), before: before.clone() })
    }

    /// Calls `search` with bounds that enclose the same keys, and lie in no known gap. `None` if it is known that they enclose none.
    pub(super) fn narrow<T>(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        search: impl FnOnce(Bound<&[u8]>, Bound<&[u8]>) -> T,
    ) -> Option<T> {
        let [lower, upper] = [from, to].map(|bound| key_of(bound).and_then(|key| self.around(key)));
        if lower.is_none() && upper.is_none() {
            return Some(search(from, to));
        }
        let from = match &lower {
            Some(gap) => Included(gap.before.as_deref()?),
            None => from,
        };
        let to = match &upper {
            Some(gap) => Included(gap.after.as_deref()?),
            None => to,
        };
        (!is_empty(from, to)).then(|| search(from, to))
    }
}
