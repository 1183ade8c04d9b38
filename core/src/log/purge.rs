//! How much of a log is purged.

/// The entries at the beginning of a log that are not needed for its own node. All numbers are indexes of last entries, and `None` stands
/// for no entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Purgeable {
    /// These have to go, since the log is too long.
    pub must: Option<u64>,
    /// These may go, too.
    pub may: Option<u64>,
}

impl Purgeable {
    /// What a log can do without that has a snapshot up to `snapshot`. The last `keep_entries` before its end stay, for followers that are a
    /// little behind. `excess` is for a log that is too long: what has to go, and what goes with it, so that the log is not too long again
    /// at once.
    pub fn new(snapshot: Option<u64>, keep_entries: u64, excess: Option<(u64, u64)>) -> Self {
        match excess {
            Some((least, most)) => Self { must: snapshot.min(Some(least)), may: snapshot.min(Some(least.max(most))) },
            None => Self { must: None, may: snapshot.and_then(|last| last.checked_sub(keep_entries)) },
        }
    }

    /// Up to which entry to purge, given the first that another node still needs. A need of what has to go does not count.
    pub fn up_to(self, needed: Option<u64>) -> Option<u64> {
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
