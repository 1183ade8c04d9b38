//! When something took effect, as far as clients can tell: by the clock, and by the revisions.
//!
//! A change of rights makes no revision. So a *place* counts half revisions: the write that makes revision R is at 2R, and whatever finds the store at
//! R is at 2R + 1.

use super::exchange::{AuthResult, Exchange};
use super::request::{Request, Step};

/// Bounds for a point in the order of the log. All are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    from_ns: u64,
    to_ns: u64,
    from_pos: u64,
    to_pos: u64,
}

impl Moment {
    /// Before everything else.
    pub(super) const START: Self = Self { from_ns: 0, to_ns: 0, from_pos: 0, to_pos: 0 };

    /// When a request was judged. A node that may answer from an old state may judge by the rights of that state.
    pub(super) fn of(exchange: &Exchange) -> Self {
        let (from_pos, to_pos) = match (&exchange.request, &exchange.answer) {
            (Request::Write(Step::Put { .. }), AuthResult::Served(Some(made))) => (2 * made, 2 * made),
            (Request::Write(_) | Request::Revoke(_), AuthResult::Served(Some(at))) => (2 * at, 2 * at + 1),
            // A right that has come meanwhile covers the past, too.
            (Request::Watch { .. }, AuthResult::Served(Some(at))) => (2 * at + 1, u64::MAX),
            (_, AuthResult::Served(Some(at))) => (2 * at + 1, 2 * at + 1),
            (Request::Read { revision, .. }, AuthResult::Served(None)) => (2 * revision, u64::MAX),
            _ => (0, u64::MAX),
        };
        let from_ns = if exchange.request.is_stale() { 1 } else { exchange.sent_ns };
        let to_ns = if exchange.answer == AuthResult::Unknown { u64::MAX } else { exchange.answered_ns };
        Self { from_ns, to_ns, from_pos, to_pos }
    }

    /// The same, at the write that made a revision.
    pub(super) fn at_write(self, revision: u64) -> Self {
        Self { from_pos: 2 * revision, to_pos: 2 * revision, ..self }
    }

    /// From this moment or a revision on, whichever is later, until a time.
    pub(super) fn until(self, revision: u64, to_ns: u64) -> Self {
        Self { to_ns, from_pos: self.from_pos.max(2 * revision), to_pos: u64::MAX, ..self }
    }

    /// The same for a request that makes no revision, between what was over before it began and what began after it was over.
    pub(super) fn narrowed(mut self, others: &[Self]) -> Self {
        for other in others {
            if other.to_ns < self.from_ns {
                self.from_pos = self.from_pos.max(other.from_pos | 1);
            }
            if self.to_ns < other.from_ns {
                self.to_pos = self.to_pos.min(other.to_pos.saturating_sub(1) | 1);
            }
        }
        self
    }

    /// Whether it is certain that this one came first.
    pub(super) fn is_before(self, other: Self) -> bool {
        self.to_ns < other.from_ns || self.to_pos < other.from_pos
    }
}
