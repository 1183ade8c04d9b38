//! Preconditions of a single-key write (compare-and-swap).

use std::fmt;

/// A precondition on a key. It is checked atomically with the write, so locks and counters can be built on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The key exists.
    Present,
    /// The key does not exist.
    Absent,
    /// The key exists, and its `mod_revision` is one of these. An empty list never holds.
    ChangedAt(Vec<u64>),
    /// The key does not exist, or its `mod_revision` is none of these.
    NotChangedAt(Vec<u64>),
}

impl Condition {
    /// Whether the condition holds for a key with this `mod_revision`; `None` is a missing key.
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
