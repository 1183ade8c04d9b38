//! Operator mistakes with disks, settings and initial cluster lists. Drawn from their own stream and weights.
//!
//! Most mistakes are detected reliably only without other faults (README, the table of faults): the nodes that remember
//! what a node acknowledged must be up and reachable. So each mistake comes with a quiet period, and other faults occur
//! only before and after it.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::choice::{two_nodes, weighted};
use super::{FaultSpec, MemberFault, TimedFault, Victim};
use crate::SplitMix;

/// A node whose disk is older than its peers remember is rejected and stops within this time of its start.
pub const FOUND_WITHIN_MS: u64 = 3_000;
/// How long a node may run after its copy has taken over its address in the membership. Only then can the peers probe
/// the copy. The node needs up to three rounds of pings: one in flight, one that starts a probe, one for the result.
pub(crate) const DISPLACED_WITHIN_MS: u64 = 6_000;
/// The additional time until a node is rejected whose disk was restored or copied from before its admission. It serves
/// nothing, and may ask dead addresses before it reaches a peer.
pub(crate) const DEAD_ADDRESS_DELAY_MS: u64 = 3_000;

/// An operator mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Mistake {
    /// A snapshot of the disk is taken. When the fault ends, the node crashes and restarts from the snapshot, without
    /// everything that it has acknowledged since.
    Restore {
        /// The node.
        node: u32,
        /// Whether the crash is a power loss rather than a kill.
        power: bool,
    },
    /// The disk is copied to another machine, which starts with the same name and initial cluster list, and its own
    /// address. The copy is switched off when the fault ends, or later if the deadline for its rejection has moved.
    Copy {
        /// The node.
        node: u32,
        /// Whether the node keeps running while its disk is copied. If not, both start at the same time.
        running: bool,
    },
    /// An initial member was cloned from another before either had a cluster, so both have the same identity. The
    /// original starts at time 0, the clone when the fault ends. Possible only at the start of a run.
    Clone {
        /// The node that is copied.
        from: u32,
        /// The node that starts late.
        to: u32,
    },
    /// From now on every node starts with `--force-new-cluster` in its environment.
    ForceFlag,
    /// Other machines bootstrap their own cluster, and their initial cluster list names a node of this one. They are
    /// switched off when the fault ends.
    Staging {
        /// The number of these machines.
        machines: u32,
        /// The node that their list also names.
        listed: u32,
        /// Whether their list has the token of this cluster.
        same_token: bool,
    },
    /// A machine is configured to join this cluster by mistake: it has another token, a cluster of its own, or
    /// not the peer token. It is switched off when the fault ends.
    Join {
        /// Whether it has a cluster of its own.
        settled: bool,
        /// Whether it has the token of this cluster, unless it could then join.
        same_token: bool,
    },
    /// An operator removes a member while another is down, which would lose the quorum. The request must be rejected.
    /// Only in [`Maintenance`](super::Maintenance) runs.
    Remove {
        /// The node to remove, which is running.
        node: u32,
    },
}

/// The classes, in the order of `draw_kind`, and their weights.
pub(super) const CLASSES: [(&str, u64); 6] = [
    ("restored disk", 6),
    ("copied disk", 5),
    ("clone of a blank node", 3),
    ("leftover force flag", 4),
    ("list that names a node of another cluster", 4),
    ("join of a foreign machine", 3),
];

/// The share of runs with a mistake.
const PER_MILLE: u32 = 250;

impl Mistake {
    pub(super) fn class(self) -> &'static str {
        CLASSES[match self {
            Self::Restore { .. } => 0,
            Self::Copy { .. } => 1,
            Self::Clone { .. } => 2,
            Self::ForceFlag => 3,
            Self::Staging { .. } => 4,
            Self::Join { .. } => 5,
            Self::Remove { .. } => return "removal that would lose the quorum",
        }]
        .0
    }

    /// The affected nodes; empty if all are affected.
    pub(super) fn nodes(self) -> Vec<u32> {
        match self {
            Self::Restore { node, .. } | Self::Copy { node, .. } | Self::Remove { node } => vec![node],
            Self::Clone { from, to } => vec![from, to],
            Self::Staging { listed, .. } => vec![listed],
            Self::ForceFlag | Self::Join { .. } => vec![],
        }
    }

    /// Whether the mistake is impossible in an in-memory cluster.
    pub(super) fn needs_disks(self) -> bool {
        !matches!(self, Self::Staging { .. } | Self::Join { .. } | Self::Remove { .. })
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let token = |same| if same { "the same token" } else { "another token" };
        match self {
            Self::Restore { node, power } => {
                let ends = if *power { "power" } else { "process" };
                write!(f, "take a snapshot of the disk of n{node}, end its {ends}, and restore it")
            }
            Self::Copy { node, running: true } => write!(f, "start a copy of the disk of n{node} while it runs"),
            Self::Copy { node, running: false } => write!(f, "stop n{node}, copy its disk, and start both"),
            Self::Clone { from, to } => write!(f, "n{to} is a clone of n{from}, which has no cluster yet"),
            Self::ForceFlag => f.write_str("--force-new-cluster is set on all nodes"),
            Self::Staging { machines, listed, same_token } => {
                write!(f, "a list of {machines} other machines, with {}, names n{listed}", token(*same_token))
            }
            Self::Join { settled, same_token } => {
                let who = if *settled { "with a cluster of its own" } else { "without a cluster" };
                write!(f, "a machine {who}, with {}, tries to join", token(*same_token))
            }
            Self::Remove { node } => write!(f, "request the removal of n{node}, which the quorum needs"),
        }
    }
}

/// The mistake of a run.
#[derive(Debug, Default)]
pub(super) struct DrawnMistakes {
    pub(super) faults: Vec<TimedFault>,
    /// The period without other faults.
    pub(super) quiet: Range<u64>,
    /// Additional client bursts.
    pub(super) bursts_ms: Vec<u64>,
}

impl DrawnMistakes {
    fn add(&mut self, time: Range<u64>, kind: FaultSpec) {
        self.faults.push(TimedFault { at_ms: time.start, for_ms: time.end - time.start, kind });
    }

    /// Removes the faults from the quiet period, and ends earlier faults before it.
    pub(super) fn clear_quiet_period(&self, faults: &mut Vec<TimedFault>) {
        faults.retain(|fault| !self.quiet.contains(&fault.at_ms));
        for fault in faults.iter_mut().filter(|fault| fault.at_ms < self.quiet.start) {
            fault.for_ms = fault.for_ms.min(self.quiet.start - fault.at_ms);
        }
    }
}

/// A leader is certain to exist only after this time.
const SETTLED_MS: u64 = 1_000;
/// Other faults end this long before the mistake, so that the nodes that they stopped are back.
const FAULT_FREE_MS: u64 = 400;

/// Draws one mistake, or none, for a run of at least 5,000 ms.
pub(super) fn draw(rng: &mut SplitMix, nodes: u32, heal_ms: u64, memory: bool) -> DrawnMistakes {
    if rng.chance(PER_MILLE) { draw_one(rng, nodes, heal_ms, memory) } else { DrawnMistakes::default() }
}

fn draw_one(rng: &mut SplitMix, nodes: u32, heal_ms: u64, memory: bool) -> DrawnMistakes {
    let mut drawn = DrawnMistakes::default();
    let class = weighted(rng, &CLASSES.map(|(_, weight)| weight));
    let last = heal_ms - FOUND_WITHIN_MS - 100;
    let (node, other) = two_nodes(rng, nodes);
    match class {
        0 => restore(rng, &mut drawn, (node, other), last),
        1 => copy(rng, &mut drawn, node, last),
        2 => {
            let late = rng.between(50, 700);
            drawn.add(0..late, FaultSpec::Mistake(Mistake::Clone { from: node, to: other }));
            drawn.quiet = 0..late + FOUND_WITHIN_MS + 1;
        }
        3 => force_flag(rng, &mut drawn, nodes, heal_ms),
        4 => {
            let mistake =
                Mistake::Staging { machines: rng.between(1, 3) as u32, listed: node, same_token: rng.chance(600) };
            foreign(rng, &mut drawn, heal_ms, mistake);
        }
        _ => {
            let settled = rng.chance(500);
            let same_token = rng.chance(500);
            foreign(rng, &mut drawn, heal_ms, Mistake::Join { settled, same_token });
        }
    }
    let needs_disks = |fault: &TimedFault| matches!(fault.kind, FaultSpec::Mistake(mistake) if mistake.needs_disks());
    if memory && drawn.faults.iter().any(needs_disks) {
        return DrawnMistakes::default();
    }
    drawn
}

/// The rejection is due later if the node was not admitted yet, or if both start at the same time and the copy
/// displaces the node. A run that is long enough stays quiet until then.
fn copy(rng: &mut SplitMix, drawn: &mut DrawnMistakes, node: u32, last: u64) {
    let first = SETTLED_MS + FAULT_FREE_MS;
    let running = rng.chance(500);
    let delay = if running { DEAD_ADDRESS_DELAY_MS } else { DISPLACED_WITHIN_MS };
    let extension = if first + delay <= last { delay } else { 0 };
    let at = rng.between(first, last - extension);
    drawn.add(at..at + FOUND_WITHIN_MS, FaultSpec::Mistake(Mistake::Copy { node, running }));
    drawn.quiet = at - FAULT_FREE_MS..at + FOUND_WITHIN_MS + extension + 1;
    drawn.bursts_ms = vec![at + rng.between(50, 1_500), at + rng.between(50, 2_500)];
}

/// The snapshot is taken under client load, while another node leads. In some runs the node itself leads later, so that
/// all others have seen its term. If the node was not admitted yet, its rejection is due later. A run that is long
/// enough stays quiet until then.
fn restore(rng: &mut SplitMix, drawn: &mut DrawnMistakes, (node, other): (u32, u32), last: u64) {
    let first = SETTLED_MS + FAULT_FREE_MS;
    let extension = if first + 500 + DEAD_ADDRESS_DELAY_MS <= last { DEAD_ADDRESS_DELAY_MS } else { 0 };
    let last = last - extension;
    let taken = rng.between(first, last - 500);
    let back = rng.between(taken + 500, last.min(taken + 5_000));
    let transfer_ms = taken - rng.between(100, FAULT_FREE_MS);
    drawn.add(transfer_ms..transfer_ms, FaultSpec::Member(MemberFault::Transfer(other)));
    drawn.add(taken..back, FaultSpec::Mistake(Mistake::Restore { node, power: rng.chance(500) }));
    if rng.chance(350) {
        let transfer_ms = taken + rng.between(20, 200);
        drawn.add(transfer_ms..transfer_ms, FaultSpec::Member(MemberFault::Transfer(node)));
    }
    // Otherwise the nodes that remember the newer state may have crashed meanwhile.
    let quiet_from = if rng.chance(700) { taken } else { back };
    drawn.quiet = quiet_from - FAULT_FREE_MS..back + FOUND_WITHIN_MS + extension + 1;
    drawn.bursts_ms = vec![rng.between(taken + 50, back - 200), back + rng.between(50, 2_500)];
}

/// Restarts the nodes one by one or all at once, never for so long that a majority seems lost.
fn force_flag(rng: &mut SplitMix, drawn: &mut DrawnMistakes, nodes: u32, heal_ms: u64) {
    let begins = rng.between(SETTLED_MS + FAULT_FREE_MS, heal_ms - 2_000);
    drawn.add(begins..begins, FaultSpec::Mistake(Mistake::ForceFlag));
    drawn.quiet = begins - FAULT_FREE_MS..heal_ms + 1;
    let mut at = begins + rng.between(1, 300);
    match rng.below(4) {
        0 => drawn.add(at..(at + rng.skewed(5, 1_500)).min(heal_ms), FaultSpec::KillAll),
        1 => drawn.add(at..(at + rng.skewed(5, 1_500)).min(heal_ms), FaultSpec::PowerLossAll),
        how => {
            let pause = rng.skewed(10, 1_500);
            let for_ms_max = rng.skewed(10, 1_500);
            for victim in (1..=nodes).map(Victim::Node) {
                let down = at.min(heal_ms)..(at + rng.between(5, for_ms_max)).min(heal_ms);
                let kind = match how {
                    2 => FaultSpec::Member(MemberFault::Restart(victim)),
                    _ => FaultSpec::PowerLoss(victim),
                };
                drawn.add(down, kind);
                at += rng.between(1, 2 * pause);
            }
        }
    }
}

/// Foreign machines must stay out of the cluster under any other faults.
fn foreign(rng: &mut SplitMix, drawn: &mut DrawnMistakes, heal_ms: u64, mistake: Mistake) {
    let at = if rng.chance(300) { rng.below(300) } else { rng.between(300, heal_ms - 2_000) };
    let end = rng.between(at + 1_500, heal_ms);
    drawn.add(at..end, FaultSpec::Mistake(mistake));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn every_mistake_is_drawn_and_fits_its_quiet_period() {
        let mut classes = BTreeMap::new();
        for seed in 0..3_000 {
            let mut rng = SplitMix::new(seed);
            let nodes = if rng.chance(500) { 3 } else { 5 };
            let heal_ms = rng.between(5_000, 15_000);
            let drawn = draw_one(&mut rng, nodes, heal_ms, seed % 10 == 0);
            let mistakes = drawn.faults.iter().filter_map(|fault| match fault.kind {
                FaultSpec::Mistake(mistake) => Some((fault, mistake)),
                _ => None,
            });
            for (fault, mistake) in mistakes {
                *classes.entry(mistake.class()).or_insert(0) += 1;
                assert!(!(seed % 10 == 0 && mistake.needs_disks()), "{mistake:?}");
                let ends = fault.at_ms + fault.for_ms;
                let found = match mistake {
                    Mistake::Restore { .. } if heal_ms >= 8_000 => ends + FOUND_WITHIN_MS + DEAD_ADDRESS_DELAY_MS,
                    Mistake::Restore { .. } | Mistake::Clone { .. } => ends + FOUND_WITHIN_MS,
                    Mistake::Copy { running: false, .. } if heal_ms >= 10_500 => ends + DISPLACED_WITHIN_MS,
                    Mistake::Copy { running: true, .. } if heal_ms >= 7_500 => ends + DEAD_ADDRESS_DELAY_MS,
                    _ => ends,
                };
                assert!(found <= heal_ms, "{mistake:?} {found} {heal_ms}");
                assert!(!mistake.needs_disks() || drawn.quiet.contains(&found), "{mistake:?} {:?}", drawn.quiet);
            }
            let fits = |fault: &TimedFault| fault.at_ms + fault.for_ms <= heal_ms;
            assert!(drawn.faults.iter().all(fits), "{drawn:?} {heal_ms}");
            assert!(drawn.bursts_ms.iter().all(|at| *at < heal_ms), "{drawn:?} {heal_ms}");
        }
        assert_eq!(classes.len(), CLASSES.len(), "{classes:?}");
        assert!(classes.values().all(|count| *count > 150), "{classes:?}");
    }

    #[test]
    fn quiet_period_excludes_other_faults() {
        let drawn = DrawnMistakes { quiet: 500..900, ..DrawnMistakes::default() };
        let kill = |at_ms, for_ms| TimedFault { at_ms, for_ms, kind: FaultSpec::KillAll };
        let mut faults = vec![kill(100, 50), kill(400, 300), kill(500, 1), kill(899, 5), kill(900, 5)];
        drawn.clear_quiet_period(&mut faults);
        assert_eq!(faults, [kill(100, 50), kill(400, 100), kill(900, 5)]);
    }
}
