//! Memory budgets for clients: per connection, per IP address, and global.
//!
//! Each [`BudgetKind`] has its own limit, so that long listings make no write fail. An address may hold `limit - 2/3 *
//! others`: alone it gets the whole limit, and something is always left for the next. A connection gets at most half of
//! the limit, and a small guaranteed amount until its address or the total is far above the limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::service::memory::MemoryShares;

/// A message up to this size is not charged: the charge for its stream covers it.
pub(super) const SMALL_BYTES: usize = 4 << 10;
/// What a connection may hold of each kind even if the budget is exhausted.
const GUARANTEED_BYTES: usize = 128 << 10;
/// The cap on one charge, as is half the limit. A larger message would exclude all others while it is read.
const CHARGE_BYTES_MAX: usize = 32 << 20;

/// What memory is held for.
#[derive(Clone, Copy, Debug)]
pub(super) enum BudgetKind {
    /// Open streams, with their heads.
    Streams,
    /// Messages that are arriving or being processed.
    Requests,
    /// Messages that the client has not read yet.
    Responses,
    /// The part of [`Self::Responses`] that watches and observers hold over HTTP/2. They pause at half of that limit,
    /// so that an address keeps room for responses that cannot wait.
    Events,
    /// HTTP/1.1 heads, bodies and responses, of which a connection holds one at a time.
    Http1,
}

/// What all connections hold, and the limits.
#[derive(Debug)]
pub(super) struct GlobalBudget {
    pub(super) used: UsedBytes,
    /// Per address, by kind. The total may be twice as much; for responses, three times.
    bytes_max: [usize; 5],
    /// Each paused stream of events holds a clone.
    paused: Arc<()>,
}

impl GlobalBudget {
    /// More memory would only let slow clients hold more.
    const BYTES_MAX: [usize; 5] = [512 << 20, 128 << 20, 256 << 20, 128 << 20, 64 << 20];
    /// The largest page of the REST API must fit.
    const HTTP1_BYTES_MIN: usize = 8 << 20;

    pub(super) fn new(shares: MemoryShares) -> Self {
        let http1 = (shares.http1 / 2).max(Self::HTTP1_BYTES_MIN);
        let responses = shares.responses / 3;
        let parts = [shares.streams / 2, shares.requests / 2, responses, responses / 2, http1];
        let bytes_max = std::array::from_fn(|at| parts[at].min(Self::BYTES_MAX[at]));
        Self { used: UsedBytes::default(), bytes_max, paused: Arc::default() }
    }

    pub(super) fn bytes_max(&self, kind: BudgetKind) -> usize {
        self.bytes_max[kind as usize]
    }
}

#[cfg(test)]
impl Default for GlobalBudget {
    fn default() -> Self {
        Self { used: UsedBytes::default(), bytes_max: Self::BYTES_MAX, paused: Arc::default() }
    }
}

/// An address that holds at most this for [`BudgetKind::Http1`] gets twice the limit, so locking it out takes about
/// fifty other addresses instead of five.
const GUARANTEED_PER_IP_BYTES: usize = 2 << 20;

/// Bytes by kind. Concurrent threads may each exceed a limit by one charge.
#[derive(Debug, Default)]
pub(super) struct UsedBytes([AtomicUsize; 5]);

impl UsedBytes {
    pub(super) fn bytes(&self, kind: BudgetKind) -> usize {
        self.0[kind as usize].load(Relaxed)
    }
}

/// What one connection holds.
#[derive(Debug)]
pub(super) struct MemoryBudget {
    own: UsedBytes,
    per_ip: Arc<UsedBytes>,
    global: Arc<GlobalBudget>,
}

impl MemoryBudget {
    pub(super) fn new(global: Arc<GlobalBudget>, per_ip: Arc<UsedBytes>) -> Arc<Self> {
        Arc::new(Self { own: UsedBytes::default(), per_ip, global })
    }

    /// Whether the connection may hold `bytes` more.
    pub(super) fn has_capacity(&self, kind: BudgetKind, bytes: usize) -> bool {
        self.is_within(kind, bytes, self.global.bytes_max(kind))
    }

    /// `None` if the budget is exhausted.
    pub(super) fn try_charge(self: &Arc<Self>, kind: BudgetKind, bytes: usize) -> Option<Charge> {
        self.has_capacity(kind, bytes).then(|| self.charge(kind, bytes))
    }

    /// For a piece of an endless stream, which a rejection would end: twice the usual limits apply.
    pub(super) fn overcommit(self: &Arc<Self>, kind: BudgetKind, bytes: usize) -> Option<Charge> {
        self.may_overcommit(kind, bytes).then(|| self.charge(kind, bytes))
    }

    /// Whether a stream of events may produce its next message.
    pub(super) fn has_capacity_for_events(&self) -> bool {
        self.has_capacity(BudgetKind::Events, 0) && self.has_capacity(BudgetKind::Responses, 0)
    }

    /// Charges that message. Like [`Self::overcommit`], this fails only at twice the limits for responses.
    pub(super) fn charge_events(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        self.may_overcommit(BudgetKind::Responses, bytes).then(|| self.charge(BudgetKind::Events, bytes))
    }

    /// Counts a stream of events as paused until `pause` ends.
    pub(super) async fn while_paused(&self, pause: impl Future<Output = ()>) {
        let _counted = self.global.paused.clone();
        pause.await;
    }

    /// Whether this connection's budget for events is exhausted while some stream is paused.
    pub(super) fn are_events_waiting(&self) -> bool {
        Arc::strong_count(&self.global.paused) > 1 && !self.has_capacity(BudgetKind::Events, 0)
    }

    /// Reserves `bytes` more for [`BudgetKind::Http1`], if they all fit, until [`MemoryBudget::release`].
    pub(super) fn reserve(&self, bytes: usize) -> bool {
        let is_modest = self.per_ip.bytes(BudgetKind::Http1).saturating_add(bytes) <= GUARANTEED_PER_IP_BYTES;
        let bytes_max = self.global.bytes_max(BudgetKind::Http1) * if is_modest { 2 } else { 1 };
        let fits = self.load(BudgetKind::Http1).saturating_add(bytes) <= bytes_max;
        if fits {
            self.add(BudgetKind::Http1, bytes);
        }
        fits
    }

    pub(super) fn reserved(&self) -> usize {
        self.own.bytes(BudgetKind::Http1)
    }

    pub(super) fn release(&self) {
        // The reservation is nearly always 0.
        if let bytes @ 1.. = self.reserved() {
            self.subtract(BudgetKind::Http1, bytes);
        }
    }

    /// What counts against this address's limit: its own bytes, and two thirds of the others'.
    fn load(&self, kind: BudgetKind) -> usize {
        (self.per_ip.bytes(kind) + 2 * self.global.used.bytes(kind)) / 3
    }

    fn add(&self, kind: BudgetKind, bytes: usize) {
        for used in [&self.own, &self.per_ip, &self.global.used] {
            used.0[kind as usize].fetch_add(bytes, Relaxed);
        }
        if let BudgetKind::Events = kind {
            self.add(BudgetKind::Responses, bytes);
        }
    }

    fn subtract(&self, kind: BudgetKind, bytes: usize) {
        for used in [&self.own, &self.per_ip, &self.global.used] {
            used.0[kind as usize].fetch_sub(bytes, Relaxed);
        }
        if let BudgetKind::Events = kind {
            self.subtract(BudgetKind::Responses, bytes);
        }
    }

    fn may_overcommit(&self, kind: BudgetKind, bytes: usize) -> bool {
        self.is_within(kind, bytes, 2 * self.global.bytes_max(kind))
    }

    fn is_within(&self, kind: BudgetKind, bytes: usize, bytes_max: usize) -> bool {
        let own = self.own.bytes(kind);
        let is_guaranteed = || {
            let usual = self.global.bytes_max(kind);
            self.per_ip.bytes(kind) < usual + usual / 4 && self.global.used.bytes(kind) < 2 * usual
        };
        (own.saturating_add(bytes) <= GUARANTEED_BYTES && is_guaranteed())
            || (own < bytes_max / 2 && self.load(kind) < bytes_max)
    }

    fn charge(self: &Arc<Self>, kind: BudgetKind, bytes: usize) -> Charge {
        let bytes = bytes.min(CHARGE_BYTES_MAX).min(self.global.bytes_max(kind) / 2);
        self.add(kind, bytes);
        Charge { budget: self.clone(), kind, bytes }
    }
}

/// Bytes that are charged until this is dropped.
#[derive(Debug)]
pub(super) struct Charge {
    budget: Arc<MemoryBudget>,
    kind: BudgetKind,
    bytes: usize,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.subtract(self.kind, self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_gets_at_most_half_and_a_guaranteed_minimum() {
        let global = Arc::new(GlobalBudget::default());
        let address = Arc::new(UsedBytes::default());
        let [a, b, c] = [(); 3].map(|()| MemoryBudget::new(global.clone(), address.clone()));
        let fill = |one: &Arc<MemoryBudget>, bytes| {
            Vec::from_iter(std::iter::from_fn(|| one.try_charge(BudgetKind::Responses, bytes)))
        };
        let charges = [fill(&a, 1 << 20), fill(&b, 32 << 20), fill(&c, 1 << 20), fill(&c, 64 << 10)];
        assert_eq!(charges.each_ref().map(Vec::len), [128, 4, 0, 2]);
        assert!(
            a.has_capacity(BudgetKind::Requests, 1 << 20) && a.overcommit(BudgetKind::Responses, 1 << 20).is_some()
        );
        drop(charges);
        assert_eq!(global.used.bytes(BudgetKind::Responses), 0);
    }

    #[test]
    fn ip_gets_two_thirds_of_the_remainder_and_a_guaranteed_minimum() {
        let global = Arc::new(GlobalBudget::default());
        let budgets = [(); 8].map(|()| MemoryBudget::new(global.clone(), Arc::default()));
        let mib = budgets.each_ref().map(|budget| (0..100).take_while(|_| budget.reserve(1 << 20)).count());
        assert_eq!(mib, [64, 21, 7, 2, 2, 2, 2, 2]);
        for budget in &budgets {
            budget.release();
        }
        assert_eq!(global.used.bytes(BudgetKind::Http1), 0);
    }
}
