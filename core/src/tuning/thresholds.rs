//! The thresholds of this crate.

use std::time::Duration;

use super::knob::secs;

crate::tuning! {
    /// Snapshots and backups.
    pub const SNAPSHOT: SnapshotTuning = "snapshot" {
        /// The size at which a chunk is closed, and the length of the pieces of a longer value.
        chunk_bytes: usize = 256 << 10, drawn 16..=16 << 10;
    }

    /// Continuous backup.
    pub const ARCHIVE: ArchiveTuning = "archive" {
        /// A log that has outgrown its base gets a new one, but not before the base is this old. Otherwise a small,
        /// busy store would upload little but bases.
        base_interval_min: Duration = secs(15 * 60), drawn secs(1)..=secs(4);
        /// After this time, any change causes a new base, so that the retention can delete the old one.
        base_interval_max: Duration = secs(24 * 60 * 60), drawn secs(2)..=secs(8);
        /// A node keeps at most this many marks: an hour of them, before it reduces their resolution.
        marks_max: usize = 36_000, drawn 4..=64;
        /// Entries that change nothing are archived once there are this many, so that the log can be purged.
        unmarked_entries_max: u64 = 10_000, drawn 1..=8;
    }

    /// The WAL writer.
    pub const WAL: WalTuning = "wal" {
        /// Zeros are written ahead of the batches, a segment divided by this at a time. The first sync of preallocated
        /// space must mark it as written, which is a third of its cost on most file systems. With one entry per batch,
        /// fewer than one batch in 200 writes zeros, so the 99th percentile is unaffected.
        zeroed_divisor: u64 = 16, drawn 4..=64;
        /// Zeros double the write volume, so none are written while the average batch is larger than this: such batches
        /// need few syncs, whose time is dominated by the data.
        zeroed_batch_bytes_max: u64 = 16 << 10, drawn 4 << 10..=32 << 10;
    }

    /// The job queue of a disk worker.
    pub const DISK_JOBS: DiskJobsTuning = "disk_jobs" {
        /// How many low-priority jobs stay ahead of each high-priority job, to prevent starvation. The slices of
        /// file removal that they free must exceed the largest commit.
        low_ahead_max: usize = 16, drawn 1..=4;
    }

    /// The members of a cluster.
    pub const MEMBERSHIP: MembershipTuning = "membership" {
        /// A member has caught up when it lacks at most this many committed entries. It must exceed the ticks that
        /// commit while they are in flight to a slow member, which would otherwise never catch up.
        caught_up_entries: u64 = 256, drawn 16..=64;
        /// The most addresses that a claim stores, unless one member reports more.
        claim_addrs_max: usize = 64, drawn 2..=8;
    }

    /// The cluster time.
    pub const CLUSTER_TIME: ClusterTimeTuning = "cluster_time" {
        /// Time that no command has recorded is lost with the leader. While a deadline is pending, a tick after at most
        /// this interval bounds the loss.
        tick_interval: Duration = secs(10), drawn secs(1)..=secs(4);
    }

    /// The tables of a typed state machine.
    pub const TABLES: TableTuning = "typed_tables" {
        /// The most rows that an iterator reads at once. Its first read takes one row, so that `Table::first` reads no
        /// other.
        batch_rows_max: usize = 64, drawn 1..=8;
    }

    /// The encoding of messages to peers.
    pub const WIRE: WireTuning = "wire" {
        /// Byte strings below this length are copied: a copy is then cheaper than one more slice to send.
        copy_bytes_max: usize = 1024, drawn 1..=128;
    }
}
