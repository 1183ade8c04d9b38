//! Exactly-once writes: deduplication of proposals that a node retries.
//!
//! The node that receives a write from a client gives it a [`Stamp`]: its node id, its boot epoch and a write number.
//! If the outcome is unknown, the node proposes the write again with the same stamp, so the log may contain duplicates.
//! Every replica keeps [`AppliedWrites`] and applies only the first copy.
//!
//! The table stays small. Write numbers increase, and each stamp names the node's oldest write in flight. No client
//! waits for an older one, so late copies of those are ignored. That leaves a few ranges of numbers per node. Responses
//! are not stored: the originating node gets the response when it applies the entry.
//!
//! The first number after a start is random. If a disk was rolled back, a boot epoch may recur: new writes then either
//! have unused numbers, or are ignored and rejected.
//!
//! A restarted node has no writes in flight, so once a write of its new boot epoch is applied, older ones are ignored.
//! A removed node's row is dropped at the next membership change, and its writes are ignored from then on.
//!
//! The Raft thesis (§6.3) describes clients that keep such numbers themselves. Here the node does so for them.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Buf, Bytes};

use crate::probe;
use crate::types::{NodeId, Stamp};

/// Which writes a replica has applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedWrites {
    origins: BTreeMap<NodeId, NodeWrites>,
}

/// The writes of one node since its last start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct NodeWrites {
    boot_epoch: u64,
    /// The write numbers to ignore, as ascending ranges that do not touch.
    done: Vec<Range<u64>>,
}

impl NodeWrites {
    fn is_done(&self, number: u64) -> bool {
        let after = self.done.partition_point(|range| range.end <= number);
        self.done.get(after).is_some_and(|range| range.contains(&number))
    }

    /// Adds a range and merges it with those that it touches.
    fn add(&mut self, new: Range<u64>) {
        if new.is_empty() {
            return;
        }
        // The usual case: numbers arrive in order.
        if let Some(last) = self.done.last_mut().filter(|last| (last.start..=last.end).contains(&new.start)) {
            last.end = last.end.max(new.end);
            return;
        }
        probe!("exactly once: a write fills a gap", self.done.last().is_some_and(|last| last.start == new.end));
        let from = self.done.partition_point(|range| range.end < new.start);
        let to = self.done.partition_point(|range| range.start <= new.end);
        let touched = &self.done[from..to];
        let start = touched.first().map_or(new.start, |first| first.start.min(new.start));
        let end = touched.last().map_or(new.end, |last| last.end.max(new.end));
        self.done.splice(from..to, std::iter::once(start..end));
    }
}

impl AppliedWrites {
    /// Whether to apply the write with this stamp; marks it as applied. `is_member` refers to the stamp's origin.
    pub fn begin(&mut self, stamp: &Stamp, is_member: bool) -> bool {
        if !is_member && !self.origins.contains_key(&stamp.origin) {
            return false;
        }
        let origin = self.origins.entry(stamp.origin).or_default();
        if stamp.boot_epoch < origin.boot_epoch {
            return false;
        }
        if stamp.boot_epoch > origin.boot_epoch {
            *origin = NodeWrites { boot_epoch: stamp.boot_epoch, done: Vec::new() };
        }
        if origin.is_done(stamp.number) {
            probe!("exactly once: a duplicate write is ignored");
            return false;
        }
        origin.add(0..stamp.oldest.min(stamp.number));
        origin.add(stamp.number..stamp.number.saturating_add(1));
        true
    }

    /// Drops the rows of nodes that are not needed.
    pub fn retain(&mut self, is_needed: impl Fn(NodeId) -> bool) {
        self.origins.retain(|origin, _| is_needed(*origin));
    }

    /// The encoded rows that differ from `before`; `None` for a deleted row.
    pub fn changes<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = (NodeId, Option<Bytes>)> + 'a {
        let gone = before.origins.keys().filter(|id| !self.origins.contains_key(id)).map(|id| (*id, None));
        let changed = self.origins.iter().filter(|(id, origin)| before.origins.get(id) != Some(origin));
        changed.map(|(id, origin)| (*id, Some(origin.encode()))).chain(gone)
    }

    /// Adds a row from [`AppliedWrites::changes`]; `None` if the row is malformed.
    pub fn restore(&mut self, id: NodeId, row: &[u8]) -> Option<()> {
        self.origins.insert(id, NodeWrites::decode(row)?);
        Some(())
    }
}

/// ```text
/// boot epoch u64 | for each range: first u64 | after the last u64          little endian
/// ```
impl NodeWrites {
    fn encode(&self) -> Bytes {
        let bounds = self.done.iter().flat_map(|range| [range.start, range.end]);
        std::iter::once(self.boot_epoch).chain(bounds).flat_map(u64::to_le_bytes).collect()
    }

    fn decode(mut row: &[u8]) -> Option<Self> {
        if row.len() % 16 != 8 {
            return None;
        }
        let mut origin = Self { boot_epoch: row.get_u64_le(), done: Vec::with_capacity(row.len() / 16) };
        while row.has_remaining() {
            let range = row.get_u64_le()..row.get_u64_le();
            let follows = origin.done.last().is_none_or(|last| last.end < range.start);
            if range.is_empty() || !follows {
                return None;
            }
            origin.done.push(range);
        }
        Some(origin)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn stamp(origin: u64, boot_epoch: u64, number: u64, oldest: u64) -> Stamp {
        Stamp { origin: NodeId(origin), boot_epoch, number, oldest }
    }

    #[test]
    fn duplicate_writes_are_ignored_in_any_order() {
        let mut writes = AppliedWrites::default();
        assert!(writes.begin(&stamp(1, 1, 0, 0), true));
        assert!(!writes.begin(&stamp(1, 1, 0, 0), true), "a duplicate");
        assert!(writes.begin(&stamp(2, 1, 0, 0), true), "another node's");
        assert!(writes.begin(&stamp(1, 1, 2, 0), true) && writes.begin(&stamp(1, 1, 1, 0), true), "in any order");
        assert!(writes.begin(&stamp(1, 1, 9, 7), true));
        assert!(!writes.begin(&stamp(1, 1, 5, 0), true), "nobody waits for it any more");
        assert!(writes.begin(&stamp(1, 1, 8, 7), true));
        assert!(writes.begin(&stamp(1, 2, 0, 0), true), "after a restart the numbers begin again");
        assert!(!writes.begin(&stamp(1, 1, 10, 10), true), "from before the restart");
        assert!(writes.begin(&stamp(1, 2, 1, 1), false), "it was removed a moment ago");
        writes.retain(|id| id != NodeId(1));
        assert!(!writes.begin(&stamp(1, 2, 2, 2), false), "it was removed long ago");
    }

    #[test]
    fn applied_numbers_merge_into_few_ranges() {
        let mut writes = AppliedWrites::default();
        for number in (0..10_000).filter(|number| *number != 5_000) {
            assert!(writes.begin(&stamp(1, 1, number, number.min(5_000)), true));
        }
        assert_eq!(writes.origins[&NodeId(1)].done, [0..5_000, 5_001..10_000]);
        assert!(writes.begin(&stamp(1, 1, 5_000, 5_000), true));
        assert_eq!((writes.origins[&NodeId(1)].done.len(), &writes.origins[&NodeId(1)].done[0]), (1, &(0..10_000)));
    }

    proptest! {
        /// Also checks that the rows can be stored and restored after every write.
        #[test]
        fn ranges_match_a_model_set_of_numbers(writes in vec((1..3_u64, 0..40_u64, 0..40_u64), 0..200)) {
            let mut applied = AppliedWrites::default();
            let mut stored = AppliedWrites::default();
            let mut done: BTreeSet<(u64, u64)> = BTreeSet::new();
            for (origin, number, oldest) in writes {
                let oldest = oldest.min(number);
                let before = applied.clone();
                let is_new = !done.contains(&(origin, number));
                prop_assert_eq!(applied.begin(&stamp(origin, 1, number, oldest), true), is_new);
                if applied != before {
                    done.extend((0..oldest).chain([number]).map(|number| (origin, number)));
                }
                for (id, row) in applied.changes(&before) {
                    prop_assert_eq!(stored.restore(id, &row.expect("no node leaves")), Some(()));
                }
                prop_assert_eq!(&stored, &applied);
            }
            let before = applied.clone();
            applied.retain(|id| id != NodeId(1));
            let gone: Vec<_> = applied.changes(&before).collect();
            prop_assert_eq!(gone.len(), usize::from(before.origins.contains_key(&NodeId(1))));
            prop_assert!(gone.iter().all(|(id, row)| *id == NodeId(1) && row.is_none()));
        }

        #[test]
        fn garbage_is_rejected_without_a_panic(row in vec(any::<u8>(), 0..100)) {
            let mut writes = AppliedWrites::default();
            if writes.restore(NodeId(1), &row).is_some() {
                let rows: Vec<_> = writes.changes(&AppliedWrites::default()).collect();
                prop_assert_eq!(rows, [(NodeId(1), Some(Bytes::from(row)))]);
            }
        }
    }
}
