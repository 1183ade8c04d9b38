//! The SHA-256 of a whole snapshot, by ring. On a CPU without the SHA extensions it is twice as fast as `sha2`.

use ring::digest::{Context, SHA256};

/// A hash in progress.
#[derive(Clone)]
pub(super) struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256 {
    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.0.finish().as_ref().to_vec()
    }
}
