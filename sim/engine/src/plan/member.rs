//! Operator actions on nodes and on the membership. Drawn from their own stream, with their own weights.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::choice::{in_a_burst, weighted};
use super::{DiskFault, FaultSpec, NodeSetup, TimedFault, Victim};
use crate::SplitMix;

/// An operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberFault {
    /// The process is stopped gracefully, and restarted when the fault ends.
    Restart(Victim),
    /// The member is removed. When the fault ends, its machine joins again with an empty disk.
    Remove(Victim),
    /// If the node has lost its data, is permanently corrupt, or never took part: its member is removed, and its
    /// machine joins with an empty disk.
    Replace(u32),
    /// The leadership is transferred to the node.
    Transfer(u32),
    /// The process is killed, and restarted under another address when the fault ends. From then on every node that
    /// starts has the new address in its settings.
    Move(Victim),
    /// All nodes move at once.
    MoveAll,
}

/// The classes, in the order of `draw_kind`.
pub(super) const CLASSES: [&str; 6] =
    ["graceful restart", "removal", "replacement", "leadership transfer", "new address", "new addresses of all nodes"];

/// The share of runs with operator actions.
const PER_MILLE: u32 = 250;
/// The share of in-memory runs.
const MEMORY_PER_MILLE: u32 = 100;
/// The share of runs in which all lost nodes are replaced at the end.
const REPAIRS_PER_MILLE: u32 = 500;

impl MemberFault {
    pub(super) fn class(self) -> &'static str {
        CLASSES[match self {
            Self::Restart(_) => 0,
            Self::Remove(_) => 1,
            Self::Replace(_) => 2,
            Self::Transfer(_) => 3,
            Self::Move(_) => 4,
            Self::MoveAll => 5,
        }]
    }

    /// The affected node; `None` if all are affected.
    pub(super) fn victim(self) -> Option<Victim> {
        match self {
            Self::Restart(victim) | Self::Remove(victim) | Self::Move(victim) => Some(victim),
            Self::Replace(node) | Self::Transfer(node) => Some(Victim::Node(node)),
            Self::MoveAll => None,
        }
    }
}

impl fmt::Display for MemberFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Restart(victim) => write!(f, "restart {victim} gracefully"),
            Self::Remove(victim) => write!(f, "remove {victim} from the cluster"),
            Self::Replace(node) => write!(f, "replace n{node} if it is lost"),
            Self::Transfer(node) => write!(f, "transfer leadership to n{node}"),
            Self::Move(victim) => write!(f, "change the address of {victim}"),
            Self::MoveAll => f.write_str("change the addresses of all nodes"),
        }
    }
}

/// The operator actions of a run.
#[derive(Debug, Default)]
pub(super) struct DrawnMembers {
    pub(super) faults: Vec<TimedFault>,
    /// Machines that are not initial members.
    pub(super) spares: u32,
}

/// Draws whether the cluster is in-memory.
pub(super) fn draw_memory(rng: &mut SplitMix) -> bool {
    rng.chance(MEMORY_PER_MILLE)
}

/// Draws the operator actions.
pub(super) fn draw(
    rng: &mut SplitMix,
    nodes: u32,
    heal_ms: u64,
    bursts_ms: &[u64],
    setup: &mut NodeSetup,
) -> DrawnMembers {
    setup.repairs = rng.chance(REPAIRS_PER_MILLE);
    if !rng.chance(PER_MILLE) {
        return DrawnMembers::default();
    }
    let spares = if rng.chance(500) { rng.between(1, 2) as u32 } else { 0 };
    let weights: Vec<u64> = [6, 6, 8, 3, 3, 1].map(|most| if rng.chance(600) { rng.below(most + 1) } else { 0 }).into();
    let weights = if weights.iter().all(|weight| *weight == 0) { vec![0, 1, 1, 0, 0, 0] } else { weights };
    let every_ms = rng.skewed(300, 3_000);
    let for_ms_max = rng.skewed(100, 4_000);
    let mut at_ms = rng.between(800, 2_500);
    let mut faults = Vec::new();
    while at_ms < heal_ms {
        let kind = draw_kind(rng, &weights, nodes, nodes + spares);
        let begins = if rng.chance(400) { in_a_burst(rng, bursts_ms) } else { at_ms };
        let for_ms = rng.skewed(5, for_ms_max).min(heal_ms - begins);
        if let MemberFault::Replace(node) = kind
            && node <= nodes
            && !setup.memory
            && rng.chance(700)
        {
            let kind = FaultSpec::Disk(DiskFault::Wipe { victim: Victim::Node(node) });
            let sooner = begins.saturating_sub(rng.skewed(1, 2_000)).max(1);
            faults.push(TimedFault { at_ms: sooner, for_ms: for_ms.min(begins - sooner), kind });
        }
        faults.push(TimedFault { at_ms: begins, for_ms, kind: FaultSpec::Member(kind) });
        at_ms += rng.between(1, 2 * every_ms);
    }
    DrawnMembers { faults, spares }
}

fn draw_kind(rng: &mut SplitMix, weights: &[u64], nodes: u32, machines: u32) -> MemberFault {
    let class = weighted(rng, weights);
    let node = 1 + rng.below(u64::from(nodes)) as u32;
    let machine = 1 + rng.below(u64::from(machines)) as u32;
    let victim = if rng.chance(350) { Victim::Leader } else { Victim::Node(machine) };
    match class {
        0 => MemberFault::Restart(victim),
        1 => MemberFault::Remove(victim),
        // Spares take part only if they replace a node.
        2 if machines > nodes && rng.chance(400) => MemberFault::Replace(machine.max(nodes + 1)),
        2 => MemberFault::Replace(node),
        3 => MemberFault::Transfer(machine),
        4 => MemberFault::Move(victim),
        _ => MemberFault::MoveAll,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn every_class_is_drawn_and_spares_join() {
        let mut classes = BTreeMap::new();
        let mut joined = 0;
        let mut rng = SplitMix::new(1);
        for spares in (0..3).cycle().take(3_000) {
            let kind = draw_kind(&mut rng, &[1; CLASSES.len()], 3, 3 + spares);
            *classes.entry(kind.class()).or_insert(0) += 1;
            joined += u32::from(FaultSpec::Member(kind).nodes().iter().any(|node| *node > 3));
        }
        assert_eq!(classes.len(), CLASSES.len(), "{classes:?}");
        assert!(classes.values().all(|count| *count > 300) && joined > 300, "{classes:?} {joined}");
    }
}
