//! The end of an upgrade that the restarts of a run have left incomplete.

use super::{SimCluster, SimMember};

impl SimCluster {
    /// The highest machine version that a running node has applied.
    pub(crate) fn machine_version(&self) -> Option<u32> {
        self.members.iter().filter_map(SimMember::live).map(|live| live.node.machine_version()).max()
    }

    /// Restarts a node with a newer binary, if it is down or its own is older than `version`, and the fault model
    /// allows it. Returns whether it did.
    pub(crate) fn upgrade(&mut self, index: usize, version: u32) -> bool {
        self.upgrades_min = 1;
        let member = &self.members[index];
        let is_restarted = !member.machine.is_running() || (member.version < version && self.crash(index, false));
        self.boot(index);
        is_restarted
    }

    /// Whether every member is healthy, and runs a binary that has this version.
    pub(crate) fn all_support(&self, version: u32) -> bool {
        let upgraded: Vec<_> = self.healthy().filter(|it| it.version >= version).filter_map(SimMember::live).collect();
        let is_upgraded = |id| upgraded.iter().any(|live| live.node.node_id() == id);
        upgraded.first().is_some_and(|live| live.node.membership().members.into_keys().all(is_upgraded))
    }
}
