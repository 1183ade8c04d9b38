//! The row from which a tail was taken, by which a peer finds its copy.

use bytes::Bytes;
use quorate_core::state_keys::machine_key;

/// A row's key and head. Every read of a large value makes one, so they share an allocation.
#[derive(Clone, Default)]
pub(super) struct TailOrigin {
    key_and_head: Box<[u8]>,
    key_len: usize,
}

impl TailOrigin {
    /// `key` is in its stored encoding.
    pub(super) fn new(key: &[u8], head: &[u8]) -> Self {
        Self { key_and_head: [key, head].concat().into(), key_len: key.len() }
    }

    pub(super) fn machine_key(&self) -> Bytes {
        // System rows have no tails.
        Bytes::copy_from_slice(&machine_key(&self.key_and_head[..self.key_len]).unwrap_or_default())
    }

    pub(super) fn head(&self) -> &[u8] {
        &self.key_and_head[self.key_len..]
    }
}
