//! The faults that one machine has suffered.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The fault model's state of a machine. The default is a machine without faults.
#[derive(Debug, Default)]
pub(super) struct MachineFaults {
    pub(super) data: DataState,
    pub(super) copies: CopyState,
    /// `None` while its log, identity and bootstrap record are intact.
    pub(super) log_corruption: Option<InjectedCorruption>,
    /// Its store is corrupt, or may become so at any time.
    pub(super) has_corrupt_store: bool,
    /// That corruption concerns only values that have good copies.
    pub(super) has_only_corrupt_values: bool,
    /// How many corrupt regions of its stores have been repaired.
    pub(super) repaired: usize,
    /// Its last process has finished starting.
    pub(super) has_started: bool,
    /// It is never restarted with this disk.
    pub(super) is_retired: bool,
}

/// Whether a machine still has its original data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum DataState {
    #[default]
    Original,
    /// The disk is lost or the machine was retired: the node may be rejected.
    Lost,
    /// The disk is new and the old identity was removed: the node must become a member.
    Replaced,
}

/// Whether a disk is the one that peers remember.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CopyState {
    #[default]
    Unique,
    /// The node's reports about itself are ignored.
    Untrusted(DiskOrigin),
    /// The copy has stopped. Peers that met the copy first may still reject the node.
    CopyEnded,
}

/// Why a node's disk contradicts what its peers remember.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskOrigin {
    /// The disk was restored from a snapshot.
    Restored,
    /// Another machine has a copy.
    Copied,
    /// Another machine has a copy, made before either had a cluster.
    Cloned,
}

/// Corruption of a log, an identity or a bootstrap record. It is permanent.
#[derive(Debug, Default)]
pub(super) struct InjectedCorruption {
    /// Where it must be reported: the file, and the offset of the batch.
    pub(super) regions: BTreeSet<(PathBuf, u64)>,
    /// The content of these regions before the first injection.
    pub(super) intact: BTreeMap<(PathBuf, u64), Option<Vec<u8>>>,
    /// The log has lost its end. What is left decides which segment the node reports.
    pub(super) has_lost_tail: bool,
    /// Whether the node must fail to start.
    pub(super) must_detect: bool,
}

impl MachineFaults {
    /// Clears the old disk's faults, and marks its data as lost.
    pub(super) fn empty_disk(&mut self) {
        *self =
            Self { data: DataState::Lost, repaired: self.repaired, has_started: self.has_started, ..Self::default() };
    }

    /// Records that any part of the store may be corrupt.
    pub(super) fn corrupt_store(&mut self) {
        self.has_corrupt_store = true;
        self.has_only_corrupt_values = false;
    }

    pub(super) fn is_untrusted(&self) -> bool {
        matches!(self.copies, CopyState::Untrusted(_))
    }

    /// Whether the machine may be excluded permanently with this disk.
    pub(super) fn may_be_excluded(&self) -> bool {
        self.is_retired || self.log_corruption.is_some() || self.copies != CopyState::Unique
    }
}
