//! The size thresholds for key-value separation, value files and garbage collection.

/// Size thresholds, which are not part of the format. The simulator lowers them so that its runs reach them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds {
    /// The minimum length of a tail that goes into a value file. At least 1.
    pub tail_bytes_min: usize,
    /// The length at which a value file is closed. A large store has longer files.
    pub file_bytes: u64,
    /// The target number of rows per count bucket. At least 1.
    pub bucket_rows: u64,
    /// The minimum amount of garbage that starts a rewrite.
    pub garbage_bytes_min: u64,
    /// The bytes that a rewrite step copies beyond what commits added, and between syncs of value files. At least 1.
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
