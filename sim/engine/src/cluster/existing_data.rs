//! What differs in a cluster that starts with [existing data](crate::launcher).

use std::sync::Arc;

use quorate_check::history::Violation;

use super::SimCluster;
use crate::launcher::Launcher;
use crate::platform::{Machine, Snapshot};

impl SimCluster {
    /// Fills the disks, and creates the launcher for the machines. Call it before any fault or process.
    pub(crate) fn install(&mut self, disks: &[Snapshot], create: impl FnOnce(&[Machine]) -> Option<Arc<dyn Launcher>>) {
        let machines: Vec<_> = self.members.iter().map(|member| member.machine.clone()).collect();
        for (machine, disk) in machines.iter().zip(disks) {
            machine.drive().exchange(disk);
        }
        self.launcher = create(&machines);
    }

    /// Runs the launcher's checks of the recovered cluster.
    pub(crate) async fn finish_launch(&self) -> Result<(), Violation> {
        let Some(launcher) = &self.launcher else { return Ok(()) };
        let running = self.healthy().filter(|member| member.live().is_some());
        launcher.finish(running.map(|member| member.machine.node()).collect()).await
    }

    /// Whether a single node may have the only copy of the state. The first command that is applied shows that a quorum
    /// has it.
    pub(crate) fn awaits_existing_data(&self) -> bool {
        self.launcher.is_some() && self.monitor.furthest_applied().is_none()
    }

    /// Whether no start of this machine's node has completed yet. Until then its disk may have the files of an earlier
    /// cluster, and a start may replace its store by the existing data.
    pub(super) fn is_first_launch(&self, machine: u32) -> bool {
        self.launcher.is_some() && self.fault_model.identities().current_id(machine).is_none()
    }
}
