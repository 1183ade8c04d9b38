//! A node's memory limit, and its division into shares.
//!
//! Each share has its own bound, so one kind of load cannot starve another: long listings make no write fail.

mod host;
mod pool;

use quorate::NodeConfig;

pub use self::host::default_limit;
pub(crate) use self::pool::{MemoryPool, PoolPressure, Reservation, Reserved};

/// The lowest limit at which the largest request and the largest page still fit.
pub const LIMIT_MIB_MIN: u64 = 256;
/// What the node itself needs with default settings: for its caches, writes in flight, and peers.
const NODE_BYTES: usize = 384 << 20;
/// The part of that for the store's layers: four times the dirty rows that trigger a commit.
const STORE_BYTES: usize = 64 << 20;
/// The store gets a quarter of the limit beyond this, up to a multiple of its default. A commit rewrites each index
/// page that it touches, so in a large store fewer, larger commits write much less.
const STORE_GROWS_FROM_BYTES: u64 = 4 << 30;
const STORE_SCALE_MAX: usize = 8;

/// Fits a node's caches and its writes in flight to a memory limit.
pub fn scale_to_memory(config: &mut NodeConfig, limit_bytes: u64) {
    MemoryShares::of(limit_bytes).apply_to(config);
}

/// The shares of a limit, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryShares {
    node: usize,
    /// The store's share beyond its part of `node`.
    store: usize,
    /// Connection buffers.
    pub(crate) connections: usize,
    /// Open HTTP/2 streams.
    pub(crate) streams: usize,
    /// Incoming HTTP/2 messages.
    pub(crate) requests: usize,
    /// Requests that grow when decoded.
    pub(crate) decoding: usize,
    /// HTTP/1.1 heads, bodies and responses.
    pub(crate) http1: usize,
    /// Large reads, from their scan until they are sent.
    pub(crate) reads: usize,
    /// Other unsent responses.
    pub(crate) responses: usize,
    /// Watchers, and recent events.
    pub(crate) watches: usize,
}

impl MemoryShares {
    pub(crate) fn of(limit_bytes: u64) -> Self {
        let limit = usize::try_from(limit_bytes).unwrap_or(usize::MAX);
        let node = (limit / 8 * 3).min(NODE_BYTES);
        let beyond = usize::try_from(limit_bytes.saturating_sub(STORE_GROWS_FROM_BYTES) / 4).unwrap_or(usize::MAX);
        let store = beyond.min((STORE_SCALE_MAX - 1) * STORE_BYTES);
        let eightieths = |parts: usize| (limit - node - store) / 80 * parts;
        Self {
            node,
            store,
            connections: eightieths(12),
            streams: eightieths(8),
            requests: eightieths(5),
            decoding: eightieths(4),
            http1: eightieths(5),
            reads: eightieths(30),
            responses: eightieths(8),
            watches: eightieths(8),
        }
    }

    /// Scales down a node's caches and its limit for writes in flight if its share is too small, and scales up the
    /// store's commits if memory is plentiful.
    fn apply_to(self, config: &mut NodeConfig) {
        let scaled = |bytes: u64| bytes * (self.node >> 20) as u64 / (NODE_BYTES >> 20) as u64;
        let grown = |bytes: u64| scaled(bytes) + bytes * (self.store >> 20) as u64 / (STORE_BYTES >> 20) as u64;
        config.store.cache_bytes = scaled(config.store.cache_bytes as u64) as usize;
        config.store.dirty_bytes_max = grown(config.store.dirty_bytes_max);
        config.log.cache_bytes = scaled(config.log.cache_bytes as u64) as usize;
        // A follower's window of appends must still fit.
        let window =
            config.transport.stream_bytes_max + config.transport.append_bytes_max.max(config.command_bytes_max);
        config.unflushed_bytes_max = (scaled(config.unflushed_bytes_max as u64) as usize).max(window);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_sum_to_the_limit() {
        for mib in [LIMIT_MIB_MIN, 1024, 65_536] {
            let MemoryShares {
                node,
                store,
                connections,
                streams,
                requests,
                decoding,
                http1,
                reads,
                responses,
                watches,
            } = MemoryShares::of(mib << 20);
            let sum = node + store + connections + streams + requests + decoding + http1 + reads + responses + watches;
            assert!(((mib << 20) - 80..=mib << 20).contains(&(sum as u64)), "{mib} MiB: {sum}");
        }
    }

    #[test]
    fn caches_shrink_below_one_gibibyte_and_commits_grow_beyond_four() {
        let sizes = |mib: u64| {
            let mut config = NodeConfig::in_memory("n1");
            MemoryShares::of(mib << 20).apply_to(&mut config);
            (config.store.cache_bytes >> 20, config.store.dirty_bytes_max >> 20)
        };
        assert_eq!([256, 1024, 4096, 4352, 65_536].map(sizes), [(4, 4), (16, 16), (16, 16), (16, 32), (16, 128)]);
    }
}
