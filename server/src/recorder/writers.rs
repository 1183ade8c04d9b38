//! Who has made the revisions that were written through this node.
//!
//! A write goes into two slots: one by its revision, and one by its key. A key that changes all the time uses only its own slot of the second
//! kind, so the writer of a key that changes seldom is remembered much longer.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::SystemTime;

use super::caller::Caller;
use super::text::time_of_day;
use crate::service::{Change, WRITERS_KEPT, Writer};

/// See the [module](self).
#[derive(Default)]
pub(super) struct Writers {
    /// From the first write on: those by revision, then those by key.
    slots: OnceLock<Box<[Slot]>>,
}

#[derive(Default)]
struct Slot(Mutex<Option<Note>>);

#[derive(Clone)]
struct Note {
    revision: u64,
    /// The lease that was revoked; 0 for other writes.
    revoked: i64,
    time: SystemTime,
    caller: Arc<Caller>,
}

impl Writers {
    pub(super) fn note(&self, change: Change<'_>, caller: &Arc<Caller>) {
        let slots = self.slots.get_or_init(|| (0..2 * WRITERS_KEPT).map(|_| Slot::default()).collect());
        let (revision, revoked, key) = match change {
            Change::Made { revision, key } => (revision, 0, Some(key)),
            Change::Revoked { revision, lease } => (revision, lease, None),
        };
        let note = Note { revision, revoked, time: SystemTime::now(), caller: caller.clone() };
        if let Some(key) = key {
            let mut hasher = DefaultHasher::new();
            hasher.write(key);
            slots[WRITERS_KEPT + place(hasher.finish())].put(note.clone());
        }
        slots[place(revision)].put(note);
    }

    /// Those of these revisions that are remembered.
    pub(super) fn of(&self, revisions: &[u64], node: &str) -> Vec<Writer> {
        let Some(slots) = self.slots.get() else { return Vec::new() };
        let mut found: BTreeMap<_, _> =
            revisions.iter().map(|revision| (*revision, slots[place(*revision)].of(*revision))).collect();
        if found.values().any(Option::is_none) {
            for slot in &slots[WRITERS_KEPT..] {
                if let Some(note) = &*slot.lock()
                    && let Some(wanted) = found.get_mut(&note.revision)
                {
                    *wanted = Some(note.clone());
                }
            }
        }
        let writer = |note: Note| Writer {
            revision: note.revision,
            time: time_of_day(note.time),
            node: node.to_owned(),
            client: note.caller.address.to_string(),
            agent: note.caller.agent(),
            revoked: (note.revoked != 0).then(|| format!("{:016x}", note.revoked)),
        };
        found.into_values().flatten().map(writer).collect()
    }
}

fn place(number: u64) -> usize {
    (number % WRITERS_KEPT as u64) as usize
}

impl Slot {
    /// Answers come in any order. The revocation of a lease without keys has the revision of another write, and gives way to that.
    fn put(&self, new: Note) {
        let rank = |note: &Note| (note.revision, note.revoked == 0);
        let mut slot = self.lock();
        if slot.as_ref().is_none_or(|old| rank(old) < rank(&new)) {
            *slot = Some(new);
        }
    }

    fn of(&self, revision: u64) -> Option<Note> {
        self.lock().clone().filter(|note| note.revision == revision)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Note>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::recorder::slow::SlowLog;

    #[test]
    fn a_busy_key_does_not_push_out_the_writer_of_a_quiet_one() {
        let slow = Arc::new(SlowLog::new("n1", Duration::ZERO));
        let [a, b] = [b"a", b"b"].map(|agent| Caller::new(([10, 0, 0, 7], 4000).into(), agent, slow.clone()));
        let (writers, last) = (Writers::default(), 3 * WRITERS_KEPT as u64);
        writers.note(Change::Made { revision: 1, key: b"quiet" }, &a);
        (2..=last).for_each(|revision| writers.note(Change::Made { revision, key: b"busy" }, &b));
        writers.note(Change::Revoked { revision: last, lease: 7 }, &a);
        let found = writers.of(&[1, 2, last - 1, last, last + 1], "n1");
        let found = Vec::from_iter(found.iter().map(|writer| (writer.revision, &*writer.agent)));
        assert_eq!(found, [(1, "a"), (last - 1, "b"), (last, "b")]);
    }
}
