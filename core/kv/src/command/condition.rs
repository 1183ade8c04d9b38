//! Conditions of a write.

use std::fmt;

/// What must be true of a key for a write to it to take effect. It is checked when the write is applied, so no other write
/// can come in between. Locks and counters are built on this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The key is there.
    Present,
    /// The key is not there.
    Absent,
    /// The key is there, and one of these revisions was the last to change it. With no revision, it never holds.
    ChangedAt(Vec<u64>),
    /// The key is not there, or none of these revisions was the last to change it.
    NotChangedAt(Vec<u64>),
}

impl Condition {
    /// Whether it holds for a key that was last changed at `mod_revision`, or that is not there (`None`).
    pub fn holds(&self, mod_revision: Option<u64>) -> bool {
        let among = |revisions: &[u64]| mod_revision.is_some_and(|revision| revisions.contains(&revision));
        match self {
            Self::Present => mod_revision.is_some(),
            Self::Absent => mod_revision.is_none(),
            Self::ChangedAt(revisions) => among(revisions),
            Self::NotChangedAt(revisions) => !among(revisions),
        }
    }
}

/// The condition in words, to follow "if the key is".
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Present => f.write_str("there"),
            Self::Absent => f.write_str("not there"),
            Self::ChangedAt(revisions) => write!(f, "at {revisions:?}"),
            Self::NotChangedAt(revisions) => write!(f, "not at {revisions:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Condition::{Absent, ChangedAt, NotChangedAt, Present};

    #[test]
    fn conditions_hold_for_the_expected_revisions() {
        for (condition, of_none, of_4, of_5) in [
            (Present, false, true, true),
            (Absent, true, false, false),
            (ChangedAt(vec![]), false, false, false),
            (ChangedAt(vec![4]), false, true, false),
            (ChangedAt(vec![3, 5]), false, false, true),
            (NotChangedAt(vec![]), true, true, true),
            (NotChangedAt(vec![4]), true, false, true),
            (NotChangedAt(vec![3, 5]), true, true, false),
        ] {
            let holds = [None, Some(4), Some(5)].map(|mod_revision| condition.holds(mod_revision));
            assert_eq!(holds, [of_none, of_4, of_5], "{condition:?}");
        }
    }
}
