//! The thresholds of the service, the APIs and the handle: see `quorate_core::tuning`.

use std::time::Duration;

use quorate_core::tuning::{ms, secs};

quorate_core::tuning! {
    /// Watches: the cache of events, the runs of changes, and the messages to clients.
    pub(crate) const WATCH: WatchTuning = "watch" {
        /// The size of the cache of recent events, if the memory limit allows it. An event counts at least 320 bytes.
        cache_bytes_max: usize = 16 << 20, drawn 300..=8_000;
        /// The most views that the hub holds while it is behind. Each can pin layers of the store in memory.
        views_max: usize = 4, drawn 1..=2;
        /// How long the hub retains a view for the watchers of a large delete, once that is swept.
        swept_view_lifetime: Duration = secs(10), drawn ms(10)..=secs(1);
        /// After this many checks without a leader, clients are notified.
        leaderless_checks_max: u32 = 3, drawn 2..=4;
        /// A run spans gaps of up to this many changes that do not match its group.
        run_gap_max: u64 = 8, drawn 0..=3;
        /// The most runs that a group gets in one revision. Beyond that, the last run grows.
        group_runs_max: usize = 64, drawn 1..=3;
        /// The most runs that wait for a watcher. Beyond that, the last run grows.
        watcher_runs_max: usize = 4_096, drawn 1..=4;
        /// How many runs the charge for a watcher covers.
        free_runs: usize = 4, drawn 0..=2;
        /// How many watchers a client gets even if the watcher pool is exhausted: the charge for its stream covers
        /// them. The manual guarantees two.
        free_watchers: usize = 2, drawn 2..=4;
        /// A REST client gets a message at least this often, so that it can tell an idle store from a dead connection.
        feed_progress_interval: Duration = secs(3), drawn ms(100)..=secs(1);
        /// A chunk of a REST response ends with the event that reaches this size. The server accounts memory per
        /// chunk, so a chunk must hold all that a feed usually reads at once.
        feed_chunk_bytes: usize = 2 << 20, drawn 1..=512;
        /// In etcd's API, the progress interval has this many ticks. A notification is due after as many ticks without
        /// an event.
        progress_ticks: u32 = 10, drawn 1..=4;
        /// In etcd's API, a stream's events get a turn after this many requests.
        requests_in_a_row_max: u32 = 16, drawn 1..=2;
        /// In etcd's API, larger responses are fragmented for watchers that allow it.
        fragment_bytes: usize = 1536 << 10, drawn 1..=1_024;
    }

    /// Reads of many keys.
    pub(crate) const SCAN: ScanTuning = "scan" {
        /// How many short scans run at a time.
        short_threads_max: usize = 8, drawn 1..=2;
        /// How many chunked ranges may keep their first view, which pins layers of the store in memory.
        pinned_views_max: usize = 2, drawn 0..=1;
        /// How many paginated ranges have their remaining count cached. A page of any other is counted again.
        counted_lists_max: usize = 64, drawn 1..=2;
        /// A full REST listing is read and sent in chunks of about this size.
        listing_chunk_bytes: usize = 64 << 10, drawn 1..=512;
    }

    /// Where messages are decoded and encoded, and how they are cut.
    pub(crate) const CODEC: CodecTuning = "codec" {
        /// A message, a decoded request or a result that takes up to this much memory needs no reservation: that of its
        /// stream covers it.
        unreserved_bytes: usize = 10 << 10, drawn 0..=1_024;
        /// A larger request is decoded on a thread, and a larger response is encoded on one.
        inline_bytes: usize = 1 << 20, drawn 1..=16 << 10;
        /// Ready gRPC responses below this size are batched up to about this size.
        grpc_batch_bytes: usize = 32 << 10, drawn 1..=256;
        /// The size of a piece of an etcd snapshot: well below the default message limit of gRPC clients.
        snapshot_piece_bytes_max: usize = 256 << 10, drawn 1_000..=8_000;
    }

    /// The thresholds at which a node delays or rejects a valid request. With lower values it may do so without a
    /// fault.
    pub(crate) const REJECTION: RejectionTuning = "rejection" {
        /// A put that returns more than this is heavy.
        light_put_response_bytes: usize = 1 << 20, drawn 1..=256;
        /// How long a heavy write waits for those before it.
        heavy_timeout: Duration = secs(60), drawn ms(20)..=secs(1);
        /// How long a request waits for memory.
        memory_timeout: Duration = secs(60), drawn ms(1)..=ms(200);
        /// A scan also skips the storage engine's tombstones since its last commit. They differ between replicas, so
        /// only the node can count them: it allows a transaction this percentage of the budget's rows.
        tombstones_percent: u64 = 1_000, drawn 3..=20;
        /// How often a change of the member registry is attempted under contention.
        registry_attempts_max: usize = 16, drawn 1..=2;
        /// How long a gRPC call that requires a leader waits for an election.
        leader_timeout: Duration = secs(2), drawn ms(500)..=secs(1);
        /// How long a node waits for the leader to confirm the permissions, before it uses its local state.
        confirm_timeout: Duration = secs(1), drawn ms(20)..=ms(500);
    }

    /// The batches of lease renewals.
    pub(crate) const RENEWAL: RenewalTuning = "renewal" {
        /// The maximum number of renewals in one write.
        batch_max: usize = 1_000, drawn 1..=3;
        /// How long a batch waits for more renewals: a small part of the shortest time to live, which is a second.
        delay_max: Duration = ms(10), drawn ms(1)..=ms(30);
    }

    /// The queues of locks.
    pub(crate) const LOCK: LockTuning = "lock" {
        /// The keys in one page of the scan of a queue.
        page_items_max: usize = 64, drawn 1..=4;
        /// The size of such a page.
        page_bytes_max: usize = 64 << 10, drawn 1..=256;
        /// How long a disconnected client's entry is kept, if the client can retry.
        retry_grace: Duration = secs(3), drawn ms(1)..=secs(1);
        /// The attempts to remove an entry. A lease that its client keeps renewing would otherwise keep it forever.
        dequeue_attempts: u32 = 30, drawn 1..=3;
    }

    /// Sessions, and the rate limit for logins.
    pub(crate) const LOGIN: LoginTuning = "login" {
        /// How many verified tokens and passwords a node caches.
        sessions_max: usize = 50_000, drawn 4..=12;
        /// How many failures for one name at an address cause no delay.
        free_failures_per_name: u32 = 2, drawn 1..=2;
        /// How many failures for all names at an address cause no delay.
        free_failures_per_ip: u32 = 20, drawn 3..=8;
        /// The longest delay after a failure.
        backoff_max: Duration = secs(2), drawn ms(250)..=secs(1);
        /// Failures are forgotten after this long without a new one.
        failure_ttl: Duration = secs(60), drawn secs(2)..=secs(4);
        /// A throttle with this many entries evicts the idle ones.
        throttle_entries_max: usize = 10_000, drawn 1..=3;
        /// The interval of the leader's no-op while authentication is enabled. A new leader loses the time that no
        /// command has recorded, so each election can extend a token by this much.
        clock_tick_interval: Duration = secs(30), drawn secs(2)..=secs(5);
    }

    /// The operations that involve all members.
    pub(crate) const FANOUT: FanoutTuning = "fanout" {
        /// The timeout for each member, besides round trips. A hung member delays the query by this much.
        member_timeout: Duration = secs(1), drawn ms(800)..=ms(1_200);
        /// How long a member waits for its read and its disk in a health report. Shorter than `member_timeout`.
        health_probe_timeout: Duration = ms(600), drawn ms(400)..=ms(700);
        /// A member without a health report is behind if the leader sees a larger lag: this many writes are never in
        /// flight.
        lag_entries_max: u64 = 10_000, drawn 5..=50;
        /// How long a write waits for the cutover of a migration.
        cutover_timeout: Duration = secs(5), drawn secs(2)..=secs(3);
    }

    /// The handle of the program that embeds the store.
    pub(crate) const HANDLE: HandleTuning = "handle" {
        /// The keys in the first page of a scan, which is read in the caller's task if it is cheap.
        first_page_items: usize = 256, drawn 1..=4;
        /// The most keys in a later page.
        page_items_max: usize = 4_096, drawn 1..=4;
        /// The size of any page.
        page_bytes_max: usize = 1 << 20, drawn 1..=256;
    }
}
