//! Replaces `sha256.rs` in a build without the feature `ring`, which needs a C compiler.

use sha2::Digest;

/// A hash in progress.
#[derive(Clone, Default)]
pub(super) struct Sha256(sha2::Sha256);

impl Sha256 {
    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.0.finalize().to_vec()
    }
}
