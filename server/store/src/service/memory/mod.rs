//! A node's memory limit. The node's own caches and buffers get a fixed part, and its clients share the rest: see
//! [`pool`].

mod host;
mod pool;

use quorate::NodeConfig;

pub use self::host::default_limit;
pub(crate) use self::pool::{
    MemoryAccount, MemoryKind, MemoryPool, MemoryStats, MemoryTimeout, Reservation, Reserved, Shortage, with_encoding,
    without_encoding,
};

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
/// The number of entries between commits grows less, because a restart applies them again.
const COMMIT_ENTRIES_SCALE_MAX: usize = 3;

/// Fits a node's caches and its writes in flight to a memory limit.
pub fn scale_to_memory(config: &mut NodeConfig, limit_bytes: u64) {
    MemoryShares::of(limit_bytes).apply_to(config);
}

impl MemoryPool {
    /// The pool for the clients of a node with this memory limit.
    pub(crate) fn for_limit(limit_bytes: u64) -> Self {
        Self::new(MemoryShares::of(limit_bytes).clients)
    }
}

/// The shares of a limit, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MemoryShares {
    node: usize,
    /// The store's share beyond its part of `node`.
    store: usize,
    clients: usize,
}

impl MemoryShares {
    fn of(limit_bytes: u64) -> Self {
        let limit = usize::try_from(limit_bytes).unwrap_or(usize::MAX);
        let node = (limit / 8 * 3).min(NODE_BYTES);
        let beyond = usize::try_from(limit_bytes.saturating_sub(STORE_GROWS_FROM_BYTES) / 4).unwrap_or(usize::MAX);
        let store = beyond.min((STORE_SCALE_MAX - 1) * STORE_BYTES);
        Self { node, store, clients: limit - node - store }
    }

    /// Scales down a node's caches and its limit for writes in flight if its share is too small, and scales up the
    /// store's commits if memory is plentiful.
    fn apply_to(self, config: &mut NodeConfig) {
        let scaled = |bytes: u64| bytes * (self.node >> 20) as u64 / (NODE_BYTES >> 20) as u64;
        let grown = |bytes: u64| scaled(bytes) + bytes * (self.store >> 20) as u64 / (STORE_BYTES >> 20) as u64;
        config.store.cache_bytes = scaled(config.store.cache_bytes as u64) as usize;
        config.store.dirty_bytes_max = grown(config.store.dirty_bytes_max);
        let commit_scale = (1 + self.store / STORE_BYTES).min(COMMIT_ENTRIES_SCALE_MAX);
        let entries = &mut config.compaction.snapshot_every_entries;
        *entries = entries.saturating_mul(commit_scale as u64);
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
    fn clients_get_what_the_node_does_not_need() {
        let pool_mib = |mib: u64| MemoryPool::for_limit(mib << 20).size().bytes() >> 20;
        assert_eq!([LIMIT_MIB_MIN, 1024, 4096, 8192].map(pool_mib), [160, 640, 3712, 7360]);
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

    #[test]
    fn entries_between_commits_grow_up_to_three_times() {
        let entries = |mib: u64| {
            let mut config = NodeConfig::in_memory("n1");
            MemoryShares::of(mib << 20).apply_to(&mut config);
            config.compaction.snapshot_every_entries
        };
        assert_eq!([256, 4096, 4352, 65_536].map(entries), [50_000, 50_000, 100_000, 150_000]);
    }
}
