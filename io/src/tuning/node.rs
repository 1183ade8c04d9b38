//! The thresholds of the node and the transport.

use std::time::Duration;

use quorate_core::tuning::{ms, secs};

quorate_core::tuning! {
    /// The wait of a backup, or of a defragmentation, for the applied state to become durable.
    pub(crate) const DURABLE_WAIT: DurableWaitTuning = "durable_wait" {
        /// The longest wait.
        timeout: Duration = secs(60), drawn secs(2)..=secs(3);
        /// The longest wait for space on a full disk.
        disk_full_timeout: Duration = secs(5), drawn ms(0)..=secs(1);
    }

    /// Continuous backup. `quorate_core::tuning::ARCHIVE` has the thresholds of its decisions.
    pub(crate) const ARCHIVER: ArchiverTuning = "archiver" {
        /// The largest object of the log. An upload starts early once a quarter of this size is waiting.
        object_bytes: usize = 7 << 20, drawn 256..=8 << 10;
        /// The entries that are read and compressed in one step.
        block_bytes: usize = 256 << 10, drawn 64..=1 << 10;
        /// How long an upload, a listing or a round of deletions may take. An upload gets more time for its size.
        timeout: Duration = secs(10 * 60), drawn secs(2)..=secs(4);
        /// A node keeps at most this many entries for the archive, because each needs 72 bytes of memory.
        kept_entries_max: u64 = 1_000_000, drawn 20..=200;
        /// How often the leader lists its timeline again.
        listing_interval: Duration = secs(60 * 60), drawn secs(4)..=secs(10);
        /// How long a stopping leader waits for its last upload.
        flush_timeout: Duration = secs(2), drawn ms(200)..=secs(1);
    }

    /// Bootstrap, admission and rejoining.
    pub(crate) const FORMATION: FormationTuning = "formation" {
        /// The timeout for a ping to an initial member.
        rpc_timeout: Duration = secs(1), drawn ms(600)..=ms(900);
        /// How often the first initial member checks that the others can vote, before it falls back on election
        /// timeouts.
        polls_max: u32 = 20, drawn 1..=8;
        /// How long a node waits for its admission to become durable before it tells the leader to retry.
        persist_timeout: Duration = secs(5), drawn ms(10)..=ms(200);
        /// DNS counts as slow if a lookup takes longer. Also the pause before a failed lookup is retried.
        dns_slow_after: Duration = ms(500), drawn ms(50)..=ms(400);
        /// How many addresses of removed members a node remembers.
        removed_max: usize = 16, drawn 2..=4;
    }

    /// Followers that lag behind the log.
    pub(crate) const FOLLOWERS: FollowerTuning = "followers" {
        /// A follower keeps up if it lags by less than `1 / lag_divisor` of the maximum log size.
        lag_divisor: usize = 4, drawn 2..=8;
        /// A slow follower has recovered if it has needed no purged entry for this long, and keeps up.
        recovered_after: Duration = secs(60), drawn ms(100)..=secs(2);
        /// A follower's limit on its apply backlog, as a multiple of the leader's. So a follower that applies as fast
        /// as the leader never rejects entries, and never costs the leader its quorum.
        backlog_factor: usize = 4, drawn 2..=3;
    }

    /// Commits that precede a background defragmentation.
    pub(crate) const RECLAIM: ReclaimTuning = "reclaim" {
        /// With fewer entries per poll the store is quiet: the entry count will not trigger a commit soon.
        quiet_entries_max: u64 = 100, drawn 1..=20;
        /// A few rows can be far larger than the mean. So once in this many polls, a quiet store that has changed is
        /// committed unless it is small.
        worst_case_every: u64 = 30, drawn 1..=8;
    }

    /// The store commits of an idle node.
    pub(crate) const IDLE_COMMIT: IdleCommitTuning = "idle_commit" {
        /// With this many applied entries that are not in the store, the commit starts at once.
        entries_min: u64 = 100, drawn 1..=20;
        /// With fewer entries, it starts this long after the previous one, or after the node's start.
        pause: Duration = secs(5 * 60), drawn secs(1)..=secs(4);
    }

    /// Queries to all members.
    pub(crate) const FANOUT_HANDLERS: FanoutHandlerTuning = "fanout_handlers" {
        /// The limit on concurrent queries per topic.
        in_flight_max: usize = 64, drawn 2..=4;
        /// A slower handler is cancelled, because the sender has timed out. The drawn values are just below the time
        /// that the server's health check waits for a read.
        timeout: Duration = secs(10), drawn ms(560)..=ms(590);
    }

    /// Contact with a leader, and changes of leadership.
    pub(crate) const LEADERSHIP: LeadershipTuning = "leadership" {
        /// For how many maximum election timeouts after its last contact a node still has a leader.
        contact_timeouts: u32 = 4, drawn 2..=3;
        /// After this many maximum election timeouts without a leader, a node with a full disk campaigns.
        full_disk_timeouts: u32 = 4, drawn 2..=3;
        /// How many times the addresses of a disconnected leader are dialled: the operating system may close a listener
        /// after the connections.
        failover_probes_max: u32 = 5, drawn 1..=3;
        /// How many heartbeat intervals a candidate has to win a failover before the next follower campaigns.
        failover_stagger_heartbeats: u32 = 2, drawn 1..=4;
        /// How long a leader that stops or steps down waits for another node to take over.
        transfer_timeout: Duration = secs(1), drawn ms(300)..=ms(800);
        /// A leader looks for a successor if a sync takes longer than this on its own disk, or in its quorum.
        sync_latency_max: Duration = secs(2), drawn ms(500)..=ms(1_800);
        /// In how many consecutive polls that must be so.
        stall_polls: u32 = 3, drawn 1..=2;
        /// A leader steps down after this many rounds of pings in which most voters could not connect to it.
        unreachable_rounds: u32 = 3, drawn 1..=2;
    }

    /// Handovers to a voter with a higher leader priority.
    pub(crate) const PRIORITY: PriorityTuning = "priority" {
        /// How long that voter must have been healthy. It doubles after each handover.
        healthy_for: Duration = secs(10), drawn secs(2)..=secs(5);
        /// The limit of that back-off. It ends after twice this time without a handover.
        backoff_max: Duration = secs(300), drawn secs(5)..=secs(20);
        /// How long a leader that an operator has chosen ignores priorities.
        operator_hold: Duration = secs(600), drawn secs(17)..=secs(20);
    }

    /// Membership changes.
    pub(crate) const MEMBER_CHANGES: MemberChangeTuning = "member_changes" {
        /// The timeout for the requests to a new member: its ping, and the notification of its admission.
        rpc_timeout: Duration = secs(2), drawn ms(1_200)..=ms(1_800);
        /// How long a removed node keeps running, and its peers stay connected, so that requests in flight can
        /// complete. A leader gets at least the time to transfer the leadership.
        removal_grace: Duration = secs(1), drawn ms(10)..=ms(500);
    }

    /// What a node knows about its peers.
    pub(crate) const PEERS: PeerTuning = "peers" {
        /// After this many missed pings a member counts as lost or partitioned.
        lost_after: u32 = 3, drawn 1..=2;
        /// The timeout for a probe of a configured peer that is not a member.
        listed_rpc_timeout: Duration = secs(1), drawn ms(600)..=ms(900);
        /// After this many rounds without a response, a node no longer counts as being in another cluster.
        silent_rounds_max: u32 = 10, drawn 1..=3;
        /// Beyond this number, the processes of peers are remembered only if they are connected or have made promises.
        known_max: usize = 1_000, drawn 4..=8;
        /// How many addresses are remembered per peer. A listed, a recorded and an announced address must fit.
        hints_max: usize = 8, drawn 3..=4;
    }

    /// Rounds of replication and of read confirmation, which several requests share.
    pub(crate) const ROUNDS: RoundTuning = "rounds" {
        /// A round waits for siblings only if at least this many requests were concurrent. So the requests of a single
        /// client do not wait.
        siblings_min: usize = 2, drawn 1..=4;
        /// A round with this many requests stops waiting for siblings.
        full_len: usize = 256, drawn 1..=4;
        /// The longest wait for siblings, even if the host's runtime is blocked.
        siblings_delay_max: Duration = ms(2), drawn ms(0)..=ms(1);
        /// With fewer entries in flight, batches of writes are pipelined without waiting for each other.
        in_flight_min: usize = 16, drawn 1..=4;
        /// How long a batch waits for those in flight at most, so that replication over a slow link stays pipelined.
        in_flight_delay_max: Duration = ms(4), drawn ms(1)..=ms(10);
        /// A round of reads delays the next one for at most this long. Its timeout bounds the number of rounds in
        /// flight.
        reads_overlap_after: Duration = ms(10), drawn ms(1)..=ms(8);
    }

    /// Proposals, from their admission to their response.
    pub(crate) const PROPOSALS: ProposalTuning = "proposals" {
        /// When a waiting request begins to watch for a leader change, which takes a lock. Most responses arrive
        /// sooner.
        watch_after: Duration = ms(50), drawn ms(1)..=ms(20);
        /// The maximum delay of a write while the store's commits lag. Beyond that, writes wait for the commit.
        throttle_delay_max: Duration = ms(100), drawn ms(1)..=ms(50);
        /// While the store's commits lag, a tick is postponed by this many heartbeat intervals.
        tick_postponed_max: u32 = 16, drawn 1..=4;
    }

    /// The rebuild of a corrupt store.
    pub(crate) const REBUILD: RebuildTuning = "rebuild" {
        /// How long an interrupted transfer is resumed from the same peer, before starting over with another.
        resume_timeout: Duration = secs(3), drawn ms(0)..=ms(500);
    }

    /// The graceful shutdown of a node.
    pub(crate) const STOP: StopTuning = "stop" {
        /// How long a stopping node waits for writes in flight.
        drain_timeout: Duration = secs(5), drawn ms(500)..=secs(2);
        /// How long the last commit may take, and how long consensus, the log and the store may each take to stop.
        step_timeout: Duration = secs(5), drawn ms(500)..=secs(3);
    }

    /// Name resolution and dialling.
    pub(crate) const DIAL: DialTuning = "dial" {
        /// After this long without a result the next address is tried, too (RFC 8305 §5).
        stagger: Duration = ms(250), drawn ms(10)..=ms(100);
        /// How long a DNS lookup may take before the cached result is used.
        fresh_within: Duration = ms(100), drawn ms(20)..=ms(80);
        /// The capacity of the DNS cache.
        names_max: usize = 1_000, drawn 1..=4;
    }

    /// The frames on a connection to a peer.
    pub(crate) const FRAMES: FrameTuning = "frames" {
        /// How long a follower may wait for a new commit index: the resolution of a timer.
        commit_delay: Duration = ms(1), drawn ms(2)..=ms(8);
        /// Smaller pieces of frames are joined before they are written.
        join_bytes_max: usize = 4 << 10, drawn 1..=256;
        /// Larger payloads are not copied out of the receive buffer, which is not much larger than they are.
        small_bytes_max: usize = 16 << 10, drawn 0..=256;
        /// A larger response is sent in parts, because heartbeats share its connection.
        part_bytes_max: usize = 1 << 20, drawn 4 << 10..=16 << 10;
    }
}
