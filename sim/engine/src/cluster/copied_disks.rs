//! Machines whose disk is restored to an older state, or was copied to another machine.

use openraft::async_runtime::watch::WatchReceiver;
use quorate_check::history::Violation;
use quorate_core::disk::Wake;

use super::SimCluster;
use crate::fault_model::{DiskOrigin, has_cluster};
use crate::monitor::{LogReach, ProcessId};
use crate::plan::{DEAD_ADDRESS_DELAY_MS, DISPLACED_WITHIN_MS, FOUND_WITHIN_MS};
use crate::platform::{Drive, FileClass, Snapshot, global_now};
use crate::process::LiveNode;
use crate::property::COPIES_ARE_REJECTED;

/// The limit on new configurations while a copy of a node's disk runs. Members may have moved or been replaced before,
/// and the copy may have displaced the node. Two nodes that displace each other in turn make nine per second.
const CHANGES_MAX: usize = 10;

/// A snapshot of a node's disk.
pub(crate) struct NodeSnapshot {
    index: usize,
    snapshot: Snapshot,
    /// The machine's generation, and its node id.
    generation: u64,
    id: u64,
    /// An upper bound on the node's progress when the snapshot was taken.
    position: LogReach,
    /// On such a disk the node is a cluster of its own, which serves before it hears from a peer.
    was_last_voter: bool,
}

/// A node that its peers must reject, or a node and its copy, of which they must reject one.
pub(crate) struct DueRejection {
    index: usize,
    incarnation: u64,
    /// The deadline for the rejection.
    due_ns: u64,
    kind: RejectionReason,
}

enum RejectionReason {
    /// These processes remember more of the node than its disk has.
    Restored { by: Vec<ProcessId> },
    /// This foreign machine has a copy of the disk. `changes` configurations existed when it was copied. A node that
    /// was not admitted yet serves nothing, and is detected only when it and its copy reach the same member.
    Copied { foreign: usize, changes: usize, was_admitted: bool },
    /// The node is a clone of the machine with this index.
    Cloned { from: usize },
}

impl SimCluster {
    fn due_rejection(&self, index: usize, kind: RejectionReason) -> DueRejection {
        let due_ns = global_now() + FOUND_WITHIN_MS * 1_000_000;
        DueRejection { index, incarnation: self.members[index].boots, due_ns, kind }
    }

    /// Whether a process is up and has not exited.
    pub(super) fn is_running(&self, index: usize, incarnation: u64) -> bool {
        let member = &self.members[index];
        let has_exited = || member.exited.lock().is_ok_and(|exited| exited.is_some());
        member.boots == incarnation && member.live().is_some() && !has_exited()
    }

    /// Whether all nodes that should run do, and no disk fault is pending.
    fn is_fault_free(&self) -> bool {
        let mut members = self.members.iter().filter(|member| !self.fault_model.is_retired(member.machine.node()));
        let is_healthy = |drive: &Drive| drive.cut().is_none() && drive.failures().is_empty();
        self.removals.is_empty() && members.all(|member| member.live().is_some() && is_healthy(member.machine.drive()))
    }

    fn may_copy(&self, index: usize) -> bool {
        let may = self.is_fault_free() && self.fault_model.may_copy(&self.drives(), self.members[index].machine.node());
        if may {
            // Pending disk faults would break the quiet period.
            for member in &self.members {
                member.machine.drive().disarm();
            }
        } else {
            self.monitor.reached("disk copies skipped by the fault model");
        }
        may
    }

    /// Takes a snapshot of a node's disk while the node runs.
    pub(crate) fn take_snapshot(&self, index: usize) -> Option<NodeSnapshot> {
        let member = &self.members[index];
        let LiveNode { node, .. } = member.live()?;
        let position = {
            let metrics = node.raft().metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.last_log_index)
        };
        let generation = self.fault_model.identities().generation(member.machine.node());
        Some(NodeSnapshot {
            index,
            snapshot: member.machine.drive().snapshot(),
            generation,
            id: node.node_id().0,
            position,
            was_last_voter: self.fault_model.identities().is_last_voter(node.node_id().0),
        })
    }

    /// Crashes a machine and restarts it from an old snapshot of its disk, if another node can detect that.
    pub(crate) fn restore(&mut self, saved: &NodeSnapshot, power: bool) -> Option<DueRejection> {
        let index = saved.index;
        let number = self.members[saved.index].machine.node();
        let mut by = self.monitor.peers_ahead_of(saved.id, saved.position);
        by.retain(|(node, incarnation)| *node != number && self.is_running(*node as usize - 1, *incarnation));
        if by.is_empty() || self.fault_model.identities().generation(number) != saved.generation {
            self.monitor.reached("disk snapshots that no peer could detect as stale");
            return None;
        }
        if saved.was_last_voter || !self.may_copy(index) || !self.crash(index, power) {
            return None;
        }
        self.members[index].machine.drive().exchange(&saved.snapshot);
        self.fault_model.distrust(number, DiskOrigin::Restored);
        self.monitor.reached("disks restored from a snapshot");
        self.boot(index);
        Some(self.due_rejection(index, RejectionReason::Restored { by }))
    }

    /// Copies a node's disk to another machine, and starts that machine. The node keeps running or restarts with it.
    pub(crate) fn copy(&mut self, index: usize, running: bool) -> Option<DueRejection> {
        if !self.may_copy(index) || (!running && !self.crash(index, false)) {
            return None;
        }
        let changes = self.fault_model.identities().changes();
        self.fault_model.distrust(self.members[index].machine.node(), DiskOrigin::Copied);
        let drive = self.members[index].machine.drive();
        let snapshot = drive.snapshot();
        let was_admitted = has_cluster(drive);
        self.boot(index);
        let foreign = self.start_copy(index, &snapshot);
        self.monitor.reached("copies of disks that were started");
        Some(self.due_rejection(index, RejectionReason::Copied { foreign, changes, was_admitted }))
    }

    /// Keeps an initial member from starting: it will get a copy of another machine's disk.
    pub(crate) fn hold_back(&mut self, index: usize) {
        self.members[index].is_held_back = true;
    }

    /// Starts the held-back machine with a copy of another machine's disk, which has no cluster yet.
    pub(crate) fn start_clone(&mut self, from: usize, index: usize) -> Option<DueRejection> {
        self.members[index].is_held_back = false;
        let original = self.members[from].machine.drive();
        let is_uninitialized = !has_cluster(original) && !original.durable_of(FileClass::Identity).is_empty();
        let is_clone =
            is_uninitialized && self.members[from].live().is_some() && !self.members[index].machine.is_running();
        if is_clone {
            self.members[index].machine.drive().exchange(&original.snapshot());
            for copy in [from, index] {
                self.fault_model.distrust(self.members[copy].machine.node(), DiskOrigin::Cloned);
            }
            self.monitor.reached("clones of blank nodes that were started");
        }
        self.boot(index);
        is_clone.then(|| self.due_rejection(index, RejectionReason::Cloned { from }))
    }

    /// Restarts a machine that was rejected as a clone with an empty disk.
    pub(crate) fn reset(&mut self, index: usize) {
        self.wipe(index);
        self.fault_model.expect_rejoin(self.members[index].machine.node());
        self.boot(index);
    }

    /// Handles a node that stopped because an initial member that it had accepted was reset. All nodes are reset,
    /// unless one of them has a cluster: then that node informs the others.
    pub(crate) fn reset_all(&mut self, index: usize) {
        if self.drives().iter().any(has_cluster) {
            self.members[index].machine.kill();
            return self.boot(index);
        }
        self.monitor.reached("clusters bootstrapped again because of a clone");
        for index in 0..self.members.len() {
            self.reset(index);
        }
    }

    /// The deadline of a rejection that is still outstanding. If a copy has displaced its original, the time counts
    /// from the configuration that lists the copy's address. For a node that was not admitted, it counts from the first
    /// contact: before that, its requests may go to dead addresses. Without a contact, this is the earliest that the
    /// deadline can be.
    pub(crate) fn rejection_due_ns(&self, rejection: &DueRejection) -> u64 {
        let is_restored = matches!(rejection.kind, RejectionReason::Restored { .. });
        if is_restored && !has_cluster(self.members[rejection.index].machine.drive()) {
            return rejection.due_ns + DEAD_ADDRESS_DELAY_MS * 1_000_000;
        }
        let RejectionReason::Copied { foreign, was_admitted, .. } = rejection.kind else {
            return rejection.due_ns;
        };
        let original = self.members[rejection.index].machine.node();
        let copy = &self.foreign_machines[foreign];
        if !self.is_running(rejection.index, rejection.incarnation) || !copy.is_running() {
            return rejection.due_ns;
        }
        if was_admitted {
            let displaced_ns = self.fault_model.identities().listed_ns(&copy.peer_addr);
            return displaced_ns.map_or(rejection.due_ns, |at_ns| at_ns + DISPLACED_WITHIN_MS * 1_000_000);
        }
        let contact = |from, to| self.world.network().first_contact_ns(from, to);
        let peers = self.members.iter().filter(|peer| peer.live().is_some() && has_cluster(peer.machine.drive()));
        let peers = peers.map(|peer| peer.machine.node()).filter(|peer| *peer != original);
        let met_both = peers.filter_map(|peer| Some(contact(original, peer)?.max(contact(copy.node(), peer)?))).min();
        // A rejection takes several requests to one peer. The node asks its peers in turn, so a dead address of another
        // peer delays each of them.
        let delay_ms = if self.has_dead_addresses { DEAD_ADDRESS_DELAY_MS } else { 0 };
        met_both.unwrap_or_else(global_now) + (FOUND_WITHIN_MS + delay_ms) * 1_000_000
    }

    /// Checks that the rejection has happened by its deadline.
    pub(crate) fn check_rejection(&mut self, rejection: &DueRejection) {
        let index = rejection.index;
        let is_due = self.rejection_due_ns(rejection) <= global_now();
        let runs = self.is_running(index, rejection.incarnation);
        let number = self.members[index].machine.node();
        let found = match &rejection.kind {
            RejectionReason::Restored { by } => {
                let remembers = by.iter().find(|(node, incarnation)| self.is_running(*node as usize - 1, *incarnation));
                remembers.filter(|_| runs && is_due).map(|(node, _)| {
                    format!(
                        "n{number} runs on an old snapshot of its disk, and n{node}, which remembers newer state of \
                         it, has not rejected it"
                    )
                })
            }
            RejectionReason::Copied { foreign, changes, was_admitted } => {
                let changes = self.fault_model.identities().changes() - changes;
                let copy_runs = self.switch_off(*foreign);
                if runs && !copy_runs {
                    self.fault_model.record_copy_ended(number);
                }
                let both = (runs && copy_runs && is_due).then(|| {
                    let which = if *was_admitted { "" } else { ", which waited for admission," };
                    format!(
                        "n{number}{which} and a copy of its disk both run, after {changes} changes of the membership"
                    )
                });
                both.or_else(|| {
                    let many = changes > CHANGES_MAX;
                    many.then(|| {
                        format!("while n{number} and a copy of its disk ran, the membership changed {changes} times")
                    })
                })
            }
            RejectionReason::Cloned { from } => self.check_clones(*from, index).filter(|_| is_due),
        };
        if let Some(what) = found {
            self.monitor.report(Violation::new(COPIES_ARE_REJECTED, what, vec![]));
        }
        self.wake.wake();
    }

    /// Reports two machines that run with one identity; otherwise trusts both again.
    fn check_clones(&self, from: usize, index: usize) -> Option<String> {
        let id = |index: usize| self.members[index].live().map(|live| live.node.node_id().0);
        let numbers = [from, index].map(|index| self.members[index].machine.node());
        if let Some(id) = id(from).filter(|own| id(index) == Some(*own)) {
            return Some(format!("n{} and n{} run with the same node id, {id:016x}", numbers[0], numbers[1]));
        }
        let others = [numbers[1], numbers[0]];
        for ((index, number), other) in [from, index].into_iter().zip(numbers).zip(others) {
            if let Some(id) = id(index).filter(|_| self.fault_model.is_untrusted(number)) {
                self.fault_model.trust(number);
                self.fault_model.identities().resolve_clone(id, number, other);
                self.monitor.record_id(number, id);
            }
        }
        None
    }
}
