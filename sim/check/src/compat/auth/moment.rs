//! When a request took effect, as far as clients can tell from the clock and from revisions.
//!
//! An auth change creates no revision, so a *position* counts half revisions: the write that creates revision R is at
//! 2R, and a request that finds the store at R is at 2R + 1.

use super::exchange::{AuthResult, Exchange};
use super::request::{Request, Step};

/// Inclusive bounds for a point in log order.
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

    /// When a request was authorized. A node that may serve a stale state may use the permissions of that state.
    pub(super) fn of(exchange: &Exchange) -> Self {
        let (from_pos, to_pos) = match (&exchange.request, &exchange.answer) {
            (Request::Write(Step::Put { .. }), AuthResult::Served(Some(made))) => (2 * made, 2 * made),
            (Request::Write(_) | Request::Revoke(_), AuthResult::Served(Some(at))) => (2 * at, 2 * at + 1),
            // A permission that was granted meanwhile also covers the history.
            (Request::Watch { .. }, AuthResult::Served(Some(at))) => (2 * at + 1, u64::MAX),
            (_, AuthResult::Served(Some(at))) => (2 * at + 1, 2 * at + 1),
            (Request::Read { revision, .. }, AuthResult::Served(None)) => (2 * revision, u64::MAX),
            _ => (0, u64::MAX),
        };
        let from_ns = if exchange.request.is_stale() { 1 } else { exchange.sent_ns };
        let to_ns = if exchange.answer == AuthResult::Unknown { u64::MAX } else { exchange.answered_ns };
        Self { from_ns, to_ns, from_pos, to_pos }
    }

    /// This moment, restricted to the write that created `revision`.
    pub(super) fn at_write(self, revision: u64) -> Self {
        Self { from_pos: 2 * revision, to_pos: 2 * revision, ..self }
    }

    /// From this moment or `revision`, whichever is later, until `to_ns`.
    pub(super) fn until(self, revision: u64, to_ns: u64) -> Self {
        Self { to_ns, from_pos: self.from_pos.max(2 * revision), to_pos: u64::MAX, ..self }
    }

    /// For a request that creates no revision: this moment, bounded by the requests that completed before it started
    /// and those that started after it completed.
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

    /// Whether this moment certainly precedes `other`.
    pub(super) fn is_before(self, other: Self) -> bool {
        self.to_ns < other.from_ns || self.to_pos < other.from_pos
    }
}
