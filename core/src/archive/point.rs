//! The states of a timeline, and how a restore names one.

use std::fmt;

use super::Timestamp;

/// A state in a timeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    /// The index of its last log entry.
    pub index: u64,
    /// The store's revision. For any other state machine it is equal to `index`.
    pub revision: u64,
    /// A time by which the cluster had reached it, by the clock of the node that archived it.
    pub time: Timestamp,
}

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// The newest in the archive.
    Newest,
    /// The state after the entry that produced this [revision](Point::revision).
    Revision(u64),
    /// The state at this time. It has no later write, and every write until a second earlier.
    Time(Timestamp),
}

impl Target {
    pub(super) fn precedes(self, point: Point) -> bool {
        match self {
            Self::Newest => false,
            Self::Revision(revision) => revision < point.revision,
            Self::Time(time) => time < point.time,
        }
    }

    /// Whether no entry after `point` is needed to find the target.
    pub(super) fn is_settled_by(self, point: Point) -> bool {
        matches!(self, Self::Revision(revision) if revision <= point.revision)
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} ({})", self.revision, self.time)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Newest => f.write_str("the newest state"),
            Self::Revision(revision) => write!(f, "revision {revision}"),
            Self::Time(time) => time.fmt(f),
        }
    }
}
