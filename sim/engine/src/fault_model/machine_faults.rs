//! What has happened to one machine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// All that the rules know of a machine. The default is a machine to which nothing has happened.
#[derive(Debug, Default)]
pub(super) struct MachineFaults {
    pub(super) data: DataState,
    pub(super) copies: CopyState,
    /// `None` while its log, its identity and its bootstrap record are whole.
    pub(super) log_corruption: Option<InjectedCorruption>,
    /// Its store was damaged, or may be at any time from now on.
    pub(super) has_corrupt_store: bool,
    /// How many damaged places in its stores are repaired.
    pub(super) repaired: usize,
    /// Its last process has finished its start.
    pub(super) has_started: bool,
    /// It is not started again with this disk.
    pub(super) is_retired: bool,
}

/// Whether a machine has the data with which it began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum DataState {
    #[default]
    Original,
    /// It has lost its disk, or was set aside: it may be refused.
    Lost,
    /// It has a new disk, and its old identity is no member any more: it is to become a member.
    Replaced,
}

/// Whether a disk is the one that others remember.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CopyState {
    #[default]
    Unique,
    /// What its node says about itself proves nothing.
    Untrusted(DiskOrigin),
    /// Its copy has ended. Others that met the copy first may still refuse it.
    CopyEnded,
}

/// Why a node's disk is not what others remember.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskOrigin {
    /// It was restored from a snapshot.
    Restored,
    /// Another machine has a copy of it.
    Copied,
    /// Another machine has a copy of it, and neither had a cluster when it was copied.
    Cloned,
}

/// Damage to a log, an identity or a bootstrap record. It is permanent.
#[derive(Debug, Default)]
pub(super) struct InjectedCorruption {
    /// Where it must be reported: the file, and the offset of the batch.
    pub(super) regions: BTreeSet<(PathBuf, u64)>,
    /// What these places had before they were first aimed at.
    pub(super) intact: BTreeMap<(PathBuf, u64), Option<Vec<u8>>>,
    /// The node must refuse to start.
    pub(super) must_detect: bool,
}

impl MachineFaults {
    /// All that was wrong with the old disk is gone, and so is the data.
    pub(super) fn empty_disk(&mut self) {
        *self =
            Self { data: DataState::Lost, repaired: self.repaired, has_started: self.has_started, ..Self::default() };
    }

    pub(super) fn is_untrusted(&self) -> bool {
        matches!(self.copies, CopyState::Untrusted(_))
    }

    /// Whether it may never take part again with this disk.
    pub(super) fn may_be_excluded(&self) -> bool {
        self.is_retired || self.log_corruption.is_some() || self.copies != CopyState::Unique
    }
}
