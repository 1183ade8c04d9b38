//! The core: the quorum that must serve alone once the faults are over, and the permanent faults of the other nodes.
//!
//! From TigerBeetle's VOPR (`src/vopr.zig`, "liveness mode"): a quorum is healed, the faults of the others become
//! permanent, and the quorum must serve without them. Drawn from its own stream, so the rest of a plan is unaffected.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::SplitMix;

/// A quorum, and the nodes outside it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Core {
    /// The majority that must serve alone; empty if liveness is only checked after everything heals.
    pub members: Vec<u32>,
    /// The fault of each other node during that time.
    pub outsiders: Vec<(u32, PermanentFault)>,
}

/// The permanent fault of a node outside the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PermanentFault {
    /// The process and the disk stay as they were when the faults ended.
    AsItWas,
    /// The process is killed.
    Dead,
    /// The machine is powered off.
    Off,
    /// The process is suspended.
    Paused,
    /// The node runs, isolated in both directions.
    CutOff,
    /// The node can send messages, but receives none.
    Deaf,
    /// The node receives messages, but cannot send any.
    Mute,
    /// The node is behind a firewall: it can open connections, but not accept them.
    Walled,
    /// The node's disk is slower by this factor.
    Slow(u64),
    /// The node's disk is full.
    Full,
}

/// The share of plans with a core.
const PER_MILLE: u32 = 500;

impl Core {
    pub(super) fn draw(seed: u64, nodes: u32) -> Self {
        let mut rng = SplitMix::labelled(seed, "core");
        if !rng.chance(PER_MILLE) || nodes < 3 {
            return Self::default();
        }
        let quorum = nodes / 2 + 1;
        let count = rng.between(u64::from(quorum), u64::from(nodes) - 1) as u32;
        let members = super::choice::some_nodes(&mut rng, nodes, count);
        let others: Vec<u32> = (1..=nodes).filter(|node| !members.contains(node)).collect();
        let outsiders = others.into_iter().map(|node| (node, PermanentFault::draw(&mut rng))).collect();
        Self { members, outsiders }
    }

    /// Checks that the core fits a cluster of this many nodes.
    ///
    /// # Errors
    /// Why the core is invalid.
    pub(super) fn check(&self, nodes: u32) -> Result<(), String> {
        if self.members.is_empty() && self.outsiders.is_empty() {
            return Ok(());
        }
        let mut named: Vec<u32> = self.members.iter().copied().chain(self.outsiders.iter().map(|(n, _)| *n)).collect();
        named.sort_unstable();
        if !named.iter().copied().eq(1..=nodes) {
            return Err(format!(
                "members and outsiders together must be the nodes 1 to {nodes}, each once, but are {named:?}"
            ));
        }
        if self.members.len() as u32 <= nodes / 2 {
            return Err(format!("{} of {nodes} nodes are not a majority", self.members.len()));
        }
        match self
            .outsiders
            .iter()
            .find(|(_, fault)| matches!(fault, PermanentFault::Slow(times) if !(1..=1_000).contains(times)))
        {
            Some((node, fault)) => Err(format!("{fault:?} of node {node} is not in 1 to 1000")),
            None => Ok(()),
        }
    }

    /// Whether the plan has no core.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }
}

impl PermanentFault {
    fn draw(rng: &mut SplitMix) -> Self {
        match rng.below(14) {
            0 | 1 => Self::AsItWas,
            2 => Self::Dead,
            3 => Self::Off,
            4 => Self::Paused,
            5 => Self::CutOff,
            6..9 => Self::Deaf,
            9 => Self::Mute,
            10 => Self::Slow(rng.between(5, 40)),
            11 | 12 => Self::Walled,
            _ => Self::Full,
        }
    }

    /// The name of the fault's class, for statistics.
    pub fn class(self) -> &'static str {
        match self {
            Self::AsItWas => "minority nodes left unhealed",
            Self::Dead => "minority nodes killed",
            Self::Off => "minority nodes powered off",
            Self::Paused => "minority nodes paused",
            Self::CutOff => "minority nodes isolated",
            Self::Deaf => "minority nodes that cannot receive",
            Self::Mute => "minority nodes that cannot send",
            Self::Walled => "minority nodes behind a firewall",
            Self::Slow(_) => "minority nodes with a slow disk",
            Self::Full => "minority nodes with a full disk",
        }
    }
}

impl fmt::Display for PermanentFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.class())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn cores_are_majorities_and_every_permanent_fault_is_drawn() {
        let mut classes = BTreeSet::new();
        let mut empty = 0;
        for seed in 0..500 {
            let nodes = if seed % 2 == 0 { 3 } else { 5 };
            let core = Core::draw(seed, nodes);
            core.check(nodes).expect("drawn cores are valid");
            empty += u32::from(core.is_empty());
            assert!(core.is_empty() || !core.outsiders.is_empty());
            classes.extend(core.outsiders.iter().map(|(_, fault)| fault.class()));
        }
        assert_eq!(classes.len(), 10, "{classes:?}");
        assert!((150..350).contains(&empty), "{empty}");
    }

    #[test]
    fn invalid_core_is_rejected() {
        let deaf = |nodes: &[u32]| nodes.iter().map(|node| (*node, PermanentFault::Deaf)).collect::<Vec<_>>();
        for (members, outsiders, expected) in [
            (vec![1], deaf(&[2, 3]), "not a majority"),
            (vec![1, 2], deaf(&[]), "each once"),
            (vec![1, 2], deaf(&[2]), "each once"),
            (vec![1, 2, 3], deaf(&[4]), "each once"),
            (vec![1, 2], vec![(3, PermanentFault::Slow(0))], "not in 1 to 1000"),
        ] {
            let error = Core { members, outsiders }.check(3).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
        Core { members: vec![3, 1], outsiders: deaf(&[2]) }.check(3).expect("a core");
        Core::default().check(3).expect("none");
    }
}
