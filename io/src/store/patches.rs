//! The good copies of a value file's corrupt tails.
//!
//! A value file is never modified. A copy from a peer stays in memory, where all rows and views that refer to the tail
//! find it. The file then becomes a victim of the next rewrite, which appends its tails to a new file.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;

use crate::sync::lock;

/// The patches of one value file.
#[derive(Debug, Default)]
pub(super) struct Patches(Mutex<PatchState>);

#[derive(Debug, Default)]
struct PatchState {
    by_offset: BTreeMap<u32, Patch>,
    /// How many patches were ever added.
    added: u64,
    /// See [`Patches::has_outlived_rewrite`].
    has_outlived_rewrite: bool,
    is_unlinked: bool,
}

#[derive(Debug)]
struct Patch {
    bytes: Bytes,
    /// The number of earlier patches.
    serial: u64,
}

impl Patches {
    pub(super) fn get(&self, offset: u32) -> Option<Bytes> {
        lock(&self.0).by_offset.get(&offset).map(|patch| patch.bytes.clone())
    }

    pub(super) fn add(&self, offset: u32, bytes: Bytes) {
        let mut state = lock(&self.0);
        let serial = state.added;
        state.by_offset.insert(offset, Patch { bytes, serial });
        state.added += 1;
    }

    /// Records that the file has lost its name, so that only its open handle has its data.
    pub(super) fn set_unlinked(&self) {
        lock(&self.0).is_unlinked = true;
    }

    /// Whether a restart would lose data of the file that this process has.
    pub(super) fn await_rewrite(&self) -> bool {
        let state = lock(&self.0);
        state.is_unlinked || !state.by_offset.is_empty()
    }

    pub(super) fn bytes(&self) -> u64 {
        lock(&self.0).by_offset.values().map(|patch| patch.bytes.len() as u64).sum()
    }

    /// How many patches were ever added.
    pub(super) fn added(&self) -> u64 {
        lock(&self.0).added
    }

    /// Whether a rewrite has emptied the file except for tails without a good copy. Another one would gain nothing.
    pub(super) fn has_outlived_rewrite(&self) -> bool {
        lock(&self.0).has_outlived_rewrite
    }

    /// Records such a rewrite, which began when `added` patches existed. It has moved their tails.
    pub(super) fn outlive_rewrite(&self, added: u64) {
        let mut state = lock(&self.0);
        state.by_offset.retain(|_, patch| patch.serial >= added);
        state.has_outlived_rewrite = true;
        state.is_unlinked = false;
    }
}
