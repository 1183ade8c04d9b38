//! The thresholds of the state machine: see `quorate_core::tuning`.

use std::time::Duration;

use quorate_core::tuning::{ms, secs};

quorate_core::tuning! {
    /// The thresholds with which `apply` decides on the replicated state or a response. They are part of the machine
    /// version: all replicas must have the same values, and in production they are fixed for all released versions.
    pub(crate) const APPLY: ApplyTuning = "apply" {
        /// The history rows that compaction removes before each write.
        compaction_write_rows: u64 = 4, drawn 1..=3;
        /// The same step ends at this many bytes. It also bounds the step that keeps pace with a batch of short puts,
        /// so it must hold as many short rows as a batch has.
        compaction_write_bytes: u64 = 256 << 10, drawn 16 << 10..=64 << 10;
        /// The history rows that compaction removes at a deadline. The step shrinks with a small work budget, and while
        /// writes, which it would delay, keep pace.
        compaction_tick_rows: u64 = 1_000, drawn 4..=32;
        /// The same step ends at this many bytes.
        compaction_tick_bytes: u64 = 16 << 20, drawn 16 << 10..=256 << 10;
        /// The rows of the compacted revision keep the values that they replaced, until those weigh this much. So a
        /// revision of one key always keeps its value.
        compaction_kept_bytes: u64 = 1 << 20, drawn 1..=1 << 10;
        /// How long the rows of a swept delete stay if a compaction has passed it during the sweep.
        compaction_delay: Duration = ms(500), drawn ms(1)..=ms(200);
        /// The number of marks that each retention limit spans, which sets the granularity of automatic compaction.
        retention_marks: u32 = 32, drawn 2..=16;

        /// The most keys that a command deletes directly, and that a deadline sweeps.
        sweep_keys_max: u64 = 1_000, drawn 2..=16;
        /// The most keys that are swept before each write.
        sweep_write_rows: u64 = 4, drawn 1..=3;
        /// The same step ends at this many bytes.
        sweep_write_bytes: u64 = 256 << 10, drawn 1..=256;

        /// A key's records link to its changes whose numbers are multiples of this, of its square and of its cube.
        skip_link_changes: u64 = 16, drawn 2..=4;

        /// The most lease deadlines and keys that one deadline processes: other commands wait meanwhile.
        expiry_due_max: usize = 1_000, drawn 4..=32;

        /// The most rows that are scanned to count a store's initial usage. A node counts a larger store later.
        usage_scan_rows: u64 = 10_000, drawn 4..=32;
        /// The most bytes of the same scan.
        usage_scan_bytes: u64 = 16 << 20, drawn 256..=16 << 10;

        /// A transaction with at most this many comparisons and operations, each on a single key, is exempt from the
        /// work budget.
        txn_small_parts: usize = 8, drawn 3..=7;
        /// The most bytes that a writing transaction's ranges may read: building the response blocks every replica.
        txn_read_bytes_max: usize = 16 << 20, drawn 64 << 10..=128 << 10;

        /// The flags of removed members stay recorded, until there are more records than this.
        flag_records_max: usize = 128, drawn 1..=4;

        /// An idempotency record is kept for at least this long, even if the records are more than half full.
        idempotency_age_min: Duration = secs(60), drawn ms(500)..=secs(2);
        /// An idempotency record expires at this age.
        idempotency_age_max: Duration = secs(24 * 3_600), drawn secs(2)..=secs(6);
        /// The most idempotency records.
        idempotency_records_max: u64 = 500_000, drawn 24..=96;
        /// The most bytes of all idempotency records.
        idempotency_bytes_max: u64 = 64 << 20, drawn 4 << 10..=16 << 10;
        /// The most idempotency records that one write evicts. In production they weigh more than the largest record
        /// that it can add.
        idempotency_evicted_max: u64 = 1_000, drawn 1..=4;
        /// A longer response is cached in truncated form.
        idempotency_response_bytes_max: usize = 64 << 10, drawn 256..=4 << 10;
        /// A response up to this size is never truncated. Responses about a single key or lease are shorter.
        idempotency_short_response_bytes: usize = 256, drawn 96..=192;
    }

    /// Reads of the state. These thresholds affect their cost, but not their results.
    pub(crate) const READS: ReadTuning = "mvcc_reads" {
        /// The most rows that a cursor reads ahead.
        batch_rows_max: usize = 1_024, drawn 4..=16;
        /// A cursor's batch ends at this many bytes.
        batch_bytes_max: usize = 256 << 10, drawn 512..=16 << 10;
        /// How many keys a range at an earlier revision reads before its first memory reservation.
        first_batch_keys: usize = 64, drawn 1..=4;
        /// Rows without a client's value, such as users and roles, are read often. They stay in a node's index up to
        /// this length.
        indexed_row_bytes_max: usize = 8 << 10, drawn 96..=512;
    }

    /// Reading and writing etcd's files.
    pub(crate) const ETCD_FILES: EtcdFileTuning = "etcd_files" {
        /// The size of the reads that check a snapshot's hash.
        snapshot_read_bytes: usize = 1 << 20, drawn 24..=4 << 10;
        /// The least size of a read of the WAL.
        wal_read_bytes: u64 = 1 << 20, drawn 8..=512;
        /// The approximate size of a part of an exported snapshot, and of the values that are prefetched together.
        export_part_bytes: usize = 256 << 10, drawn 1 << 10..=64 << 10;
        /// An export sorts the bytes of a value that the index holds, up to this many. It looks up a longer one again.
        described_bytes_max: usize = 256, drawn 0..=64;
        /// A leaf grows beyond one page until its padding is at most its size divided by this.
        leaf_padding_divisor: usize = 8, drawn 2..=4;
        /// A leaf of this size is closed whatever its padding.
        leaf_bytes_max: usize = 128 << 10, drawn 512..=8 << 10;
        /// The children of a full branch. With revisions as keys they fit into a page.
        branch_children: usize = 112, drawn 2..=6;
    }

    /// The temporary storage of a conversion from or to etcd's formats.
    pub(crate) const STAGING: StagingTuning = "staging" {
        /// The default size of a sorted run, and of a spool's buffer.
        memory_bytes: usize = 16 << 20, drawn 64..=4 << 10;
        /// Once a spool has a file, it writes this much at a time.
        write_bytes: usize = 1 << 20, drawn 16..=512;
        /// The least size of a read of a spool.
        read_bytes: u64 = 64 << 10, drawn 4..=256;
        /// The distance between two entries of a sorted table's index.
        block_bytes: u64 = 16 << 10, drawn 1..=512;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_of_apply_are_those_of_the_released_machine_versions() {
        let released = [
            ("compaction_write_rows", 4),
            ("compaction_write_bytes", 256 << 10),
            ("compaction_tick_rows", 1_000),
            ("compaction_tick_bytes", 16 << 20),
            ("compaction_kept_bytes", 1 << 20),
            ("compaction_delay", 500),
            ("retention_marks", 32),
            ("sweep_keys_max", 1_000),
            ("sweep_write_rows", 4),
            ("sweep_write_bytes", 256 << 10),
            ("skip_link_changes", 16),
            ("expiry_due_max", 1_000),
            ("usage_scan_rows", 10_000),
            ("usage_scan_bytes", 16 << 20),
            ("txn_small_parts", 8),
            ("txn_read_bytes_max", 16 << 20),
            ("flag_records_max", 128),
            ("idempotency_age_min", 60_000),
            ("idempotency_age_max", 24 * 3_600_000),
            ("idempotency_records_max", 500_000),
            ("idempotency_bytes_max", 64 << 20),
            ("idempotency_evicted_max", 1_000),
            ("idempotency_response_bytes_max", 64 << 10),
            ("idempotency_short_response_bytes", 256),
        ];
        let current = knobs().into_iter().filter_map(|knob| Some((knob.name.strip_prefix("apply.")?, knob.default)));
        assert_eq!(
            current.collect::<Vec<_>>(),
            released,
            "replicas with different values diverge: a change needs a new machine version, and the released versions \
             must keep these values"
        );
    }
}
