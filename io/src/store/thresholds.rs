//! The sizes at which a store separates values, starts files and reclaims space.

/// See the module. They are not part of the format. The simulator makes them so small that its runs reach them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds {
    /// A tail of so many bytes or more goes into a value file. At least 1.
    pub tail_bytes_min: usize,
    /// A value file is closed at this length. A large store has longer ones.
    pub file_bytes: u64,
    /// Rows are counted in buckets of about so many. At least 1.
    pub bucket_rows: u64,
    /// Less garbage than this starts no rewrite.
    pub garbage_bytes_min: u64,
    /// A step of a rewrite copies about so much more than commits have added, and value files are synced after so much. At least 1.
    pub step_bytes: u64,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            tail_bytes_min: 256,
            file_bytes: 64 << 20,
            bucket_rows: 512,
            garbage_bytes_min: 64 << 20,
            step_bytes: 4 << 20,
        }
    }
}
