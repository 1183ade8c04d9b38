//! A connection's side of [admission control](crate::service::memory): its account, and the detection of a client that
//! holds memory but neither sends nor reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;

pub(super) use crate::service::SMALL_BYTES;
use crate::service::memory::{MemoryAccount, MemoryKind, Reserved, Shortage};

/// A client has stalled if it transfers less than this of a message in [`STALL_PERIODS_MAX`] periods, or in one while
/// others wait for the memory that it holds.
pub(super) const PROGRESS_BYTES: usize = 64 << 10;
pub(super) const STALL_PERIOD: Duration = Duration::from_secs(5);
pub(super) const STALL_PERIODS_MAX: u32 = 6;
/// The most that one stream transfers before the next has its turn.
pub(super) const TURN_BYTES: usize = 128 << 10;
const OVERDRAFT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What the requests of a connection share.
#[derive(Debug)]
pub(super) struct ConnMemory {
    pub(super) account: MemoryAccount,
    /// The longest message of the store's APIs. A message of unknown length reserves this much.
    pub(super) message_bytes_max: usize,
    pub(super) received: Arc<Traffic>,
    pub(super) sent: Arc<Traffic>,
}

impl ConnMemory {
    pub(super) fn new(account: MemoryAccount, message_bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { account, message_bytes_max, received: Arc::default(), sent: Arc::default() })
    }

    /// Counts a part of a response for which its handler has reserved nothing, until it is sent.
    pub(super) fn charge(&self, bytes: Bytes) -> Bytes {
        if bytes.len() <= SMALL_BYTES {
            return bytes;
        }
        let mut memory = self.account.empty(MemoryKind::Responses);
        memory.force(bytes.len());
        Bytes::from_owner(Reserved { value: bytes, memory: Some(memory) })
    }

    /// Waits while the connection holds responses and the pool is exceeded, so that it causes no more of them. That
    /// ends when its client has read them, or is evicted.
    pub(super) async fn wait_while_overdrawn(&self) {
        while self.account.is_overdrawn() {
            Box::pin(Runtime::sleep(OVERDRAFT_POLL_INTERVAL)).await;
        }
    }

    /// Whether a stalled client must give up its memory of this kind now. Records the eviction.
    pub(super) fn must_evict(&self, kind: MemoryKind) -> bool {
        let delays_others = self.account.delays_others(kind);
        if delays_others {
            self.account.pool().record(kind, Shortage::Evicted);
        }
        delays_others
    }
}

/// The messages of a connection in one direction.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// The total. Both counters wrap around.
    bytes: AtomicUsize,
    /// The part of it that began messages which then had to wait for memory.
    queued_bytes: AtomicUsize,
}

impl Traffic {
    pub(super) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    /// A client may begin thousands of messages before it continues the first.
    pub(super) fn mark_as_queued(&self, bytes: usize) {
        self.queued_bytes.fetch_add(bytes, Relaxed);
    }

    fn total(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// The bytes of the messages that take turns.
    fn in_turns(&self) -> usize {
        self.total().wrapping_sub(self.queued_bytes.load(Relaxed))
    }
}

/// Counts the periods for which a message has stalled.
///
/// On a slow link, a stream can wait long for the other streams of its connection. That is no stall, as long as the
/// connection makes progress and the stream does not miss its turn.
#[derive(Debug)]
pub(super) struct StallMonitor {
    traffic: Arc<Traffic>,
    /// The bytes of this message since its last progress.
    own_bytes: usize,
    /// The connection's traffic at that progress, and at the start of this period.
    in_turns_at_progress: usize,
    total_at_period: usize,
    stalls: u32,
}

impl StallMonitor {
    pub(super) fn new(traffic: &Arc<Traffic>) -> Self {
        Self {
            traffic: traffic.clone(),
            own_bytes: 0,
            in_turns_at_progress: traffic.in_turns(),
            total_at_period: traffic.total(),
            stalls: 0,
        }
    }

    /// Ends a period in which this message has transferred `bytes`. Returns the number of stalls since its last
    /// progress.
    pub(super) fn end_period(&mut self, bytes: usize) -> u32 {
        let total = self.traffic.total();
        let in_turns = self.traffic.in_turns();
        let is_connection_moving = total.wrapping_sub(self.total_at_period) >= PROGRESS_BYTES;
        // Each monitor holds a reference, so this bounds the streams that compete for the connection.
        let round_bytes = Arc::strong_count(&self.traffic) * TURN_BYTES;
        // It is negative if bytes were marked as queued meanwhile.
        let passed_bytes = in_turns.wrapping_sub(self.in_turns_at_progress).cast_signed();
        let has_missed_turn = passed_bytes > (2 * round_bytes).cast_signed();
        self.total_at_period = total;
        self.own_bytes += bytes;
        if self.own_bytes >= PROGRESS_BYTES {
            self.own_bytes = 0;
            self.in_turns_at_progress = in_turns;
            self.stalls = 0;
        } else if !is_connection_moving || has_missed_turn {
            self.stalls += 1;
        }
        self.stalls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_stalls_only_if_its_connection_does_or_it_misses_its_turn() {
        let traffic = Arc::new(Traffic::default());
        let mut monitors = Vec::from_iter((0..99).map(|_| StallMonitor::new(&traffic)));
        let mut period = |connection_bytes, own_bytes| {
            traffic.add(connection_bytes);
            monitors[0].end_period(own_bytes)
        };
        assert_eq!(period(100 * TURN_BYTES, 0), 0, "it waits for its turn");
        assert_eq!(period(PROGRESS_BYTES - 1, 0), 1, "the connection has stalled");
        assert_eq!(period(PROGRESS_BYTES, PROGRESS_BYTES), 0);
        assert_eq!(period(201 * TURN_BYTES, 0), 1, "the client reads only other streams");
        assert_eq!(period(PROGRESS_BYTES, PROGRESS_BYTES), 0);
        traffic.mark_as_queued(1_000 * TURN_BYTES);
        assert_eq!(period(1_000 * TURN_BYTES, 0), 0, "the client has begun other messages");
    }
}
