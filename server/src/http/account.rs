//! The memory of clients: for each connection, for each address, and for all.
//!
//! Each [`Use`] has its own limit, so that long listings make no write fail. An address gets two thirds of what the others leave: one that
//! is alone gets the limit, and there is always something left for the next. One connection gets half of the limit at most, and a little even
//! beyond that, until its address or all together have much more: a modest client is served whatever a few others do.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::memory::Shares;

/// A message of this size is not counted: the price of its stream includes it.
pub(super) const SMALL_BYTES: usize = 4 << 10;
/// What a connection may hold for each use even if the node has nothing left.
const GRANTED_BYTES: usize = 128 << 10;
/// A larger message counts as this much, and as no more than one connection gets. Otherwise it would exclude all others while it is read.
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
    /// Heads, bodies and answers of HTTP/1.1, where a connection holds one at a time.
    Exchange,
}

/// What all connections hold, and the limits.
#[derive(Debug)]
pub(super) struct Totals {
    pub(super) held: Held,
    /// For one address, by use. All together may have twice as much; for answers, three times.
    bytes_max: [usize; 4],
}

impl Totals {
    /// More memory would only let slow clients hold more.
    const BYTES_MAX: [usize; 4] = [512 << 20, 128 << 20, 256 << 20, 64 << 20];
    /// The largest page of the REST API must fit.
    const EXCHANGE_BYTES_MIN: usize = 8 << 20;

    pub(super) fn new(shares: Shares) -> Self {
        let parts = [
            shares.streams / 2,
            shares.requests / 2,
            shares.responses / 3,
            (shares.http1 / 2).max(Self::EXCHANGE_BYTES_MIN),
        ];
        Self { held: Held::default(), bytes_max: std::array::from_fn(|at| parts[at].min(Self::BYTES_MAX[at])) }
    }

    pub(super) fn bytes_max(&self, purpose: Use) -> usize {
        self.bytes_max[purpose as usize]
    }
}

#[cfg(test)]
impl Default for Totals {
    fn default() -> Self {
        Self { held: Held::default(), bytes_max: Self::BYTES_MAX }
    }
}

/// An address that holds no more than this for [`Use::Exchange`] has twice the limit. So it takes about fifty others to keep it out, not five.
const GRANTED_TO_ADDRESS_BYTES: usize = 2 << 20;

/// Bytes for each use. Threads that claim at the same moment may each pass a limit by one claim.
#[derive(Debug, Default)]
pub(super) struct Held([AtomicUsize; 4]);

impl Held {
    pub(super) fn bytes(&self, purpose: Use) -> usize {
        self.0[purpose as usize].load(Relaxed)
    }
}

/// What one connection holds.
#[derive(Debug)]
pub(super) struct Account {
    own: Held,
    of_address: Arc<Held>,
    all: Arc<Totals>,
}

impl Account {
    pub(super) fn new(all: Arc<Totals>, of_address: Arc<Held>) -> Arc<Self> {
        Arc::new(Self { own: Held::default(), of_address, all })
    }

    /// Whether the connection may hold this much more.
    pub(super) fn has_room(&self, purpose: Use, bytes: usize) -> bool {
        self.is_within(purpose, bytes, self.all.bytes_max(purpose))
    }

    /// `None` if there is no room.
    pub(super) fn claim(self: &Arc<Self>, purpose: Use, bytes: usize) -> Option<Claim> {
        self.has_room(purpose, bytes).then(|| self.book(purpose, bytes))
    }

    /// For a piece of an endless stream, which a refusal would end: twice the usual limits hold.
    pub(super) fn overdraw(self: &Arc<Self>, purpose: Use, bytes: usize) -> Option<Claim> {
        self.is_within(purpose, bytes, 2 * self.all.bytes_max(purpose)).then(|| self.book(purpose, bytes))
    }

    /// Takes so many more bytes for [`Use::Exchange`], if all of them fit. They count until [`Account::release`].
    pub(super) fn reserve(&self, bytes: usize) -> bool {
        let is_modest = self.of_address.bytes(Use::Exchange).saturating_add(bytes) <= GRANTED_TO_ADDRESS_BYTES;
        let bytes_max = self.all.bytes_max(Use::Exchange) * if is_modest { 2 } else { 1 };
        let fits = self.load(Use::Exchange).saturating_add(bytes) <= bytes_max;
        if fits {
            self.add(Use::Exchange, bytes);
        }
        fits
    }

    pub(super) fn reserved(&self) -> usize {
        self.own.bytes(Use::Exchange)
    }

    pub(super) fn release(&self) {
        // It is nearly always 0.
        if let bytes @ 1.. = self.reserved() {
            self.subtract(Use::Exchange, bytes);
        }
    }

    /// What counts against the limit for this address: its own bytes, and two thirds of those of the others.
    fn load(&self, purpose: Use) -> usize {
        (self.of_address.bytes(purpose) + 2 * self.all.held.bytes(purpose)) / 3
    }

    fn add(&self, purpose: Use, bytes: usize) {
        for held in [&self.own, &self.of_address, &self.all.held] {
            held.0[purpose as usize].fetch_add(bytes, Relaxed);
        }
    }

    fn subtract(&self, purpose: Use, bytes: usize) {
        for held in [&self.own, &self.of_address, &self.all.held] {
            held.0[purpose as usize].fetch_sub(bytes, Relaxed);
        }
    }

    fn is_within(&self, purpose: Use, bytes: usize, bytes_max: usize) -> bool {
        let own = self.own.bytes(purpose);
        let is_granted = || {
            let usual = self.all.bytes_max(purpose);
            self.of_address.bytes(purpose) < usual + usual / 4 && self.all.held.bytes(purpose) < 2 * usual
        };
        (own.saturating_add(bytes) <= GRANTED_BYTES && is_granted())
            || (own < bytes_max / 2 && self.load(purpose) < bytes_max)
    }

    fn book(self: &Arc<Self>, purpose: Use, bytes: usize) -> Claim {
        let bytes = bytes.min(CLAIM_BYTES_MAX).min(self.all.bytes_max(purpose) / 2);
        self.add(purpose, bytes);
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
        self.account.subtract(self.purpose, self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_gets_half_at_most_and_a_little_in_any_case() {
        let (all, address) = (Arc::new(Totals::default()), Arc::new(Held::default()));
        let [a, b, c] = [(); 3].map(|()| Account::new(all.clone(), address.clone()));
        let fill = |one: &Arc<Account>, bytes| Vec::from_iter(std::iter::from_fn(|| one.claim(Use::Answers, bytes)));
        let claims = [fill(&a, 1 << 20), fill(&b, 32 << 20), fill(&c, 1 << 20), fill(&c, 64 << 10)];
        assert_eq!(claims.each_ref().map(Vec::len), [128, 4, 0, 2]);
        assert!(a.has_room(Use::Requests, 1 << 20) && a.overdraw(Use::Answers, 1 << 20).is_some());
        drop(claims);
        assert_eq!(all.held.bytes(Use::Answers), 0);
    }

    #[test]
    fn an_address_gets_two_thirds_of_what_the_others_leave_and_a_little_in_any_case() {
        let all = Arc::new(Totals::default());
        let accounts = [(); 8].map(|()| Account::new(all.clone(), Arc::default()));
        let mib = accounts.each_ref().map(|account| (0..100).take_while(|_| account.reserve(1 << 20)).count());
        assert_eq!(mib, [64, 21, 7, 2, 2, 2, 2, 2]);
        accounts.iter().for_each(|account| account.release());
        assert_eq!(all.held.bytes(Use::Exchange), 0);
    }
}
