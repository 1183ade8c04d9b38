//! Nodes whose disk is not what others remember: it was restored from a snapshot, or another machine has a copy.
//!
//! 6. A restored disk counts as lost until its member was removed or replaced. A disk is restored only while a process runs
//!    that remembers newer state of the node, and no other fault happens until the node must have been refused.
//! 7. Of a node and its copy at most one stays. What either says about itself does not count until that is decided. Neither stays if each was
//!    refused by somebody who had met the other one first.
//! 8. A blank machine that is a clone of another begins again with an empty disk once it is refused. A node that had accepted it
//!    as an initial member stops, and asks the operator to begin again with all nodes: that is done if no node has ever served.

use quorate::StopError;
use quorate_core::bootstrap::BootstrapError;

use super::machine_faults::{CopyState, DiskOrigin};
use super::{ExitCause, FaultModel, has_cluster};
use crate::platform::Drive;

const REJECTED_CLONES: &str = "clones that were refused";

/// Whether a process stopped because its disk was copied or restored.
fn is_stale_disk_error(error: &StopError) -> bool {
    matches!(error, StopError::Copied(_) | StopError::RolledBack(_))
}

impl FaultModel {
    /// Whether a node may get a disk that lacks some of what it promised, or be refused because another machine has the same disk.
    pub fn may_copy(&self, drives: &[Drive], node: u32) -> bool {
        self.is_cluster_bootstrapped(drives)
            && self.is_healthy(node)
            && !self.identities.is_leaving()
            && self.tolerates(drives, node)
    }

    /// From now on, what a node says about itself proves nothing.
    pub fn distrust(&self, node: u32, why: DiskOrigin) {
        self.lock().machine(node).copies = CopyState::Untrusted(why);
    }

    /// Only this node has its disk, and the disk has all that the node promised.
    pub fn trust(&self, node: u32) {
        self.lock().machine(node).copies = CopyState::Unique;
    }

    /// The copy of this node's disk has ended, and the node runs.
    pub fn record_copy_ended(&self, node: u32) {
        self.lock().machine(node).copies = CopyState::CopyEnded;
    }

    /// Whether a node's disk is not what others remember.
    pub fn is_untrusted(&self, node: u32) -> bool {
        self.lock().machine(node).is_untrusted()
    }

    /// What a node's end means if it ended because its disk was copied or restored; `None` if that was not the reason.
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
            DiskOrigin::Cloned | DiskOrigin::Copied => {
                self.record_fatal_exit(node, "nodes refused for a copy of their disk")
            }
            DiskOrigin::Restored => self.record_fatal_exit(node, "restored disks that were refused"),
        })
    }
}
