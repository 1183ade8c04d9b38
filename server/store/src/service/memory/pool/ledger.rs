//! The arithmetic of admission: what each kind of load holds, and whether it may hold more.
//!
//! The pool has 16 units. Each kind has a *minimum*, which no other kind can take, and a *headroom*, which it must
//! leave free for the others:
//!
//! ```text
//! limit(kind) = max(minimum, pool − headroom − Σ over the other kinds of max(used, minimum))
//! ```
//!
//! A reservation fits if it leaves a margin below that limit: as much as its connection then holds of the kind, at most
//! one unit. So large reservations leave room for small ones, and a busy connection for the others. The only
//! reservation of its size class needs no margin.

/// What memory is reserved for. A request reserves in this order, and never waits for a kind that it already holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemoryKind {
    /// What a client may keep indefinitely: connections, long-lived streams and watchers. It does not wait.
    Connections,
    /// The streams of ordinary requests, with the data that arrives while they wait. These are the entries of the
    /// queue, so they do not wait themselves.
    Streams,
    /// Request messages, from before they are read until their responses are ready.
    Requests,
    /// Requests that grow when they are decoded.
    Decoding,
    /// Results, from before they are computed until they are sent.
    Responses,
}

const UNITS: usize = 16;
/// The largest reservation, in units.
const RESERVATION_UNITS_MAX: usize = 6;
/// A reservation of up to this fraction of the pool is small.
const SMALL_DIVISOR: usize = 256;
/// The same in a large pool, where the largest requests would otherwise share a queue with ordinary ones.
const SMALL_BYTES_MAX: usize = 1 << 20;

impl MemoryKind {
    pub(crate) const ALL: [Self; 5] =
        [Self::Connections, Self::Streams, Self::Requests, Self::Decoding, Self::Responses];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Streams => "streams",
            Self::Requests => "requests",
            Self::Decoding => "decoding",
            Self::Responses => "responses",
        }
    }

    fn minimum_units(self) -> usize {
        match self {
            Self::Connections => 0,
            Self::Streams | Self::Decoding => 1,
            Self::Requests | Self::Responses => 2,
        }
    }

    /// The kinds that wait leave room for those that cannot. Requests also leave room for the largest response.
    fn headroom_units(self) -> usize {
        match self {
            Self::Connections => 0,
            Self::Streams => 1,
            Self::Responses => 3,
            Self::Decoding => 4,
            Self::Requests => 8,
        }
    }
}

/// The sizes that follow from the size of a pool.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PoolSize {
    unit: usize,
}

impl PoolSize {
    pub(super) fn new(bytes: usize) -> Self {
        Self { unit: bytes / UNITS }
    }

    pub(crate) fn bytes(self) -> usize {
        UNITS * self.unit
    }

    pub(crate) fn minimum(self, kind: MemoryKind) -> usize {
        kind.minimum_units() * self.unit
    }

    /// A request that needs more can never be served.
    pub(crate) fn reservation_max(self) -> usize {
        RESERVATION_UNITS_MAX * self.unit
    }

    pub(super) fn is_small(self, bytes: usize) -> bool {
        bytes <= (self.bytes() / SMALL_DIVISOR).min(SMALL_BYTES_MAX)
    }
}

/// The reserved bytes of each kind.
#[derive(Debug)]
pub(super) struct Ledger {
    size: PoolSize,
    used: [usize; MemoryKind::ALL.len()],
    /// The part of `used` in small reservations.
    small: [usize; MemoryKind::ALL.len()],
}

/// A request for a reservation of `bytes` in total.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    pub(super) kind: MemoryKind,
    pub(super) bytes: usize,
    /// The part of `bytes` that the reservation has already.
    pub(super) reserved: usize,
    /// What the other reservations of its connection hold of this kind.
    pub(super) held: usize,
    /// Whether a large reservation waits for memory of this kind. The small ones then share one unit, so that they keep
    /// moving but cannot starve it.
    pub(super) is_large_waiting: bool,
}

impl Ledger {
    pub(super) fn new(size: PoolSize) -> Self {
        Self { size, used: [0; _], small: [0; _] }
    }

    pub(super) fn used(&self, kind: MemoryKind) -> usize {
        self.used[kind as usize]
    }

    /// The most that `kind` can hold beside what the others hold now.
    pub(super) fn limit(&self, kind: MemoryKind) -> usize {
        let others = MemoryKind::ALL.into_iter().filter(|other| *other != kind);
        let taken: usize = others.map(|other| self.used(other).max(self.size.minimum(other))).sum();
        let headroom = kind.headroom_units() * self.size.unit;
        self.size.bytes().saturating_sub(taken + headroom).max(self.size.minimum(kind))
    }

    /// The most that one large reservation can get while no other holds memory of `kind`.
    pub(super) fn room_for_large(&self, kind: MemoryKind) -> usize {
        self.limit(kind).saturating_sub(self.small[kind as usize])
    }

    /// Whether [forced](super::Reservation::force) reservations have taken the pool beyond its size.
    pub(super) fn is_overdrawn(&self) -> bool {
        self.used.iter().sum::<usize>() > self.size.bytes()
    }

    pub(super) fn fits(&self, demand: Demand) -> bool {
        let Demand { kind, bytes, reserved, held, is_large_waiting } = demand;
        let others = self.used(kind) - reserved;
        let small_others = self.small[kind as usize] - self.small_part(reserved);
        let large_others = others - small_others;
        let margin = held.saturating_add(bytes).min(self.size.unit);
        if self.size.is_small(bytes) {
            let margin = if small_others == 0 { 0 } else { margin };
            let starves_large = is_large_waiting && small_others + bytes + margin > self.size.unit;
            !starves_large && others + bytes + margin <= self.limit(kind)
        } else {
            // The margin is for the small reservations, so those that exist are part of it.
            let margin = if large_others == 0 { 0 } else { margin };
            bytes.saturating_add(large_others + margin.max(small_others)) <= self.limit(kind)
        }
    }

    /// Records that a reservation has changed its size.
    pub(super) fn resize(&mut self, kind: MemoryKind, old_bytes: usize, new_bytes: usize) {
        self.used[kind as usize] = self.used(kind) - old_bytes + new_bytes;
        self.small[kind as usize] = self.small[kind as usize] - self.small_part(old_bytes) + self.small_part(new_bytes);
    }

    fn small_part(&self, bytes: usize) -> usize {
        if self.size.is_small(bytes) { bytes } else { 0 }
    }
}
