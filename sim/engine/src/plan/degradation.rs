//! Conditions that persist: slow or hung disks, distant nodes, broken links and starved processes.
//!
//! A fault ends, and the cluster must serve afterwards. A condition does not end while it is judged: the cluster must
//! serve in spite of it, or report why it cannot. Conditions begin once the cluster has recovered from the faults.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

/// The conditions of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Degradation {
    /// They begin together.
    pub conditions: Vec<Condition>,
    /// How the leader is lost after the cluster has been judged under the conditions. It is then judged again.
    pub leader_loss: Option<LeaderLoss>,
}

/// One persistent condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Condition {
    /// Every sync takes about this many milliseconds, and no longer.
    SlowSyncs(Role, u64),
    /// The disk completes no operation.
    HungDisk(Role),
    /// A round trip to any other node takes this many milliseconds.
    RoundTrip(Role, u64),
    /// Each connection to the node is limited to this many KiB/s.
    NarrowLink(Role, u64),
    /// Traffic from the first nodes to the second is blocked.
    OneWay(Role, Role),
    /// Traffic between these nodes is blocked.
    Link(Role, Role),
    /// The process runs for a moment, and then gets no CPU time for this many milliseconds, again and again.
    Starved(Role, u64),
}

/// The nodes that a condition affects, by their roles when the conditions begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Role {
    /// The leader.
    Leader,
    /// One follower, from 1, in the order of the nodes.
    Follower(u32),
    /// Every node but the leader.
    Followers,
    /// Every node.
    All,
}

/// How a leader is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LeaderLoss {
    /// `kill -9`: the followers see their connections close.
    Kill,
    /// The power fails: the followers only hear nothing more.
    PowerLoss,
    /// The process stops gracefully.
    Stop,
}

impl Degradation {
    /// These conditions, and then this loss of the leader.
    pub fn new(conditions: Vec<Condition>, leader_loss: Option<LeaderLoss>) -> Self {
        Self { conditions, leader_loss }
    }

    /// Whether the run ends with its recovery from the faults.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty() && self.leader_loss.is_none()
    }

    /// Checks that the conditions fit a cluster of this many nodes.
    pub(super) fn check(&self, nodes: u32) -> Result<(), String> {
        for condition in &self.conditions {
            let is_missing = |role: &Role| matches!(role, Role::Follower(number) if !(1..nodes).contains(number));
            if let Some(role) = condition.roles().into_iter().find(is_missing) {
                return Err(format!("{nodes} nodes have no {role} ({condition})"));
            }
            if let Some((value, range)) = condition.value().filter(|(value, range)| !range.contains(value)) {
                return Err(format!("{value} is not in {} to {} ({condition})", range.start(), range.end()));
            }
        }
        Ok(())
    }
}

impl Condition {
    fn roles(self) -> Vec<Role> {
        match self {
            Self::SlowSyncs(role, _)
            | Self::HungDisk(role)
            | Self::RoundTrip(role, _)
            | Self::NarrowLink(role, _)
            | Self::Starved(role, _) => vec![role],
            Self::OneWay(from, to) | Self::Link(from, to) => vec![from, to],
        }
    }

    /// The number in the condition, and its valid range.
    fn value(self) -> Option<(u64, RangeInclusive<u64>)> {
        match self {
            Self::SlowSyncs(_, ms) => Some((ms, 1..=3_000)),
            Self::RoundTrip(_, ms) | Self::Starved(_, ms) => Some((ms, 1..=1_000)),
            // As for the fault `SlowLink`.
            Self::NarrowLink(_, kib_per_s) => Some((kib_per_s, 80..=1 << 20)),
            Self::HungDisk(_) | Self::OneWay(..) | Self::Link(..) => None,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => f.write_str("the leader"),
            Self::Follower(number) => write!(f, "follower {number}"),
            Self::Followers => f.write_str("the followers"),
            Self::All => f.write_str("all nodes"),
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SlowSyncs(role, ms) => write!(f, "syncs of {ms} ms at {role}"),
            Self::HungDisk(role) => write!(f, "a hung disk at {role}"),
            Self::RoundTrip(role, ms) => write!(f, "round trips of {ms} ms to {role}"),
            Self::NarrowLink(role, kib_per_s) => write!(f, "connections of {kib_per_s} KiB/s to {role}"),
            Self::OneWay(from, to) => write!(f, "no traffic from {from} to {to}"),
            Self::Link(a, b) => write!(f, "no traffic between {a} and {b}"),
            Self::Starved(role, ms) => write!(f, "pauses of {ms} ms at {role}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_condition_is_rejected() {
        let check = |condition| Degradation::new(vec![condition], None).check(3);
        for (condition, expected) in [
            (Condition::HungDisk(Role::Follower(3)), "3 nodes have no follower 3"),
            (Condition::Link(Role::Leader, Role::Follower(0)), "no follower 0"),
            (Condition::SlowSyncs(Role::All, 3_001), "3001 is not in 1 to 3000"),
        ] {
            let error = check(condition).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
        check(Condition::SlowSyncs(Role::Follower(2), 3_000)).expect("it is valid");
    }
}
