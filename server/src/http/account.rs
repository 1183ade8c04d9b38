//! The memory of HTTP/2 and of the JSON gateway, where a connection holds many things at once, and answers have any size.
//!
//! Each [`Use`] has its own limit, so that long listings make no write fail. One connection gets half of it at most, and a little in
//! any case: a modest client is served whatever the others do.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A message of this size is not counted: the price of its stream includes it.
pub(super) const SMALL_BYTES: usize = 4 << 10;
/// What a connection may hold for each use even if the node has nothing left.
const GRANTED_BYTES: usize = 128 << 10;
/// A larger message counts as this much. Otherwise one listing of a large store would exclude all others while it is read.
const CLAIM_BYTES_MAX: usize = 32 << 20;

/// What memory is held for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Use {
    /// Open streams, with their heads.
    Streams,
    /// Messages that arrive, or are worked on.
    Requests,
    /// Messages that the client has not taken yet.
    Answers,
}

impl Use {
    /// For all connections together.
    pub(super) const fn bytes_max(self) -> usize {
        match self {
            Self::Streams => 512 << 20,
            Self::Requests => 128 << 20,
            Self::Answers => 256 << 20,
        }
    }
}

/// Bytes for each use. Threads that claim at the same moment may each pass a limit by one claim.
#[derive(Debug, Default)]
pub(super) struct Held([AtomicUsize; 3]);

impl Held {
    pub(super) fn bytes(&self, purpose: Use) -> usize {
        self.0[purpose as usize].load(Relaxed)
    }
}

/// What one connection holds.
#[derive(Debug)]
pub(super) struct Account {
    own: Held,
    all: Arc<Held>,
}

impl Account {
    pub(super) fn new(all: Arc<Held>) -> Arc<Self> {
        Arc::new(Self { own: Held::default(), all })
    }

    /// Whether the connection may hold this much more.
    pub(super) fn has_room(&self, purpose: Use, bytes: usize) -> bool {
        self.is_within(purpose, bytes, purpose.bytes_max())
    }

    /// `None` if there is no room.
    pub(super) fn claim(self: &Arc<Self>, purpose: Use, bytes: usize) -> Option<Claim> {
        self.has_room(purpose, bytes).then(|| self.book(purpose, bytes))
    }

    /// For a piece of an endless answer, whose refusal would end the stream: twice the usual limits hold.
    pub(super) fn overdraw(self: &Arc<Self>, bytes: usize) -> Option<Claim> {
        self.is_within(Use::Answers, bytes, 2 * Use::Answers.bytes_max()).then(|| self.book(Use::Answers, bytes))
    }

    fn is_within(&self, purpose: Use, bytes: usize, bytes_max: usize) -> bool {
        let own = self.own.bytes(purpose);
        own.saturating_add(bytes) <= GRANTED_BYTES || (own < bytes_max / 2 && self.all.bytes(purpose) < bytes_max)
    }

    fn book(self: &Arc<Self>, purpose: Use, bytes: usize) -> Claim {
        let bytes = bytes.min(CLAIM_BYTES_MAX);
        for held in [&self.own, &self.all] {
            held.0[purpose as usize].fetch_add(bytes, Relaxed);
        }
        Claim { account: self.clone(), purpose, bytes }
    }
}

/// Bytes that count until this is dropped.
#[derive(Debug)]
pub(super) struct Claim {
    account: Arc<Account>,
    purpose: Use,
    bytes: usize,
}

impl Drop for Claim {
    fn drop(&mut self) {
        for held in [&self.account.own, &self.account.all] {
            held.0[self.purpose as usize].fetch_sub(self.bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_gets_half_at_most_and_a_little_in_any_case() {
        let all = Arc::new(Held::default());
        let [a, b, c] = [(); 3].map(|()| Account::new(all.clone()));
        let fill = |one: &Arc<Account>, bytes| Vec::from_iter(std::iter::from_fn(|| one.claim(Use::Answers, bytes)));
        let claims = [fill(&a, 1 << 20), fill(&b, usize::MAX), fill(&c, 1 << 20), fill(&c, 64 << 10)];
        assert_eq!(claims.each_ref().map(Vec::len), [128, 4, 0, 2]);
        assert!(a.has_room(Use::Requests, 1 << 20) && a.overdraw(1 << 20).is_some());
        drop(claims);
        assert_eq!(all.bytes(Use::Answers), 0);
    }
}
