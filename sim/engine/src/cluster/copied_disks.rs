//! Machines whose disk is restored to an older state, or was copied to another machine.

use openraft::async_runtime::watch::WatchReceiver;
use quorate_check::history::Violation;
use quorate_core::disk::Wake;

use super::Cluster;
use crate::allowed_damage::{DiskHistory, is_settled};
use crate::plan::FOUND_WITHIN_MS;
use crate::platform::{Drive, FileClass, Snapshot, global_now};
use crate::process::Live;
use crate::property::DOUBLES_ARE_REFUSED;
use crate::witness::{ProcessId, Reach};

/// The largest number of new configurations while a copy of a node's disk runs. Some members may have moved or been replaced before,
/// and the copy may have taken the node's place. Two nodes that take it from each other in turn make nine a second.
const CHANGES_MAX: usize = 10;

/// A snapshot of a node's disk.
pub(crate) struct Taken {
    index: usize,
    snapshot: Snapshot,
    /// The node: the machine's life, and its id.
    life: u64,
    id: u64,
    /// How far the node was, at most, when the snapshot was taken.
    reach: Reach,
}

/// A node that others must refuse, or a node and its copy, of which they must refuse one.
pub(crate) struct DueRefusal {
    index: usize,
    /// The number of its process.
    incarnation: u64,
    /// The time by which it must be decided, in nanoseconds.
    due_ns: u64,
    kind: RefusalReason,
}

enum RefusalReason {
    /// These processes remember more of the node than its disk has.
    Restored { by: Vec<ProcessId> },
    /// This foreign machine has a copy of the disk. `changes` configurations existed when it was copied. A node that was not admitted yet serves nothing, and is
    /// found out only when it reaches a member.
    Copied { foreign: usize, changes: usize, was_admitted: bool },
    /// It is a clone of the machine with this index.
    Cloned { from: usize },
}

impl Cluster {
    fn due_refusal(&self, index: usize, kind: RefusalReason) -> DueRefusal {
        let due_ns = global_now() + FOUND_WITHIN_MS * 1_000_000;
        DueRefusal { index, incarnation: self.members[index].boots, due_ns, kind }
    }

    /// Whether a process is up and has not stopped by itself.
    fn runs(&self, index: usize, incarnation: u64) -> bool {
        let member = &self.members[index];
        let has_fallen = || member.fallen.lock().is_ok_and(|fallen| fallen.is_some());
        member.boots == incarnation && member.live().is_some() && !has_fallen()
    }

    /// Whether all nodes run that should, and no fault of a disk is pending.
    fn is_calm(&self) -> bool {
        let mut members = self.members.iter().filter(|member| !self.allowed_damage.is_gone(member.machine.node()));
        let is_well = |drive: &Drive| drive.cut().is_none() && drive.failures().is_empty();
        self.orders.is_empty() && members.all(|member| member.live().is_some() && is_well(member.machine.drive()))
    }

    fn may_double(&self, index: usize) -> bool {
        let may = self.is_calm() && self.allowed_damage.may_double(&self.drives(), self.members[index].machine.node());
        if may {
            // Faults that are still pending on a disk would break the quiet time.
            self.members.iter().for_each(|member| member.machine.drive().disarm());
        } else {
            self.witness.reached("copied disks that were not allowed");
        }
        may
    }

    /// Takes a snapshot of a node's disk while the node runs.
    pub(crate) fn take_snapshot(&self, index: usize) -> Option<Taken> {
        let member = &self.members[index];
        let Live { node, .. } = member.live()?;
        let reach = {
            let metrics = node.raft().metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.last_log_index)
        };
        let life = self.allowed_damage.identities().life(member.machine.node());
        Some(Taken { index, snapshot: member.machine.drive().snapshot(), life, id: node.node_id().0, reach })
    }

    /// Kills a process, or cuts its power, and starts the machine with an old snapshot of its disk, if another node can notice that.
    pub(crate) fn restore(&mut self, taken: &Taken, power: bool) -> Option<DueRefusal> {
        let (index, number) = (taken.index, self.members[taken.index].machine.node());
        let mut by = self.witness.know_more(taken.id, taken.reach);
        by.retain(|(node, incarnation)| *node != number && self.runs(*node as usize - 1, *incarnation));
        if by.is_empty() || self.allowed_damage.identities().life(number) != taken.life {
            self.witness.reached("snapshots that nobody would have missed anything in");
            return None;
        }
        if !self.may_double(index) || !self.end(index, power) {
            return None;
        }
        self.members[index].machine.drive().exchange(&taken.snapshot);
        self.allowed_damage.doubts(number, DiskHistory::Restored);
        self.witness.reached("disks put back to a snapshot");
        self.boot(index);
        Some(self.due_refusal(index, RefusalReason::Restored { by }))
    }

    /// Copies a node's disk to another machine, and starts that machine. The node goes on, or is started again at the same time.
    pub(crate) fn copy(&mut self, index: usize, running: bool) -> Option<DueRefusal> {
        if !self.may_double(index) || (!running && !self.end(index, false)) {
            return None;
        }
        let changes = self.allowed_damage.identities().changes();
        self.allowed_damage.doubts(self.members[index].machine.node(), DiskHistory::Copied);
        let drive = self.members[index].machine.drive();
        let (snapshot, was_admitted) = (drive.snapshot(), is_settled(drive));
        self.boot(index);
        let foreign = self.start_copy(index, &snapshot);
        self.witness.reached("copies of disks that were started");
        Some(self.due_refusal(index, RefusalReason::Copied { foreign, changes, was_admitted }))
    }

    /// A machine of the initial list does not start yet: it will get a copy of another machine's disk.
    pub(crate) fn hold_back(&mut self, index: usize) {
        self.members[index].is_held_back = true;
    }

    /// The machine that was held back starts with a copy of another machine's disk, which has no cluster yet.
    pub(crate) fn start_clone(&mut self, from: usize, index: usize) -> Option<DueRefusal> {
        self.members[index].is_held_back = false;
        let original = self.members[from].machine.drive();
        let is_blank = !is_settled(original) && !original.durable_of(FileClass::Identity).is_empty();
        let is_clone = is_blank && self.members[from].live().is_some() && !self.members[index].machine.is_running();
        if is_clone {
            self.members[index].machine.drive().exchange(&original.snapshot());
            for double in [from, index] {
                self.allowed_damage.doubts(self.members[double].machine.node(), DiskHistory::Cloned);
            }
            self.witness.reached("clones of blank nodes that were started");
        }
        self.boot(index);
        is_clone.then(|| self.due_refusal(index, RefusalReason::Cloned { from }))
    }

    /// A machine that was refused because it is a clone begins again with an empty disk.
    pub(crate) fn reset(&mut self, index: usize) {
        self.wipe(index);
        self.allowed_damage.expect(self.members[index].machine.node());
        self.boot(index);
    }

    /// A node has stopped because an initial member that it had accepted began again. All begin again, unless one of them has a cluster:
    /// then that one tells the others.
    pub(crate) fn reset_all(&mut self, index: usize) {
        if self.drives().iter().any(is_settled) {
            self.members[index].machine.kill();
            return self.boot(index);
        }
        self.witness.reached("clusters that were begun again because of a clone");
        (0..self.members.len()).for_each(|index| self.reset(index));
    }

    /// By now it must be decided which node stays.
    pub(crate) fn judge(&mut self, due_refusal: &DueRefusal) {
        let (index, is_due) = (due_refusal.index, due_refusal.due_ns <= global_now());
        let (runs, number) = (self.runs(index, due_refusal.incarnation), self.members[index].machine.node());
        let found = match &due_refusal.kind {
            RefusalReason::Restored { by } => {
                let remembers = by.iter().find(|(node, incarnation)| self.runs(*node as usize - 1, *incarnation));
                remembers.filter(|_| runs && is_due).map(|(node, _)| {
                    format!(
                        "n{number} runs on an old snapshot of its disk, and n{node}, which remembers newer state of it, has not refused it"
                    )
                })
            }
            RefusalReason::Copied { foreign, changes, was_admitted } => {
                let changes = self.allowed_damage.identities().changes() - changes;
                let copy_runs = self.switch_off(*foreign);
                if runs && !copy_runs {
                    self.allowed_damage.outlives_copy(number);
                }
                let both = (runs && copy_runs && is_due && *was_admitted).then(|| {
                    format!("n{number} and a copy of its disk both run, after {changes} changes of the membership")
                });
                both.or_else(|| {
                    let many = changes > CHANGES_MAX;
                    many.then(|| {
                        format!("while n{number} and a copy of its disk ran, the membership changed {changes} times")
                    })
                })
            }
            RefusalReason::Cloned { from } => self.judge_clones(*from, index).filter(|_| is_due),
        };
        if let Some(what) = found {
            self.witness.report(Violation::new(DOUBLES_ARE_REFUSED, what, vec![]));
        }
        self.bell.wake();
    }

    /// Whether two machines run with one identity; if not, what both say counts again.
    fn judge_clones(&self, from: usize, index: usize) -> Option<String> {
        let id = |index: usize| self.members[index].live().map(|live| live.node.node_id().0);
        let numbers = [from, index].map(|index| self.members[index].machine.node());
        if let Some(id) = id(from).filter(|own| id(index) == Some(*own)) {
            return Some(format!("n{} and n{} run with the same node id, {id:016x}", numbers[0], numbers[1]));
        }
        let others = [numbers[1], numbers[0]];
        for ((index, number), other) in [from, index].into_iter().zip(numbers).zip(others) {
            if let Some(id) = id(index).filter(|_| self.allowed_damage.is_doubted(number)) {
                self.allowed_damage.trusts(number);
                self.allowed_damage.identities().settles(id, number, other);
                self.witness.is_called(number, id);
            }
        }
        None
    }
}
