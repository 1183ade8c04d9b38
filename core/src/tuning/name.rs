//! The names of knobs and probes.

/// A name with its hash. The hash is computed at compile time, so that a lookup compares no text.
#[derive(Clone, Copy, Debug)]
pub struct TuningName {
    /// The name in plans and statistics.
    pub text: &'static str,
    /// Its FNV-1a hash.
    pub hash: u64,
}

impl TuningName {
    /// The name with this text.
    pub const fn new(text: &'static str) -> Self {
        Self { text, hash: Self::hash_of(text) }
    }

    /// The hash of a name.
    pub const fn hash_of(text: &str) -> u64 {
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        let mut index = 0;
        while index < text.len() {
            hash ^= text.as_bytes()[index] as u64;
            hash = hash.wrapping_mul(0x0100_0000_01b3);
            index += 1;
        }
        hash
    }
}
