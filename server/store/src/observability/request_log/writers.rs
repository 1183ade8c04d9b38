//! Records the client behind each revision written through this node.
//!
//! A write is stored in two slots: one by revision, and one by key. A hot key overwrites only its own slot of the
//! second kind, so the writer of a rarely changed key is remembered much longer.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::SystemTime;

use quorate::inside::lock;
use quorate_kv::auth::Caller;

use super::identity::ClientIdentity;
use super::text::timestamp;
use crate::service::{RevisionWriter, WRITERS_MAX, WriteEffect};
use crate::util::units::lease_text;

#[derive(Default)]
pub(super) struct WriterTable {
    /// Allocated on the first write: the slots by revision, then those by key.
    slots: OnceLock<Box<[WriterSlot]>>,
}

#[derive(Default)]
struct WriterSlot(Mutex<Option<WriterRecord>>);

#[derive(Clone)]
struct WriterRecord {
    revision: u64,
    /// The lease that was revoked; 0 for other writes.
    revoked: i64,
    time: SystemTime,
    caller: Arc<ClientIdentity>,
    user: Option<Arc<Caller>>,
}

impl WriterTable {
    pub(super) fn record(&self, change: WriteEffect<'_>, caller: &Arc<ClientIdentity>, user: Option<&Arc<Caller>>) {
        let slots = self.slots.get_or_init(|| (0..2 * WRITERS_MAX).map(|_| WriterSlot::default()).collect());
        let (revision, revoked, key) = match change {
            WriteEffect::Modified { revision, key } => (revision, 0, Some(key)),
            WriteEffect::Revoked { revision, lease } => (revision, lease, None),
        };
        let record =
            WriterRecord { revision, revoked, time: SystemTime::now(), caller: caller.clone(), user: user.cloned() };
        if let Some(key) = key {
            let mut hasher = DefaultHasher::new();
            hasher.write(key);
            slots[WRITERS_MAX + slot_index(hasher.finish())].put(record.clone());
        }
        slots[slot_index(revision)].put(record);
    }

    /// The writers of those `revisions` that are still recorded.
    pub(super) fn of(&self, revisions: &[u64], node: &str) -> Vec<RevisionWriter> {
        let Some(slots) = self.slots.get() else { return Vec::new() };
        let mut found: BTreeMap<_, _> =
            revisions.iter().map(|revision| (*revision, slots[slot_index(*revision)].of(*revision))).collect();
        if found.values().any(Option::is_none) {
            for slot in &slots[WRITERS_MAX..] {
                if let Some(record) = &*lock(&slot.0)
                    && let Some(wanted) = found.get_mut(&record.revision)
                {
                    *wanted = Some(record.clone());
                }
            }
        }
        let writer = |record: WriterRecord| RevisionWriter {
            revision: record.revision,
            time: timestamp(record.time),
            node: node.to_owned(),
            client: record.caller.address.to_string(),
            agent: record.caller.agent(),
            user: record.user.as_deref().and_then(Caller::name).map(str::to_owned),
            revoked: (record.revoked != 0).then(|| lease_text(record.revoked)),
        };
        found.into_values().flatten().map(writer).collect()
    }
}

fn slot_index(number: u64) -> usize {
    (number % WRITERS_MAX as u64) as usize
}

impl WriterSlot {
    /// Responses arrive in any order. Revoking a lease without keys yields another write's revision; that write wins.
    fn put(&self, new: WriterRecord) {
        let rank = |record: &WriterRecord| (record.revision, record.revoked == 0);
        let mut slot = lock(&self.0);
        if slot.as_ref().is_none_or(|old| rank(old) < rank(&new)) {
            *slot = Some(new);
        }
    }

    fn of(&self, revision: u64) -> Option<WriterRecord> {
        lock(&self.0).clone().filter(|record| record.revision == revision)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::observability::request_log::slow::SlowLog;

    #[test]
    fn hot_key_does_not_evict_the_writer_of_a_cold_key() {
        let slow = Arc::new(SlowLog::new("n1", Duration::ZERO));
        let [a, b] = [b"a", b"b"].map(|agent| ClientIdentity::new(([10, 0, 0, 7], 4000).into(), agent, slow.clone()));
        let writers = WriterTable::default();
        let last = 3 * WRITERS_MAX as u64;
        writers.record(WriteEffect::Modified { revision: 1, key: b"quiet" }, &a, None);
        for revision in 2..=last {
            writers.record(WriteEffect::Modified { revision, key: b"busy" }, &b, None);
        }
        writers.record(WriteEffect::Revoked { revision: last, lease: 7 }, &a, None);
        let found = writers.of(&[1, 2, last - 1, last, last + 1], "n1");
        let found = Vec::from_iter(found.iter().map(|writer| (writer.revision, &*writer.agent)));
        assert_eq!(found, [(1, "a"), (last - 1, "b"), (last, "b")]);
    }
}
