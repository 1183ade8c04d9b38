//! Log compaction: how many entries are purged.

use crate::probe;

/// The prefix of a log that its own node no longer needs. Numbers are indexes of last entries; `None` means no entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Purgeable {
    /// Entries up to here must be purged, because the log is too long.
    pub must: Option<u64>,
    /// Entries up to here may be purged.
    pub may: Option<u64>,
}

impl Purgeable {
    /// The purgeable prefix of a log with a snapshot up to `snapshot`. The last `keep_entries` before it stay, for
    /// lagging followers. If the log is too long, `excess` has the index that must be purged, and the index that should
    /// be, so that the log does not exceed its limit again at once.
    pub fn new(snapshot: Option<u64>, keep_entries: u64, excess: Option<(u64, u64)>) -> Self {
        match excess {
            Some((least, most)) => Self { must: snapshot.min(Some(least)), may: snapshot.min(Some(least.max(most))) },
            None => Self { must: None, may: snapshot.and_then(|last| last.checked_sub(keep_entries)) },
        }
    }

    /// The last index to purge, given the first that a follower still needs. A need at or below `must` is ignored.
    pub fn up_to(self, needed: Option<u64>) -> Option<u64> {
        probe!("purge: a follower holds entries back", needed > self.must && needed <= self.may);
        let needed = needed.filter(|first| Some(*first) > self.must);
        needed.map_or(self.may, |first| self.may.min(first.checked_sub(1))).max(self.must)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purge_index_respects_snapshot_size_limit_and_followers() {
        let long = Some((50, 80));
        for (snapshot, excess, needed, up_to, why) in [
            (None, None, None, None, "nothing is in a snapshot"),
            (None, long, None, None, "not even if the log is too long"),
            (Some(5), None, None, None, "fewer entries than are kept"),
            (Some(100), None, None, Some(90), "all but those that are kept"),
            (Some(100), None, Some(95), Some(90), "the follower is a little behind"),
            (Some(100), None, Some(60), Some(59), "the follower is far behind, and the log is short"),
            (Some(100), None, Some(0), None, "a follower needs everything"),
            (Some(100), long, None, Some(80), "a long log is cut to the half"),
            (Some(100), long, Some(95), Some(80), "no follower needs that"),
            (Some(100), long, Some(60), Some(59), "down to what a follower needs"),
            (Some(100), long, Some(51), Some(50), "the last follower that is waited for"),
            (Some(100), long, Some(50), Some(80), "a follower is too far behind"),
            (Some(100), long, Some(0), Some(80), "a follower needs everything"),
            (Some(40), long, Some(30), Some(40), "the snapshot is behind: all of it goes"),
            (Some(70), long, Some(60), Some(59), "the snapshot has a part of the excess"),
        ] {
            assert_eq!(Purgeable::new(snapshot, 10, excess).up_to(needed), up_to, "{why}");
        }
    }
}
