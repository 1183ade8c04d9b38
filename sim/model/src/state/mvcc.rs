//! The keys at every revision.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::api::kv::{Event, KeyValue};
use crate::api::{ByteString, KeyRange};

/// How far the revision jumps after a restore.
pub const RESTORE_JUMP: i64 = 1_000_000_000;

/// About the square root of the longest history.
const CHUNK_REVISIONS: usize = 64;

pub type Keys = BTreeMap<ByteString, KeyValue>;

/// Compaction only moves `compacted`: the rules need all revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mvcc {
    /// The current revision. During a write it includes that write's changes so far.
    pub revision: i64,
    /// The oldest readable revision; 0 while the store keeps no history.
    pub compacted: i64,
    /// The cluster to which the history belongs; `None` until a node binds it.
    pub cluster: Option<u64>,
    /// The store's revision when the history began: it has the events of all later ones. 0 for an empty store.
    pub began: i64,
    /// Whether the store was restored from a backup.
    pub is_restored: bool,
    /// The revision of a compaction at 0 or 1, which removes nothing.
    pub(super) early_compaction: Option<i64>,
    keys: Rc<Keys>,
    /// The changes of the write in progress.
    pending: Vec<Event>,
    history: RevisionLog,
}

/// The revisions in order. Each step of a run has its own copy, so a push copies only the list of chunks and the last
/// chunk. No chunk is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RevisionLog {
    chunks: Rc<Vec<Rc<Vec<Rc<Revision>>>>>,
}

/// A revision that changed keys.
#[derive(Debug, PartialEq, Eq)]
pub struct Revision {
    pub number: i64,
    pub events: Vec<Event>,
    keys: Rc<Keys>,
}

impl Mvcc {
    pub fn keeps_history(&self) -> bool {
        self.compacted > 0
    }

    /// The current keys.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The keys at a revision, compacted or not.
    pub fn keys_at(&self, revision: i64) -> &Keys {
        const EMPTY: &Keys = &Keys::new();
        if revision >= self.revision {
            return &self.keys;
        }
        self.history.at_or_before(revision).map_or(EMPTY, |it| &it.keys)
    }

    /// The current keys in a range.
    pub fn range(&self, range: &KeyRange) -> impl Iterator<Item = &KeyValue> + use<'_> {
        self.keys.range::<ByteString, _>(range.bounds()).map(|(_, kv)| kv)
    }

    /// The revisions from `first` on, compacted or not.
    pub fn revisions_from(&self, first: i64) -> impl DoubleEndedIterator<Item = &Revision> {
        self.history.starting_at(first)
    }

    /// The last compaction as etcd reports it: -1 if there was none.
    pub fn last_compaction(&self) -> i64 {
        if self.compacted > 1 { self.compacted } else { self.early_compaction.unwrap_or(-1) }
    }

    /// Returns the previous record.
    pub(super) fn put(&mut self, key: &ByteString, value: ByteString, lease: i64) -> Option<KeyValue> {
        let mod_revision = self.open_revision();
        let previous = self.keys.get(key).cloned();
        let (create_revision, version) =
            previous.as_ref().map_or((mod_revision, 1), |it| (it.create_revision, it.version + 1));
        let kv = KeyValue { key: key.clone(), value, create_revision, mod_revision, version, lease };
        Rc::make_mut(&mut self.keys).insert(key.clone(), kv.clone());
        self.pending.push(Event { key: key.clone(), revision: mod_revision, kv: Some(kv), prev_kv: previous.clone() });
        previous
    }

    /// Deletes the keys that `selects` accepts, and returns their records.
    pub(super) fn delete(&mut self, selects: impl Fn(&KeyValue) -> bool) -> Vec<KeyValue> {
        let deleted: Vec<_> = self.keys.values().filter(|kv| selects(kv)).cloned().collect();
        for kv in &deleted {
            let revision = self.open_revision();
            Rc::make_mut(&mut self.keys).remove(&kv.key);
            self.pending.push(Event { key: kv.key.clone(), revision, kv: None, prev_kv: Some(kv.clone()) });
        }
        deleted
    }

    /// Ends a write: all of its changes have one revision.
    pub(super) fn commit(&mut self) {
        if !self.pending.is_empty() {
            let events = std::mem::take(&mut self.pending);
            let keys = self.keys.clone();
            self.history.push(Revision { number: self.revision, events, keys });
        }
    }

    fn open_revision(&mut self) -> i64 {
        self.revision += i64::from(self.pending.is_empty());
        self.revision
    }
}

impl RevisionLog {
    fn push(&mut self, revision: Revision) {
        let revision = Rc::new(revision);
        let chunks = Rc::make_mut(&mut self.chunks);
        match chunks.last_mut() {
            Some(last) if last.len() < CHUNK_REVISIONS => Rc::make_mut(last).push(revision),
            _ => chunks.push(Rc::new(vec![revision])),
        }
    }

    fn at_or_before(&self, number: i64) -> Option<&Revision> {
        let count = self.chunks.partition_point(|chunk| chunk[0].number <= number);
        let chunk = self.chunks[..count].last()?;
        let count = chunk.partition_point(|it| it.number <= number);
        Some(&chunk[count - 1])
    }

    fn starting_at(&self, first: i64) -> impl DoubleEndedIterator<Item = &Revision> {
        let skipped = self.chunks.partition_point(|chunk| chunk[chunk.len() - 1].number < first);
        let chunks = self.chunks[skipped..].iter();
        chunks.flat_map(move |chunk| &chunk[chunk.partition_point(|it| it.number < first)..]).map(|it| &**it)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_are_found_across_chunks_and_gaps() {
        let numbers: Vec<i64> = (1..=3 * CHUNK_REVISIONS as i64).map(|count| 2 * count).collect();
        let mut log = RevisionLog::default();
        for &number in &numbers {
            log.push(Revision { number, events: Vec::new(), keys: Rc::default() });
        }
        for wanted in 0..numbers[numbers.len() - 1] + 2 {
            let before = numbers.iter().copied().rfind(|number| *number <= wanted);
            assert_eq!(log.at_or_before(wanted).map(|it| it.number), before);
            let later = numbers.iter().copied().filter(|number| *number >= wanted);
            assert!(log.starting_at(wanted).map(|it| it.number).eq(later), "from {wanted}");
        }
    }
}
