//! The rules for a disk that contradicts what peers remember: it was restored from a snapshot, or copied.
//!
//! 6. A restored disk counts as lost until its member is removed or replaced. A disk is restored only while a running
//!    process remembers newer state of the node, and no other fault occurs until the node must have been rejected.
//!    It is never restored to a state in which the node was the only voter.
//! 7. Of a node and its copy at most one stays. The reports of both are untrusted until that is decided. Neither stays
//!    if each was rejected by a peer that had met the other one first.
//! 8. An uninitialized clone of another machine restarts with an empty disk once it is rejected. A node that had
//!    accepted it as an initial member stops, and tells the operator to reset all nodes: that is done if no node has
//!    ever served.

use quorate::StopError;
use quorate_core::bootstrap::BootstrapError;

use super::machine_faults::{CopyState, DiskOrigin};
use super::{ExitCause, FaultModel, has_cluster};
use crate::platform::Drive;

const REJECTED_CLONES: &str = "clones rejected";

/// Whether a process stopped because its disk was copied or restored.
fn is_stale_disk_error(error: &StopError) -> bool {
    matches!(error, StopError::Copied(_) | StopError::RolledBack(_))
}

impl FaultModel {
    /// Whether a node may get a disk that lacks acknowledged data, or be rejected because its disk was copied.
    pub fn may_copy(&self, drives: &[Drive], node: u32) -> bool {
        self.is_cluster_bootstrapped(drives)
            && self.is_healthy(node)
            && !self.identities.is_leaving()
            && self.tolerates(drives, node)
            // The copy of a node that waits for admission can become a voter, and is switched off later.
            && self.identities.stay_a_minority(&self.faulty_with(drives, node), node)
    }

    /// From now on, the node's reports about itself are ignored.
    pub fn distrust(&self, node: u32, why: DiskOrigin) {
        self.lock().machine(node).copies = CopyState::Untrusted(why);
    }

    /// Records that the node's disk is unique and has everything that the node acknowledged.
    pub fn trust(&self, node: u32) {
        self.lock().machine(node).copies = CopyState::Unique;
    }

    /// Records that the copy of this node's disk has stopped, and the node runs.
    pub fn record_copy_ended(&self, node: u32) {
        self.lock().machine(node).copies = CopyState::CopyEnded;
    }

    /// Whether a node's disk contradicts what its peers remember.
    pub fn is_untrusted(&self, node: u32) -> bool {
        self.lock().machine(node).is_untrusted()
    }

    /// The cause of a node's exit, if its disk was copied or restored; `None` if that was not the reason.
    pub(super) fn explain_rejection(&self, node: u32, error: &StopError, drive: &Drive) -> Option<ExitCause> {
        let has_other_initial_members = matches!(error, StopError::Bootstrap(BootstrapError::Changed(_)));
        if has_other_initial_members && !has_cluster(drive) && self.lock().counts.contains_key(REJECTED_CLONES) {
            return Some(ExitCause::InitialMemberReset);
        }
        if !is_stale_disk_error(error) {
            return None;
        }
        let why = match self.lock().machine(node).copies {
            CopyState::Unique => return None,
            CopyState::Untrusted(why) => why,
            CopyState::CopyEnded => DiskOrigin::Copied,
        };
        Some(match why {
            DiskOrigin::Cloned if !has_cluster(drive) => {
                self.lock().count(REJECTED_CLONES);
                ExitCause::Cloned
            }
            DiskOrigin::Cloned | DiskOrigin::Copied => self.record_fatal_exit(node, "nodes rejected for a copied disk"),
            DiskOrigin::Restored => self.record_fatal_exit(node, "restored disks rejected"),
        })
    }
}
