//! The thresholds of the log, the store and snapshots. Those that tests set are in `store/thresholds.rs`.

use std::time::Duration;

use quorate_core::tuning::{ms, secs};

quorate_core::tuning! {
    /// The Raft log.
    pub(crate) const LOG_STORE: LogStoreTuning = "log_store" {
        /// The most durable entries in the cache: the default limit on writes in flight. Only a follower or a state
        /// machine that lags needs older entries.
        cached_entries_max: usize = 8_192, drawn 1..=16;
        /// The length of new segments on a full disk: enough for the votes of several elections. A much shorter segment
        /// would be mostly overhead, and use up the reserve sooner.
        segment_bytes_when_full: u64 = 64 << 10, drawn 32 << 10..=48 << 10;
        /// How many obsolete segments are kept for recycling.
        spares_max: usize = 16, drawn 0..=2;
        /// How many deleted segments stay open, so that another thread frees their space.
        deferred_closes_max: usize = 16, drawn 0..=2;
    }

    /// Replication to followers.
    pub(crate) const REPLICATION: ReplicationTuning = "replication" {
        /// The most entries in one append request.
        entries_max: u64 = 1024, drawn 16..=64;
        /// The minimum retention of a follower's entries after its stream ends: it may only have lost its connection.
        retain_for: Duration = ms(500), drawn ms(150)..=ms(600);
    }

    /// Snapshot transfers.
    pub(crate) const SNAPSHOT_TRANSFER: SnapshotTransferTuning = "snapshot_transfer" {
        /// How long both sides keep their part of an interrupted transfer.
        resume_ttl: Duration = secs(60), drawn secs(2)..=secs(8);
        /// The longest expected time from openraft's request for a snapshot until it is sent, and from its arrival
        /// until the receiver gets the following entries.
        offer_ttl: Duration = secs(3), drawn ms(500)..=secs(2);
    }

    /// The apply loop.
    pub(crate) const APPLY: ApplyTuning = "apply_loop" {
        /// How many entries are applied at most before they are published and their proposers get responses.
        publish_every: usize = 128, drawn 1..=8;
        /// Without demand, batches begin at this interval.
        rest_interval: Duration = ms(10), drawn ms(1)..=ms(50);
        /// The apply loop does not rest while this many committed entries wait, so that resting limits no catch-up.
        rest_backlog_max: usize = 128, drawn 1..=8;
        /// A digest is kept at every index that is a multiple of this.
        digest_every: u64 = 4096, drawn 1..=16;
        /// How many of those digests are kept.
        digests_max: usize = 64, drawn 1..=8;
        /// Applying stalls at this multiple of `StoreConfig::dirty_bytes_max` until a commit completes. Proposals are
        /// rejected from three times that size.
        dirty_factor_max: u64 = 4, drawn 3..=6;
        /// The size of a batch's read cache: enough for the keys of a transaction, which reads all of them before its
        /// first write.
        read_cache_bytes_max: usize = 128 << 10, drawn 1..=2 << 10;
        /// How many of the keys that a layout names are cached in a view. At most the default, which sizes an array.
        cached_rows_max: usize = 8, drawn 0..=2;
        /// A value is split before its commit if it has this many times the length of the shortest tail. By default,
        /// those are the values that a memtable does not copy.
        shared_tail_factor: usize = 2, drawn 1..=8;
    }

    /// The layers of the store.
    pub(crate) const LAYER: LayerTuning = "layer" {
        /// Adding more rows takes too long for the lock of the layers, which the consensus thread takes.
        small_batch_rows_max: usize = 512, drawn 1..=32;
        /// Dropping a layer with more rows takes too long for the consensus thread.
        small_rows_max: usize = 8_192, drawn 8..=128;
        /// A larger layer is committed early if waiting saves nothing.
        early_commit_bytes: u64 = 16 << 20, drawn 32 << 10..=256 << 10;
        /// A layer with fewer rows needs no Bloom filter.
        filter_rows_min: usize = 64, drawn 1..=16;
        /// The size of a Bloom filter, best a power of two. The default is 256 KiB: eight bits for each of 262,144
        /// keys. More keys only make false positives more frequent.
        filter_words: usize = 1 << 15, drawn 1..=8;
    }

    /// The pages of a memtable. The defaults are also upper bounds: they size an array, and keep offsets in 16 bits.
    pub(crate) const MEMTABLE: MemtableTuning = "memtable" {
        /// A page with more slots is split. Below 3, a half could be full again, and the tree would degenerate.
        page_slots_max: usize = 32, drawn 4..=8;
        /// So is one with more bytes, because a write copies a page that a view shares. Any one row must fit, and so
        /// must four keys.
        page_bytes_max: usize = 8 << 10, drawn 1 << 10..=2 << 10;
        /// Of a longer key, only this much is in the page.
        inline_key_bytes_max: usize = 256, drawn 1..=32;
        /// The longest head of a value that is copied into its page.
        inline_head_bytes_max: usize = 512, drawn 1..=64;
    }

    /// The index and the value files.
    pub(crate) const STORE_FILES: StoreFilesTuning = "store_files" {
        /// Blocks of the index are synced in slices of this size, so that a log sync on the same disk does not wait for
        /// a whole commit.
        sync_bytes: usize = 4 << 20, drawn 32 << 10..=256 << 10;
        /// A redb commit rereads every changed page and blocks the store's worker. So a new generation is committed
        /// after this multiple of `Thresholds::step_bytes` in rows and evicted pages.
        checkpoint_steps: u64 = 8, drawn 4..=16;
        /// The size of the write buffer of value files.
        buffer_bytes: usize = 1 << 20, drawn 256..=4 << 10;
        /// Value files get longer once a store has about this many, because each one stays open.
        value_files: u64 = 128, drawn 4..=32;
        /// An obsolete file is freed in slices of this multiple of `Thresholds::step_bytes`. A sync of the log on the
        /// same disk can wait for one slice.
        removal_steps: u64 = 2, drawn 4..=16;
        /// The most rows in a prefetch batch of a scan.
        scan_rows_max: usize = 512, drawn 1..=16;
        /// A prefetch batch of a scan ends at this size.
        scan_bytes: usize = 2 << 20, drawn 1..=4 << 10;
    }

    /// Garbage collection in the store.
    pub(crate) const STORE_GC: StoreGcTuning = "store_gc" {
        /// Each restart leaves a short value file. This many of them trigger a merge, which itself can leave two.
        short_files_max: usize = 64, drawn 3..=8;
        /// Defragmentation skips a file whose garbage is below its size divided by this.
        garbage_divisor: u64 = 16, drawn 2..=64;
        /// A rewrite remembers the copies of this many tails, at about 100 bytes each. A shorter tail is copied once
        /// for each row that shares it.
        moved_tails_max: usize = 65_536, drawn 1..=8;
    }

    /// The repair of corrupt values.
    pub(crate) const REPAIR: RepairTuning = "repair" {
        /// How many corrupt values a node remembers.
        values_max: usize = 1_024, drawn 2..=16;
        /// How many it fetches at a time.
        in_flight_max: usize = 4, drawn 1..=2;
        /// With this much memory in good copies, no more are fetched until a rewrite has stored them.
        patch_bytes_max: u64 = 64 << 20, drawn 1..=64 << 10;
        /// The size of one reply, which shares a connection with heartbeats.
        part_bytes_max: usize = 256 << 10, drawn 512..=8 << 10;
        /// How many rows a peer searches for one query.
        search_rows_max: usize = 50_000, drawn 16..=256;
    }

    /// The scrubber.
    pub(crate) const SCRUB: ScrubTuning = "scrub" {
        /// The time from a node's start to its first pass.
        first_pass_after: Duration = secs(60), drawn ms(500)..=secs(5);
        /// Passes begin at least this far apart, so that a small store is not read all the time.
        pass_interval_min: Duration = secs(60 * 60), drawn secs(1)..=secs(5);
        /// A step over the values ends at this cost.
        step_bytes: u64 = 256 << 10, drawn 4 << 10..=64 << 10;
    }

    /// The budget for background work.
    pub(crate) const BACKGROUND: BackgroundTuning = "background" {
        /// A job pauses only after this much work, because timers are too coarse for shorter pauses.
        slice: Duration = ms(4), drawn ms(0)..=ms(1);
        /// For each time that writes have waited this long, work adds its own duration to the debt.
        delay_per_factor: Duration = ms(1), drawn ms(1)..=ms(20);
        /// The longest debt. The step of a rewrite also catches up with the commits of the preceding pause. Without
        /// this limit, steps and pauses would lengthen each other under load, and commits wait for each step.
        pause_max: Duration = ms(500), drawn ms(5)..=ms(100);
    }
}
