//! Injects disk faults and crashes at crash points.

use std::path::Path;
use std::time::Duration;

use super::{FaultEnd, Nemesis, crash, victim};
use crate::cluster::SimCluster;
use crate::fault_model::{DATA_DIR, has_cluster};
use crate::plan::{DiskFault, Place, Rot, TailLoss, Victim};
use crate::platform::{FileClass, Trap, TrapKind, global_now};
use crate::trace::Event;

impl Nemesis<'_> {
    pub(super) fn inject_disk(&mut self, cluster: &mut SimCluster, fault: &DiskFault, for_ms: u64) -> Option<FaultEnd> {
        let index = victim(cluster, fault.victim());
        let drive = cluster.members[index].machine.drive().clone();
        match fault {
            // As before a bootstrap: the other nodes could not replace what this one loses.
            DiskFault::Rot { .. } | DiskFault::LoseWrite { .. } | DiskFault::Wipe { .. } | DiskFault::Full { .. }
                if cluster.awaits_existing_data() =>
            {
                None
            }
            DiskFault::Fail { act, class, nth, .. } => {
                drive.set_trap(Trap { nth: *nth, kind: TrapKind::Fail { act: *act, class: *class } });
                self.arm(index, fault, for_ms);
                None
            }
            DiskFault::CrashPoint { point, nth, .. } => {
                drive.set_trap(Trap { nth: *nth, kind: TrapKind::Cut(point) });
                self.arm(index, fault, for_ms);
                None
            }
            DiskFault::LoseWrite { elsewhere, nth, .. } => {
                let node = cluster.members[index].machine.node();
                if cluster.fault_model.may_lose_write(&cluster.drives(), node) {
                    let kind = TrapKind::Lose { class: FileClass::Store, elsewhere: *elsewhere };
                    drive.set_trap(Trap { nth: *nth, kind });
                }
                None
            }
            DiskFault::Slow { factor, .. } => {
                cluster.slow_down(index, *factor);
                Some(FaultEnd::DiskSpeed(index))
            }
            DiskFault::SlowSyncs { class, ms, .. } => {
                drive.slow_syncs(*class, Duration::from_millis(*ms), Duration::from_millis(for_ms));
                None
            }
            DiskFault::Wipe { .. } => {
                if cluster.fault_model.may_wipe(&cluster.drives(), cluster.members[index].machine.node()) {
                    cluster.wipe(index);
                    if self.plan.setup.replaces_lost_members {
                        cluster.let_replace_lost_member(index);
                    }
                    return Some(FaultEnd::Boot(vec![index]));
                }
                None
            }
            // A node that has not created its first files has no reserved space yet.
            DiskFault::Full { .. } if !has_cluster(&drive) => None,
            DiskFault::Full { room_kib, restart, .. } => {
                fill(cluster, index, room_kib << 10);
                if *restart {
                    self.schedule_in(for_ms / 3, FaultEnd::Crash { index, power: false, for_ms: for_ms / 6 });
                }
                Some(FaultEnd::DiskSpace(index))
            }
            DiskFault::Rot { place: Place::RunningStore, rot: Rot::Bit, pick, .. } if self.plan.setup.values_rot => {
                corrupt_value(cluster, index, *pick);
                None
            }
            DiskFault::Rot { place: place @ (Place::RunningLog | Place::RunningStore), rot, pick, .. } => {
                corrupt(cluster, index, *place, *rot, *pick);
                None
            }
            DiskFault::Rot { place, rot, pick, power, .. } => {
                let ending = crash(cluster, vec![index], *power);
                corrupt(cluster, index, *place, *rot, *pick);
                Some(ending)
            }
        }
    }

    fn arm(&mut self, index: usize, fault: &DiskFault, for_ms: u64) {
        self.armed.push((index, fault.clone(), for_ms));
    }

    /// Removes and returns the node's first matching armed fault.
    fn take_armed(&mut self, index: usize, fits: impl Fn(&DiskFault) -> bool) -> Option<(DiskFault, u64)> {
        let at = self.armed.iter().position(|(whose, fault, _)| *whose == index && fits(fault))?;
        let (_, fault, for_ms) = self.armed.remove(at);
        Some((fault, for_ms))
    }

    /// Handles a node that has stopped because its disk failed.
    pub(super) fn disk_failed(&mut self, index: usize) {
        let armed = self.take_armed(index, |fault| matches!(fault, DiskFault::Fail { .. }));
        let (linger, power, for_ms) = match armed {
            Some((DiskFault::Fail { linger_ms, power, .. }, for_ms)) => (linger_ms, power, for_ms),
            _ => (0, false, 100),
        };
        self.schedule_in(linger, FaultEnd::Crash { index, power, for_ms });
    }

    /// Kills the process or cuts the power at the instant at which its disk reached a crash point.
    pub(super) fn crash_at_point(&mut self, cluster: &mut SimCluster, index: usize) {
        let Some((at, point)) = cluster.members[index].machine.drive().cut() else { return };
        if at > global_now() && at < self.plan.heal_ms * super::MS {
            // The disk was stalled meanwhile.
            self.schedule_at(at, FaultEnd::CrashPoint(index));
            return;
        }
        let fits = |fault: &DiskFault| matches!(fault, DiskFault::CrashPoint { point: at, .. } if **at == *point);
        let (power, for_ms) = match self.take_armed(index, fits) {
            Some((DiskFault::CrashPoint { power, .. }, for_ms)) => (power, for_ms),
            _ => (false, 0),
        };
        if point.is_of_an_install() && cluster.members[index].live().is_some() {
            // Not during a start, which reaches some of these points, too.
            cluster.monitor().reached("crashes while a snapshot was received or installed");
        }
        let ending = crash(cluster, vec![index], power);
        self.schedule_in(for_ms, ending);
    }
}

/// Fills a disk except for `free_bytes`. If reservations have no effect on this disk, the size of the node's reserve
/// also stays free: the node could not survive without it.
pub(crate) fn fill(cluster: &mut SimCluster, index: usize, free_bytes: u64) {
    let drive = cluster.members[index].machine.drive().clone();
    let reserve = || drive.content(&Path::new(DATA_DIR).join("reserve")).map_or(0, |content| content.len() as u64);
    let left = if drive.reserves_nothing() { reserve() } else { 0 };
    cluster.set_capacity(index, Some(drive.used_bytes() + left + free_bytes));
}

/// Crashes a node, and removes the end of its log.
pub(super) fn lose_log_tail(
    cluster: &mut SimCluster,
    whose: Victim,
    loss: TailLoss,
    pick: u64,
    power: bool,
) -> Option<FaultEnd> {
    if cluster.awaits_existing_data() {
        return None;
    }
    let index = victim(cluster, whose);
    let ending = crash(cluster, vec![index], power);
    let node = cluster.members[index].machine.node();
    trace_corruption(cluster, node, cluster.fault_model.lose_log_tail(&cluster.drives(), node, loss, pick));
    Some(ending)
}

fn corrupt(cluster: &SimCluster, index: usize, place: Place, rot: Rot, pick: u64) {
    let node = cluster.members[index].machine.node();
    trace_corruption(cluster, node, cluster.fault_model.corrupt(&cluster.drives(), node, place, rot, pick));
}

fn corrupt_value(cluster: &SimCluster, index: usize, pick: u64) {
    let node = cluster.members[index].machine.node();
    let Some(live) = cluster.members[index].live() else { return };
    let done = cluster.fault_model.corrupt_value(&cluster.drives(), node, &live.node.store().view(), pick);
    trace_corruption(cluster, node, done);
}

fn trace_corruption(cluster: &SimCluster, node: u32, done: Result<(), &'static str>) {
    let at = global_now();
    let subject = done.err().unwrap_or("done");
    cluster.world.trace().event(Event { at, node, kind: "corruption", subject, numbers: [0, 0], payload: &[] });
}
