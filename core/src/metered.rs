//! Deterministic metering of reads, in rows and bytes: the basis of work budgets.

use std::cell::Cell;
use std::fmt;
use std::ops::{AddAssign, Bound};

use bytes::Bytes;

use crate::machine::StateRef;
use crate::value::Value;

/// The fixed cost of [`StateRef::count`].
const COUNT: Work = Work::rows(32);

/// An amount of work on a state, or a limit for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// Rows visited. A lookup that finds nothing counts as one.
    pub rows: u64,
    /// The lengths of their keys and values.
    pub bytes: u64,
}

impl Work {
    /// No limit.
    pub const UNLIMITED: Self = Self { rows: u64::MAX, bytes: u64::MAX };

    /// `rows` rows and no bytes.
    pub const fn rows(rows: u64) -> Self {
        Self { rows, bytes: 0 }
    }

    /// One row of `bytes` bytes.
    pub const fn row(bytes: usize) -> Self {
        Self { rows: 1, bytes: bytes as u64 }
    }

    /// Whether the rows or the bytes exceed `limit`.
    pub const fn exceeds(self, limit: Self) -> bool {
        self.rows > limit.rows || self.bytes > limit.bytes
    }
}

impl AddAssign for Work {
    fn add_assign(&mut self, more: Self) {
        *self = Self { rows: self.rows.saturating_add(more.rows), bytes: self.bytes.saturating_add(more.bytes) };
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} rows and {} bytes", self.rows, self.bytes)
    }
}

/// A state that counts the [`Work`] of its readers, and appears empty once that exceeds a limit.
///
/// A value counts with its whole length, even if it is not read. [`StateRef::count`] counts as 32 rows: use it only on
/// [counted prefixes](crate::Layout::counted).
///
/// The work depends only on the state's contents, so `apply` can use it to reject an overly expensive command:
///
/// ```
/// use std::collections::BTreeMap;
/// use std::ops::Bound::Unbounded;
///
/// use bytes::Bytes;
/// use quorate_core::{MeteredState, StateRef, Work};
///
/// let state: BTreeMap<_, _> = (0..100_u8).map(|key| (Bytes::from(vec![key]), Bytes::new())).collect();
/// let metered = MeteredState::new(&state, Work { rows: 10, bytes: 1 << 20 });
/// let mut seen = 0;
/// metered.range(Unbounded, Unbounded, &mut |_, _| {
///     seen += 1;
///     true
/// });
/// assert_eq!(seen, 10);
/// assert!(metered.is_exhausted(), "so what was read is incomplete");
/// ```
#[derive(Debug)]
pub struct MeteredState<'a, S: ?Sized> {
    state: &'a S,
    limit: Work,
    used: Cell<Work>,
}

impl<'a, S: ?Sized> MeteredState<'a, S> {
    /// Meters reads of `state` against `limit`.
    pub fn new(state: &'a S, limit: Work) -> Self {
        Self { state, limit, used: Cell::default() }
    }

    /// Charges other work against the same limit. Returns whether the total is within the limit.
    pub fn charge(&self, work: Work) -> bool {
        let mut used = self.used.get();
        used += work;
        self.used.set(used);
        !self.is_exhausted()
    }

    /// The work so far.
    pub fn used(&self) -> Work {
        self.used.get()
    }

    /// Whether the limit was exceeded. Results of reads must be discarded then.
    pub fn is_exhausted(&self) -> bool {
        self.used().exceeds(self.limit)
    }
}

impl<S: StateRef + ?Sized> StateRef for MeteredState<'_, S> {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        if self.is_exhausted() {
            return None;
        }
        let value = self.state.get(key);
        self.charge(Work::row(key.len() + value.as_ref().map_or(0, Bytes::len))).then_some(value)?
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        if !self.is_exhausted() {
            self.state.range(from, to, &mut |k, v| self.charge(Work::row(k.len() + v.len())) && each(k, v));
        }
    }

    fn range_back(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, &Bytes) -> bool) {
        if !self.is_exhausted() {
            self.state.range_back(from, to, &mut |k, v| self.charge(Work::row(k.len() + v.len())) && each(k, v));
        }
    }

    fn get_value(&self, key: &[u8]) -> Option<Value> {
        if self.is_exhausted() {
            return None;
        }
        let value = self.state.get_value(key);
        self.charge(Work::row(key.len() + value.as_ref().map_or(0, Value::len))).then_some(value)?
    }

    fn range_values(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, each: &mut dyn FnMut(&Bytes, Value) -> bool) {
        if !self.is_exhausted() {
            self.state.range_values(from, to, &mut |k, v| self.charge(Work::row(k.len() + v.len())) && each(k, v));
        }
    }

    fn count(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> u64 {
        if self.charge(COUNT) { self.state.count(from, to) } else { 0 }
    }
}
